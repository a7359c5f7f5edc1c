# Each alert must fire for the job holdfast-bad, but not for holdfast-good. Packaging/monitoring/test-alerts runs these
# tests.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast-bad"}', values: '0x60'}
      - {series: 'up{job="holdfast-good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastControllerDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: &bad [{labels: '{job="holdfast-bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_raft_serving{job="holdfast-bad"}', values: '0x60'}
      - {series: 'up{job="holdfast-good"}', values: '1x60'}
      - {series: 'holdfast_raft_serving{job="holdfast-good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastNoLeader",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast-bad"}', values: '1x60'}
      - {series: 'up{job="holdfast-good"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastControllerIsolated",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="holdfast-bad"}', values: '0+60x60'}
      - {series: 'process_start_time_seconds{job="holdfast-good"}', values: '0x20 9x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastControllerRestarts",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_leader_changes_total{job="holdfast-bad"}', values: '0+1x60'}
      - {series: 'holdfast_raft_leader_changes_total{job="holdfast-good"}', values: '1x20 4x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastFrequentElections",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_engine_failures_total{job="holdfast-bad"}', values: '0+1x60'}
      - {series: 'holdfast_engine_failures_total{job="holdfast-good"}', values: '0x25 1x35'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastWorkerFailing",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_engine_state{job="holdfast-bad",state="parked"}', values: '1x60'}
      - {series: 'holdfast_engine_state{job="holdfast-good",state="parked"}', values: '0x25 1x35'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastWorkerParked",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_api_delayed_calls_total{job="holdfast-bad"}', values: '0+9x60'}
      - {series: 'holdfast_api_delayed_calls_total{job="holdfast-good"}', values: '0x29 9x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastOverloaded",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_operations_total{job="holdfast-bad",result="shed"}', values: '0+9x60'}
      - {series: 'holdfast_operations_total{job="holdfast-good",result="shed"}', values: '0x29 9x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastOverloaded",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_shed_total{job="holdfast-bad",class="critical",reason="full"}', values: '0+1x60'}
      - {series: 'holdfast_shed_total{job="holdfast-good",class="critical",reason="abandoned"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastCriticalOperationsRejected",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-bad",le="2"}', values: '0+5x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-bad",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-good",le="2.5"}', values: '0x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-good",le="5"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-good",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="holdfast-good",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLateExtensions",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_operations_total{job="holdfast-bad",result="unknown"}', values: '0+60x60'}
      - {series: 'holdfast_operations_total{job="holdfast-good",result="unknown"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastUnknownOutcomes",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_clock_lag_seconds{job="holdfast-bad"}', values: '6x60'}
      - {series: 'holdfast_clock_lag_seconds{job="holdfast-good"}', values: '5x60'}
      - {series: 'holdfast_clock_lag_seconds{job="holdfast-leaderless"}', values: '6x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-good"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-leaderless"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastClockLag",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_disk_write_seconds_bucket{job="holdfast-bad",le="0.5"}', values: '0+90x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="holdfast-bad",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="holdfast-bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="holdfast-good",le="0.5"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="holdfast-good",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="holdfast-good",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastDiskSlow",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_disk_available_bytes{job="holdfast-bad"}', values: '536870911x60'}
      - {series: 'holdfast_disk_available_bytes{job="holdfast-good"}', values: '536870912x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastDiskLow",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_seconds{job="holdfast-bad"}', values: '2592000x60'}
      - {series: 'holdfast_certificate_expiry_seconds{job="holdfast-good"}', values: '2600000x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastCertificateDue",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="holdfast-bad"}', values: '81x60'}
      - {series: 'process_max_fds{job="holdfast-bad"}', values: '100x60'}
      - {series: 'process_open_fds{job="holdfast-good"}', values: '80x60'}
      - {series: 'process_max_fds{job="holdfast-good"}', values: '100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastManyOpenFiles",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_log_dropped_lines_total{job="holdfast-bad"}', values: '0+1x60'}
      - {series: 'holdfast_log_dropped_lines_total{job="holdfast-good"}', values: '7x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLogLinesDropped",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_guard_trips_total{job="holdfast-bad",guard="stale_reject"}', values: '0+1x60'}
      - {series: 'holdfast_raft_guard_trips_total{job="holdfast-good",guard="late_votes"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastRaftWorkaround",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_digest{job="holdfast-bad",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_digest{job="holdfast-bad",instance="2"}', values: '2x60'}
      - {series: 'holdfast_raft_digest{job="holdfast-good",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_digest{job="holdfast-good",instance="2"}', values: '2x60'}
      - {series: 'holdfast_raft_digest_index{job="holdfast-bad",instance="1"}', values: '7x60'}
      - {series: 'holdfast_raft_digest_index{job="holdfast-bad",instance="2"}', values: '7x60'}
      - {series: 'holdfast_raft_digest_index{job="holdfast-good",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_digest_index{job="holdfast-good",instance="2"}', values: '2x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastReplicasDiffer",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_disk_stalled{job="holdfast-bad",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_disk_stalled{job="holdfast-good",instance="1"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastDiskStalled",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_plugins_rejected{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_plugins_rejected{job="holdfast-good"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastPluginRejected",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_state_bytes{job="holdfast-bad"}', values: '75x60'}
      - {series: 'holdfast_state_bytes{job="holdfast-good"}', values: '69x60'}
      - {series: 'holdfast_state_limit_bytes{job="holdfast-bad"}', values: '100x60'}
      - {series: 'holdfast_state_limit_bytes{job="holdfast-good"}', values: '100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastStateLarge",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_api_link_broken{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_api_link_broken{job="holdfast-good"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLinkBroken",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_monitored_held{job="holdfast-bad"}', values: '0x60'}
      - {series: 'holdfast_monitored_held{job="holdfast-good"}', values: '0x60'}
      - {series: 'holdfast_monitored_needs_holder{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_monitored_needs_holder{job="holdfast-good"}', values: '0x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLeaseWithoutHolder",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_monitored_tenure_seconds{job="holdfast-bad"}', values: '61x60'}
      - {series: 'holdfast_monitored_tenure_seconds{job="holdfast-good"}', values: '60x60'}
      - {series: 'holdfast_monitored_longest_tenure_seconds{job="holdfast-bad"}', values: '60x60'}
      - {series: 'holdfast_monitored_longest_tenure_seconds{job="holdfast-good"}', values: '60x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="holdfast-good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLeaseHeldTooLong",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_workers_down{job="holdfast-bad"}', values: '1x60'}
      - {series: 'holdfast_workers_down{job="holdfast-good"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastWorkerDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  # Agents are not clusters, even if they are down, restart or have many open files.
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast-agent"}', values: '1x60'}
      - {series: 'up{job="holdfast_agents_eu"}', values: '0x60'}
      - {series: 'process_start_time_seconds{job="holdfast-agent"}', values: '0+60x60'}
      - {series: 'process_open_fds{job="holdfast-agent"}', values: '9x60'}
      - {series: 'process_max_fds{job="holdfast-agent"}', values: '10x60'}
      - {series: 'up{job="holdfast-magenta"}', values: '0x60'}
    promql_expr_test:
      - expr: group by (job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="holdfast-magenta"}', value: 1}]

# Each alert must fire for the job "bad", but not for "good". Packaging/monitoring/test-alerts runs these tests.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: '1x5 0x54'}
      - {series: 'up{job="good"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="bad"}', values: '1x5 stale'}
      - {series: 'holdfast_build_info{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastControllerDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: &bad [{labels: '{job="bad"}', value: 1}]
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: '1x60'}
      - {series: 'holdfast_raft_serving{job="bad"}', values: '0x60'}
      - {series: 'up{job="good"}', values: '1x60'}
      - {series: 'holdfast_raft_serving{job="good"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="bad"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastNoLeader",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'up{job="bad"}', values: '1x60'}
      - {series: 'up{job="good"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="good"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="bad"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastControllerIsolated",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="bad"}', values: '0+60x60'}
      - {series: 'process_start_time_seconds{job="good"}', values: '0x20 9x40'}
      - {series: 'holdfast_build_info{job="bad"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastControllerRestarts",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_leader_changes_total{job="bad"}', values: '0+1x60'}
      - {series: 'holdfast_raft_leader_changes_total{job="good"}', values: '1x20 4x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastFrequentElections",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_engine_failures_total{job="bad"}', values: '0+1x60'}
      - {series: 'holdfast_engine_failures_total{job="good"}', values: '0x25 1x35'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastWorkerFailing",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_engine_state{job="bad",state="parked"}', values: '1x60'}
      - {series: 'holdfast_engine_state{job="good",state="parked"}', values: '0x25 1x35'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastWorkerParked",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_api_delayed_calls_total{job="bad"}', values: '0+9x60'}
      - {series: 'holdfast_api_delayed_calls_total{job="good"}', values: '0x29 9x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastOverloaded",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_operations_total{job="bad",result="shed"}', values: '0+9x60'}
      - {series: 'holdfast_operations_total{job="good",result="shed"}', values: '0x29 9x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastOverloaded",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_shed_total{job="bad",class="critical",reason="full"}', values: '0+1x60'}
      - {series: 'holdfast_shed_total{job="good",class="critical",reason="abandoned"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastCriticalOperationsRejected",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_lease_slack_seconds_bucket{job="bad",le="2"}', values: '0+5x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="bad",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="good",le="2.5"}', values: '0x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="good",le="5"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="good",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_lease_slack_seconds_bucket{job="good",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLateExtensions",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_operations_total{job="bad",result="unknown"}', values: '0+60x60'}
      - {series: 'holdfast_operations_total{job="good",result="unknown"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastUnknownOutcomes",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_clock_lag_seconds{job="bad"}', values: '6x60'}
      - {series: 'holdfast_clock_lag_seconds{job="good"}', values: '5x60'}
      - {series: 'holdfast_clock_lag_seconds{job="leaderless"}', values: '6x60'}
      - {series: 'holdfast_raft_has_leader{job="bad"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="good"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="leaderless"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastClockLag",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_disk_write_seconds_bucket{job="bad",le="0.5"}', values: '0+90x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="bad",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="bad",le="+Inf"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="good",le="0.5"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="good",le="60"}', values: '0+100x60'}
      - {series: 'holdfast_disk_write_seconds_bucket{job="good",le="+Inf"}', values: '0+100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastDiskSlow",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_disk_available_bytes{job="bad"}', values: '536870911x60'}
      - {series: 'holdfast_disk_available_bytes{job="good"}', values: '536870912x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastDiskLow",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_seconds{job="bad"}', values: '2592000x60'}
      - {series: 'holdfast_certificate_expiry_seconds{job="good"}', values: '2600000x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastCertificateDue",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="bad"}', values: '81x60'}
      - {series: 'process_max_fds{job="bad"}', values: '100x60'}
      - {series: 'process_open_fds{job="good"}', values: '80x60'}
      - {series: 'process_max_fds{job="good"}', values: '100x60'}
      - {series: 'holdfast_build_info{job="bad"}', values: '1x60'}
      - {series: 'holdfast_build_info{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastManyOpenFiles",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_log_dropped_lines_total{job="bad"}', values: '0+1x60'}
      - {series: 'holdfast_log_dropped_lines_total{job="good"}', values: '7x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLogLinesDropped",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_guard_trips_total{job="bad",guard="stale_reject"}', values: '0+1x60'}
      - {series: 'holdfast_raft_guard_trips_total{job="good",guard="late_votes"}', values: '0+1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastRaftWorkaround",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_digest{job="bad",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_digest{job="bad",instance="2"}', values: '2x60'}
      - {series: 'holdfast_raft_digest{job="good",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_digest{job="good",instance="2"}', values: '2x60'}
      - {series: 'holdfast_raft_digest_index{job="bad",instance="1"}', values: '7x60'}
      - {series: 'holdfast_raft_digest_index{job="bad",instance="2"}', values: '7x60'}
      - {series: 'holdfast_raft_digest_index{job="good",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_digest_index{job="good",instance="2"}', values: '2x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastReplicasDiffer",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_raft_disk_stalled{job="bad",instance="1"}', values: '1x60'}
      - {series: 'holdfast_raft_disk_stalled{job="good",instance="1"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastDiskStalled",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_plugins_rejected{job="bad"}', values: '1x60'}
      - {series: 'holdfast_plugins_rejected{job="good"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastPluginRejected",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_state_bytes{job="bad"}', values: '75x60'}
      - {series: 'holdfast_state_bytes{job="good"}', values: '69x60'}
      - {series: 'holdfast_state_limit_bytes{job="bad"}', values: '100x60'}
      - {series: 'holdfast_state_limit_bytes{job="good"}', values: '100x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastStateLarge",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_api_link_broken{job="bad"}', values: '1x60'}
      - {series: 'holdfast_api_link_broken{job="good"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLinkBroken",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_monitored_held{job="bad"}', values: '0x60'}
      - {series: 'holdfast_monitored_held{job="good"}', values: '0x60'}
      - {series: 'holdfast_monitored_needs_holder{job="bad"}', values: '1x60'}
      - {series: 'holdfast_monitored_needs_holder{job="good"}', values: '0x60'}
      - {series: 'holdfast_raft_has_leader{job="bad"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLeaseWithoutHolder",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_monitored_tenure_seconds{job="bad"}', values: '61x60'}
      - {series: 'holdfast_monitored_tenure_seconds{job="good"}', values: '60x60'}
      - {series: 'holdfast_monitored_longest_tenure_seconds{job="bad"}', values: '60x60'}
      - {series: 'holdfast_monitored_longest_tenure_seconds{job="good"}', values: '60x60'}
      - {series: 'holdfast_raft_has_leader{job="bad"}', values: '1x60'}
      - {series: 'holdfast_raft_has_leader{job="good"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastLeaseHeldTooLong",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  - interval: 1m
    input_series:
      - {series: 'holdfast_workers_down{job="bad"}', values: '1x60'}
      - {series: 'holdfast_workers_down{job="good"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HoldfastWorkerDown",alertstate="firing"})
        eval_time: 30m
        exp_samples: *bad
  # A cluster's job can have any name. Agents are not clusters, even if they are down, restart or have many open files.
  - interval: 1m
    input_series:
      - {series: 'up{job="holdfast"}', values: '1x60'}
      - {series: 'holdfast_job_next_run_timestamp_seconds{job="holdfast"}', values: '1x60'}
      - {series: 'process_start_time_seconds{job="holdfast"}', values: '0+60x60'}
      - {series: 'process_open_fds{job="holdfast"}', values: '9x60'}
      - {series: 'process_max_fds{job="holdfast"}', values: '10x60'}
      - {series: 'up{job="holdfast-eu"}', values: '1x5 0x54'}
      - {series: 'up{job="locks-for-agents"}', values: '1x5 0x54'}
      - {series: 'holdfast_build_info{job="locks-for-agents"}', values: '1x5 stale'}
    promql_expr_test:
      - expr: group by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{job="locks-for-agents",alertname="HoldfastControllerDown"}', value: 1}
          - {labels: '{job="locks-for-agents",alertname="HoldfastNoLeader"}', value: 1}
  # One controller has never answered, and another has been down for hours.
  - interval: 1m
    input_series:
      - {series: 'up{job="locks",instance="never"}', values: '0x180'}
      - {series: 'up{job="locks",instance="long"}', values: '1x5 0x174'}
      - {series: 'holdfast_build_info{job="locks",instance="long"}', values: '1x5 stale'}
      - {series: 'up{job="locks",instance="leader"}', values: '1x180'}
      - {series: 'holdfast_build_info{job="locks",instance="leader"}', values: '1x180'}
      - {series: 'holdfast_raft_has_leader{job="locks",instance="leader"}', values: '1x180'}
      - {series: 'holdfast_raft_serving{job="locks",instance="leader"}', values: '1x180'}
    promql_expr_test:
      - expr: group by (instance, alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{instance="never",alertname="HoldfastControllerDown"}', value: 1}
          - {labels: '{instance="long",alertname="HoldfastControllerDown"}', value: 1}
  # A whole cluster has been down for longer than any range in the rules. Two others were shut down on purpose: one job
  # is gone, and the other's name now belongs to agents, which fail more than a day later.
  - interval: 5m
    input_series:
      - {series: 'up{job="down"}', values: '1 0x312'}
      - {series: 'holdfast_build_info{job="down"}', values: '1 stale'}
      - {series: 'up{job="removed"}', values: '1 0x20 stale'}
      - {series: 'holdfast_build_info{job="removed"}', values: '1 stale'}
      - {series: 'up{job="reused"}', values: '1x305 0x7'}
      - {series: 'holdfast_build_info{job="reused"}', values: '1 stale'}
    promql_expr_test:
      - expr: group by (job, alertname) (ALERTS{alertstate="firing"})
        eval_time: 26h
        exp_samples:
          - {labels: '{job="down",alertname="HoldfastControllerDown"}', value: 1}
          - {labels: '{job="down",alertname="HoldfastNoLeader"}', value: 1}

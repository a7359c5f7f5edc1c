# Alerts for Prometheus. Use one job for each cluster, with only its controllers as targets.
# /usr/share/doc/holdfast/docs/cluster/monitoring.md says what to do for each alert.
groups:
  - name: holdfast
    rules:
      # A job is a cluster if one of its targets has recently reported holdfast_build_info, which agents do not report.
      # While all its targets are down, it stays a cluster, so that the alerts last as long as the outage. Prometheus
      # itself may be down for up to a day of that time.
      - record: job:holdfast:cluster
        expr: >-
          group by (job) (
            last_over_time(holdfast_build_info[1h])
            or (last_over_time(job:holdfast:cluster[1d]) and on (job) max by (job) (up) == 0)
          )
      - alert: HoldfastControllerDown
        expr: up == 0 and on (job) job:holdfast:cluster
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The controller does not answer."}
      - alert: HoldfastNoLeader
        expr: count by (job) (up and on (job) job:holdfast:cluster) unless max by (job) (holdfast_raft_serving) == 1
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "The cluster has no leader, so holders lose their leases."}
      - alert: HoldfastControllerIsolated
        expr: up == 1 and on (job, instance) holdfast_build_info unless holdfast_raft_has_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The controller runs, but has no leader."}
      - alert: HoldfastControllerRestarts
        expr: changes(process_start_time_seconds[15m]) > 3 and on (job, instance) last_over_time(holdfast_build_info[15m])
        labels: {severity: warning}
        annotations: {summary: "The controller restarts repeatedly."}
      - alert: HoldfastFrequentElections
        expr: increase(holdfast_raft_leader_changes_total[15m]) > 5
        labels: {severity: warning}
        annotations: {summary: "The leader changes often."}
      - alert: HoldfastWorkerFailing
        expr: increase(holdfast_engine_failures_total[10m]) > 3
        labels: {severity: warning}
        annotations: {summary: "The worker {{ $labels.manifold }} fails repeatedly."}
      - alert: HoldfastWorkerDown
        expr: holdfast_workers_down > 0
        for: 30s
        labels: {severity: critical}
        annotations: {summary: "A worker that claims need stays down, so the controller cannot serve."}
      - alert: HoldfastWorkerParked
        expr: holdfast_engine_state{state="parked"} == 1
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "The worker {{ $labels.manifold }} is parked."}
      - alert: HoldfastOverloaded
        expr: increase(holdfast_operations_total{result="shed"}[2m]) > 0 or increase(holdfast_api_delayed_calls_total[2m]) > 0
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "Operations are rejected or delayed because of overload."}
      - alert: HoldfastCriticalOperationsRejected
        expr: increase(holdfast_shed_total{class="critical",reason!="abandoned"}[5m]) > 0
        labels: {severity: critical}
        annotations: {summary: "Releases, revocations or changes of accounts are rejected."}
      - alert: HoldfastLateExtensions
        expr: histogram_quantile(0.01, sum by (job, le) (rate(holdfast_lease_slack_seconds_bucket[5m]))) < 2.5
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "1 % of the leases have less than 2.5 s left when they are extended."}
      - alert: HoldfastUnknownOutcomes
        expr: sum by (job) (rate(holdfast_operations_total{result="unknown"}[5m])) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Clients often do not learn the outcome of their operations."}
      - alert: HoldfastClockLag
        expr: holdfast_clock_lag_seconds > 5 and holdfast_raft_has_leader == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Global time is late, so leases expire late."}
      - alert: HoldfastDiskSlow
        expr: histogram_quantile(1, rate(holdfast_disk_write_seconds_bucket[3m])) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Writes to the disk take more than half a second."}
      - alert: HoldfastReplicasDiffer
        expr: count by (job) (count_values by (job) ("value", holdfast_raft_digest)) > count by (job) (count_values by (job) ("value", holdfast_raft_digest_index))
        labels: {severity: critical}
        annotations: {summary: "Controllers have different states after the same log entry."}
      - alert: HoldfastDiskStalled
        expr: holdfast_raft_disk_stalled == 1
        labels: {severity: critical}
        annotations: {summary: "The disk does not complete writes in time, so the controller cannot serve."}
      - alert: HoldfastDiskLow
        expr: holdfast_disk_available_bytes < 512 * 2^20
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Less than 512 MiB are left for the data directory."}
      - alert: HoldfastStateLarge
        expr: holdfast_state_bytes >= 0.7 * holdfast_state_limit_bytes
        labels: {severity: warning}
        annotations: {summary: "The state uses 70 % of its limit. The largest accounts are refused new leases from 75 % on."}
      - alert: HoldfastCertificateDue
        expr: holdfast_certificate_expiry_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations: {summary: "A certificate expires within 30 days."}
      - alert: HoldfastManyOpenFiles
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) holdfast_build_info
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "80 % of the allowed files are open."}
      - alert: HoldfastPluginRejected
        expr: holdfast_plugins_rejected > 0
        labels: {severity: warning}
        annotations: {summary: "A plugin was rejected."}
      - alert: HoldfastLogLinesDropped
        expr: increase(holdfast_log_dropped_lines_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "The journal does not accept all lines."}
      - alert: HoldfastRaftWorkaround
        expr: increase(holdfast_raft_guard_trips_total{guard!~"late_votes|pre_vote_term|sole_voter_term|change_.*|settle_previous|standby_votes"}[10m]) > 0
        labels: {severity: info}
        annotations: {summary: "A workaround for a bug in the Raft library was applied."}
      - alert: HoldfastLinkBroken
        expr: holdfast_api_link_broken == 1
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "The controller has no link to controller {{ $labels.peer }} at {{ $labels.address }}."}
      - alert: HoldfastLeaseWithoutHolder
        expr: max by (job, model, namespace, lease) (holdfast_monitored_held < holdfast_monitored_needs_holder and on (job, instance) holdfast_raft_has_leader == 1)
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The lease {{ $labels.lease }} in the model {{ $labels.model }} has no holder."}
      - alert: HoldfastLeaseHeldTooLong
        expr: max by (job, model, namespace, lease) (holdfast_monitored_tenure_seconds > holdfast_monitored_longest_tenure_seconds and on (job, instance) holdfast_raft_has_leader == 1)
        labels: {severity: warning}
        annotations: {summary: "The lease {{ $labels.lease }} in the model {{ $labels.model }} has had the same holder for too long."}

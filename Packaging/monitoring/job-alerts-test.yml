rule_files: [job-alerts.yml]
tests:
  # The host b is a standby with old values. Only the jobs `failed` and `late` have a problem.
  - interval: 1m
    input_series:
      - {series: 'holdfast_job_last_failure_timestamp_seconds{instance="a",record="failed"}', values: '120x60'}
      - {series: 'holdfast_job_last_success_timestamp_seconds{instance="a",record="failed"}', values: '60x60'}
      - {series: 'holdfast_job_last_failure_timestamp_seconds{instance="b",record="failed"}', values: '0x60'}
      - {series: 'holdfast_job_last_success_timestamp_seconds{instance="b",record="failed"}', values: '60x60'}
      - {series: 'holdfast_job_last_failure_timestamp_seconds{instance="a",record="repaired"}', values: '0x60'}
      - {series: 'holdfast_job_last_success_timestamp_seconds{instance="a",record="repaired"}', values: '180x60'}
      - {series: 'holdfast_job_last_failure_timestamp_seconds{instance="b",record="repaired"}', values: '120x60'}
      - {series: 'holdfast_job_last_success_timestamp_seconds{instance="b",record="repaired"}', values: '60x60'}
      - {series: 'holdfast_job_next_run_timestamp_seconds{instance="a",record="late"}', values: '1199x60'}
      - {series: 'holdfast_job_next_run_timestamp_seconds{instance="a",record="repaired"}', values: '1200x60'}
      - {series: 'holdfast_job_next_run_timestamp_seconds{instance="b",record="repaired"}', values: '60x60'}
    promql_expr_test:
      - expr: count by (alertname, record) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="HoldfastJobFailed",record="failed"}', value: 1}
          - {labels: '{alertname="HoldfastJobOverdue",record="late"}', value: 1}

# Alerts for the scheduled jobs of holdfast-agent. Scrape all agents of a stack under one job name.
# A standby can have old values, so each rule uses the latest value that any host knows.
groups:
  - name: holdfast-jobs
    rules:
      - alert: HoldfastJobFailed
        expr: max by (job, manifold, record) (holdfast_job_last_failure_timestamp_seconds) > max by (job, manifold, record) (holdfast_job_last_success_timestamp_seconds)
        labels: {severity: warning}
        annotations: {summary: "The last run of {{ $labels.manifold }} has failed or was interrupted. See 'holdfast-agent status'."}
      - alert: HoldfastJobOverdue
        expr: time() - max by (job, manifold, record) (holdfast_job_next_run_timestamp_seconds) > 600
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.manifold }} has been due for ten minutes, but has not begun. See 'holdfast-agent status'."}

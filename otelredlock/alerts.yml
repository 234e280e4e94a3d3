# Alerting rules for the metrics of otelredlock. Add this file to the rule_files of Prometheus.
#
# A process that exits after a loss is not scraped again, so alert on its error or its log. If every caller's deadline
# is under one second, slow replies or a full connection pool may raise no alert, and missing replicas only a warning.
# For a failed shard of a cluster, the cause is only in the errors of the calls, and not in the log.
#
# Each rule on a counter has two parts. The first finds an increase between two samples of the last 5 minutes. It
# misses an incident before the first scrape of a process or of a node, and one during a gap in the scrapes. The second
# part finds those, by comparing the counter with its last sample before the 5 minutes. If there is none in the hour
# before, as in a new Prometheus, it reports older incidents too, for 5 minutes. Both parts miss a process that
# restarts during a gap and reaches the same count as before.
groups:
  - name: redlock
    rules:
      - alert: RedlockLockLost
        expr: |
          sum by (job) (
            increase(redlock_lock_losses_total[5m]) > 0
            or (
              max_over_time(redlock_lock_losses_total[5m]) > 0
              unless max_over_time(redlock_lock_losses_total[5m])
                == last_over_time(redlock_lock_losses_total[1h] offset 5m)
            )
          )
        labels:
          severity: critical
        annotations:
          summary: A lock of {{ $labels.job }} has expired or was lost, so work may have overlapped.
          runbook_url: https://github.com/redlock-go/redlock/blob/main/docs/troubleshooting.md#why-a-lock-was-lost

      - alert: RedlockNoQuorum
        expr: |
          sum by (job) (
            increase(redlock_quorum_failures_total[5m]) > 0
            or (
              max_over_time(redlock_quorum_failures_total[5m]) > 0
              unless max_over_time(redlock_quorum_failures_total[5m])
                == last_over_time(redlock_quorum_failures_total[1h] offset 5m)
            )
          )
        labels:
          severity: critical
        annotations:
          summary: Acquisitions of {{ $labels.job }} have failed because too few nodes work.
          runbook_url: https://github.com/redlock-go/redlock/blob/main/docs/troubleshooting.md#errors

      # A node that is removed while it is down keeps that status until the process restarts. The second part keeps
      # a firing alert through a failed scrape, which would otherwise end it and then repeat it. For a pending alert,
      # the 5 minutes start again if no process that reports the node has been scraped.
      - alert: RedlockNodeDown
        expr: |
          max by (job, redlock_node_name) (redlock_node_status{redlock_node_state="down"}) > 0
          or (
            max by (job, redlock_node_name) (last_over_time(redlock_node_status{redlock_node_state="down"}[3m])) > 0
            and on (job, redlock_node_name) ALERTS{alertname="RedlockNodeDown", alertstate="firing"}
          )
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The node {{ $labels.redlock_node_name }} of {{ $labels.job }} has been down for 5 minutes.
          runbook_url: https://github.com/redlock-go/redlock/blob/main/docs/troubleshooting.md#log-messages

      # A failover can cause one rejection, and so can the replicas behind Sentinel if they stall for 3s. This is
      # therefore only a warning.
      - alert: RedlockNodeRejectsCommands
        expr: |
          sum by (job, redlock_node_name) (
            increase(redlock_node_rejections_total[5m]) > 0
            or (
              max_over_time(redlock_node_rejections_total[5m]) > 0
              unless max_over_time(redlock_node_rejections_total[5m])
                == last_over_time(redlock_node_rejections_total[1h] offset 5m)
            )
          )
        labels:
          severity: warning
        annotations:
          summary: The node {{ $labels.redlock_node_name }} of {{ $labels.job }} is up, but has rejected commands.
          runbook_url: https://github.com/redlock-go/redlock/blob/main/docs/troubleshooting.md#log-messages

  # These rules cover the jobs that are passed to ObserveJob. They are silent if no process that observes a job is
  # scraped, so also alert on a service that is down.
  - name: redlock-jobs
    rules:
      # The second part gives the first retry time to recover from a single failure.
      - alert: RedlockJobFailing
        expr: |
          max by (job, redlock_job_name) (redlock_job_consecutive_failures) > 0
          unless (
            max by (job, redlock_job_name) (redlock_job_consecutive_failures) == 1
            and max by (job, redlock_job_name) (redlock_job_active) == 1
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: The job {{ $labels.redlock_job_name }} of {{ $labels.job }} has been failing for 15 minutes.
          runbook_url: https://github.com/redlock-go/redlock/blob/main/docs/troubleshooting.md#a-job-did-not-run

      # Prometheus remembers the last success through an outage or a loss of data. If it knows none, the age counts
      # from when it first saw the job, or from up to 30 minutes later. It looks back for a week, so a job with a
      # maximum age of a week or more needs a known success to be reported.
      - alert: RedlockJobOverdue
        expr: |
          time() - (
            max by (job, redlock_job_name) (max_over_time(redlock_job_last_success_timestamp_seconds[7d]))
            or min by (job, redlock_job_name) (min_over_time(timestamp(redlock_job_max_age_seconds)[7d:30m]))
          ) > max by (job, redlock_job_name) (redlock_job_max_age_seconds)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The job {{ $labels.redlock_job_name }} of {{ $labels.job }} has not succeeded within its maximum age.
          runbook_url: https://github.com/redlock-go/redlock/blob/main/docs/troubleshooting.md#a-job-did-not-run

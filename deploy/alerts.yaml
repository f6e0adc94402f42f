# Alerts for Prometheus. Add this file to its "rule_files", and let it scrape /metrics at the port of --health on every member.
# All members of one cluster need the same labels "job" and "namespace". "guide" is a path in the package quorate.

groups:
  - name: quorate
    rules:
      - alert: QuorateNoLeader
        expr: max by (job, namespace) (quorate_leader) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster has no leader, and accepts no writes."
          guide: docs/guides/troubleshooting.md#after-the-loss-of-a-majority
      - alert: QuorateNoMetrics
        # A cluster that you have removed on purpose raises this alert for a day.
        expr: (group by (job, namespace) (last_over_time(quorate_voters[1d])) unless group by (job, namespace) (quorate_voters)) or on () absent(quorate_voters)
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "No member of the cluster reports metrics."
          guide: docs/guides/monitoring.md#health-checks-and-metrics
      - alert: QuorateMemberDown
        expr: sum by (job, namespace) (quorate_voter) < max by (job, namespace) (quorate_voters)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A voter is down, so the cluster survives one failure less."
          guide: docs/guides/troubleshooting.md#when-a-member-does-not-take-part
      - alert: QuorateNoReserve
        expr: max by (job, namespace) (quorate_tolerated_failures) == 0 and max by (job, namespace) (quorate_voters) > 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The cluster stops if one more voter fails. The command `quorate members` says what the leader waits for."
          guide: docs/guides/troubleshooting.md#when-a-member-does-not-take-part
      - alert: QuorateMemberBehind
        expr: (quorate_applied_index > 0) < on (job, namespace) group_left max by (job, namespace) (quorate_commit_index offset 2m)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} is more than two minutes behind."
          guide: docs/guides/troubleshooting.md#when-a-member-responds-but-makes-no-progress
      - alert: QuorateFrequentElections
        # A new member has the term 0 until it joins.
        expr: max by (job, namespace) (delta((quorate_term > 0)[15m:1m])) > 7
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "There were more than seven elections in 15 minutes."
          guide: docs/reference/cluster.md#when-the-leader-fails
      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(quorate_sync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.member }} often needs more than 250 ms for a write."
          guide: docs/guides/troubleshooting.md#when-a-member-responds-but-makes-no-progress
      - alert: QuorateDiskFillsUp
        expr: (quorate_disk_available_bytes > 0) < quorate_disk_used_bytes / 4
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The data of {{ $labels.member }} can grow by less than a quarter."
          guide: docs/guides/troubleshooting.md
      - alert: QuorateDiskFull
        expr: quorate_disk_available_bytes == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The cluster refuses new data, because the disk of {{ $labels.member }} is full."
          guide: docs/guides/troubleshooting.md
      - alert: QuorateHeapFillsUp
        expr: quorate_memory_bytes{type="heap"} > ignoring (type) 0.8 * quorate_memory_bytes{type="heap-limit"}
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A member uses more than 80 % of its heap."
          guide: docs/reference/cluster.md#memory
      - alert: QuorateClockWrong
        expr: quorate_clock_offset_seconds != 0 or quorate_clocks_agree == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.member }} does not agree with a majority."
          guide: docs/guides/troubleshooting.md#when-a-clock-is-wrong
      - alert: QuorateStatesDiffer
        expr: min by (job, namespace) (quorate_states_equal) == 0
        for: 0m
        labels: { severity: critical }
        annotations:
          summary: "The members do not all have the same data."
          guide: docs/guides/troubleshooting.md
      - alert: QuorateNeedsOperator
        expr: quorate_needs_operator == 1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.member }} cannot switch to the next version. Its status says what to do."
          guide: docs/guides/replicate.md
      - alert: QuorateCommandFails
        # Only a definition of replicate counts refusals apart from errors.
        expr: sum by (job, namespace, module, name) (increase(quorate_call_errors_total[10m]) and quorate_call_refusals_total) > 0
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: '{{ $labels.name }} of {{ $labels.module }} has failed. "quorate status" says why.'
          guide: docs/guides/replicate.md#on-call
      - alert: QuorateNotVerified
        expr: time() - max by (job, namespace) (quorate_verification_timestamp_seconds) > 2 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The members have not compared their data for two days."
          guide: docs/guides/troubleshooting.md
      - alert: QuorateNoBackup
        expr: time() - max by (job, namespace) (quorate_backup_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "There was no backup for 26 hours."
          guide: docs/guides/backups.md
      - alert: QuorateCertificateExpires
        expr: quorate_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 0m
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.member }} expires within a week."
          guide: docs/guides/security.md#renew-certificates
      - alert: QuorateRefusedCallers
        expr: rate(quorate_refused_connections_total[5m]) > 0.1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.member }} keeps refusing connections. Its log says whose, and why."
          guide: docs/guides/security.md#the-log
      - alert: QuorateRequestsFail
        expr: sum by (job, namespace) (rate(quorate_request_errors_total{code!="RAFT_NOT_LEADER"}[5m])) > 0.05 * sum by (job, namespace) (rate(quorate_requests_total[5m]))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "More than 5 % of the requests fail."
          guide: docs/reference/errors.md
      - alert: QuorateSlowWrites
        expr: rate(quorate_request_seconds_total{type="write"}[5m]) > 0.5 * rate(quorate_requests_total{type="write"}[5m])
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Writes take more than half a second on average."
          guide: docs/guides/troubleshooting.md#when-a-member-responds-but-makes-no-progress
      - alert: QuorateReleaseHeld
        expr: quorate_release_instances{state="held"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'An instance of the release {{ $labels.release }} does not become ready. "quorate release" says why.'
          guide: docs/guides/releases.md
      - alert: QuorateMigrationFailed
        expr: quorate_migration_failed_rows > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'A migration of {{ $labels.table }} has failed for some rows. "quorate release" names them.'
          guide: docs/guides/releases.md
      - alert: QuorateInvalidRows
        expr: increase(quorate_invalid_row_reads_total[30m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: 'Calls meet invalid rows. "quorate release check" names them.'
          guide: docs/guides/releases.md#invalid-rows
      - alert: QuorateIndexConflicts
        expr: quorate_index_conflicts > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The index {{ $labels.index }} has duplicates, or lacks rows with long strings."
          guide: docs/guides/releases.md
      - alert: QuorateMixedVersions
        expr: count by (job, namespace) (count by (job, namespace, version) (quorate_build_info)) > 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "An upgrade has not reached all members."
          guide: docs/guides/members.md#everyday-tasks
      - alert: QuorateDeadLetters
        expr: max by (job, namespace, queue) (quorate_jobs{state="dead"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Jobs of the queue {{ $labels.queue }} have failed for good."
          guide: docs/guides/jobs.md
      - alert: QuorateParkedJobs
        expr: max by (job, namespace, queue) (quorate_jobs{state="parked"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Jobs of the queue {{ $labels.queue }} wait for other code."
          guide: docs/guides/jobs.md
      - alert: QuorateNoWorker
        expr: max by (job, namespace, queue) (quorate_jobs{state="waiting"}) > 0 and max by (job, namespace, queue) (quorate_workers) == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Jobs wait in the queue {{ $labels.queue }}, which has no worker."
          guide: docs/guides/jobs.md#look-at-jobs
      - alert: QuorateTwoPhaseUnfinished
        expr: time() - quorate_two_phase_oldest_timestamp_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A decided transaction still waits for {{ $labels.participant }}."
          guide: docs/guides/two-phase.md#see-what-is-unfinished

# Alert rules for Prometheus. Each cluster is one job whose name starts with "ancho"; see README.md.
# `x > 0 unless x offset 15m` catches the first count of a series that appears with it, which increase() misses.
groups:
  - name: ancho-availability
    rules:
      - alert: AnchoNodeDown
        expr: up{job=~"ancho.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: >-
            Read its log and start it again. If its directory is lost, replace the scheduler (docs/schedulers.md) or let
            the executor recover (docs/snapshots.md).
      - alert: AnchoNoQuorum
        expr: max by (job) (ancho_scheduler_has_quorum{job=~"ancho.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No scheduler has a quorum, so no statement runs
          runbook: >-
            Start a majority of the schedulers, and check that they reach each other on the internal port. If a majority
            is lost for good, see docs/recovery.md.
      - alert: AnchoSchedulerIsolated
        expr: |
          ancho_scheduler_has_quorum{job=~"ancho.*"} == 0
          and on (job) max by (job) (ancho_scheduler_has_quorum{job=~"ancho.*"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not caught up with the leader"
          runbook: >-
            Check its network, its certificate and its log. A scheduler with a new directory must be added
            (docs/schedulers.md).
      - alert: AnchoExecutorDown
        expr: |
          max by (job) (ancho_cluster_executors{job=~"ancho.*", state="down"}
            and on (job, instance) ancho_scheduler_has_quorum{job=~"ancho.*"} == 1) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} executors are down"
          runbook: >-
            `ancho cluster status` names them. Start them again, or forget retired ones with `ancho cluster remove`
            (docs/operations.md).
      - alert: AnchoPartitionsUnavailable
        expr: |
          max by (job) (ancho_cluster_unavailable_partitions{job=~"ancho.*"}
            and on (job, instance) ancho_scheduler_has_quorum{job=~"ancho.*"} == 1) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions cannot be read or written"
          runbook: >-
            The column unavailable_reason of system.partitions gives the reason. Start their executors, or recover them
            (docs/snapshots.md).
      - alert: AnchoReplicaUnavailable
        expr: ancho_executor_partitions{job=~"ancho.*", state="hindered"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot serve {{ $value }} of its partitions"
          runbook: >-
            Look at /v1/ready on its metrics port and at its log. A restore ends by itself; for corrupt files see
            docs/operations.md.
      - alert: AnchoStateInconsistent
        expr: max by (job) (ancho_scheduler_state_violations{job=~"ancho.*"}) > 0
        labels: {severity: critical}
        annotations:
          summary: The cluster state breaks an invariant
          runbook: >-
            This is a bug. Take snapshots, keep the schedulers' directories, and report the log lines "the replicated
            state is not sound".
  - name: ancho-statements
    rules:
      - alert: AnchoInternalErrors
        expr: |
          sum by (job, code) (
            increase(ancho_query_total{job=~"ancho.*", code=~"internal|corrupt"}[15m]) > 0
            or (ancho_query_total{job=~"ancho.*", code=~"internal|corrupt"} > 0 unless ancho_query_total{job=~"ancho.*", code=~"internal|corrupt"} offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: Statements fail with the error {{ $labels.code }}
          runbook: >-
            Find them in system.queries. For corrupt, run `ancho partition verify` (docs/operations.md); internal is a
            bug to report.
      - alert: AnchoStatementsFailing
        expr: |
          sum by (job) (rate(ancho_query_total{job=~"ancho.*", code=~"unavailable|deadline|exhausted|unknown"}[5m]))
          / sum by (job) (rate(ancho_query_total{job=~"ancho.*", kind!="prepare"}[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the statements fail because of the cluster"
          runbook: >-
            Group system.queries by error_code, and see docs/errors.md for each.
      - alert: AnchoOverloaded
        expr: rate(ancho_admission_refused_total{job=~"ancho.*"}[2m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses statements because of overload"
          runbook: >-
            Look for long statements in system.queries and stop them with KILL QUERY. Add executors or schedulers, or
            raise --max-concurrent-statements if there is memory to spare.
  - name: ancho-data
    rules:
      - alert: AnchoRefreshFailing
        expr: |
          sum by (job, dataset) (
            increase(dataset_acceleration_refresh_errors{job=~"ancho.*"}[15m]) > 0
            or (dataset_acceleration_refresh_errors{job=~"ancho.*"} > 0 unless dataset_acceleration_refresh_errors{job=~"ancho.*"} offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: A refresh of {{ $labels.dataset }} has failed
          runbook: >-
            `ancho datasets` and system.refreshes show the error. Fix the source or the spec, then run `ancho refresh`
            (docs/datasets.md).
      - alert: AnchoRefreshOverdue
        expr: time() - max by (job, dataset) (dataset_acceleration_next_refresh_unix_time_ms{job=~"ancho.*"}) / 1000 > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The refresh of {{ $labels.dataset }} is {{ $value | humanizeDuration }} overdue
          runbook: >-
            system.refreshes shows whether it is running or waiting. If many wait, raise --refresh-concurrency
            (docs/datasets.md).
      - alert: AnchoChangeStreamLagging
        expr: min by (job, dataset) (ancho_dataset_cdc_lag_seconds{job=~"ancho.*"}) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dataset }} is {{ $value | humanizeDuration }} behind its source"
          runbook: >-
            system.change_streams shows the error, if any, and the log that the source keeps. The dataset may wait for
            the new copy of another table of its source (docs/sources/change-streams.md).
      - alert: AnchoChangeStreamApart
        expr: min by (job, dataset) (ancho_dataset_cdc_commits_apart{job=~"ancho.*"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dataset }} lacks transactions that other datasets of its source show"
          runbook: system.change_streams shows the cause, and system.loads the progress of a new copy (docs/sources/change-streams.md).
      - alert: AnchoSourceLogGrowing
        expr: |
          max by (job) (ancho_dataset_cdc_source_log_bytes{job=~"ancho.*"} / ancho_dataset_cdc_source_log_limit_bytes{job=~"ancho.*"}) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A source keeps {{ $value | humanizePercentage }} of changes_max_log_mb for this cluster
          runbook: >-
            system.change_streams names the slot and the datasets that lag. If none does, end the source's oldest open
            transaction (docs/sources/change-streams.md).
      - alert: AnchoWriteBackStuck
        expr: |
          max by (job, dataset) (dataset_acceleration_write_back_pending_keys{job=~"ancho.*"}) > 0
          unless sum by (job, dataset) (increase(ancho_dataset_write_back_delivered_total{job=~"ancho.*"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys of {{ $labels.dataset }} do not reach its source"
          runbook: system.write_back and system.rejected_writes show the cause (docs/source-writes.md).
      - alert: AnchoTableAtRisk
        expr: min by (job, table) (ancho_table_at_risk{job=~"ancho.*"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One lost disk would lose rows of {{ $labels.table }}
          runbook: >-
            `ancho cluster status` says why. Give the table a second replica or a journal (docs/production.md).
      - alert: AnchoPartitionLimitNear
        expr: min by (job, table) (ancho_table_partitions{job=~"ancho.*"}) >= 8000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.table }} has {{ $value }} partitions, and gets no new ones beyond 10,000"
          runbook: >-
            Delete old rows, or partition more coarsely with ALTER TABLE … PARTITION BY (docs/limits.md).
      - alert: AnchoJournalLagging
        expr: min by (job, table) (ancho_journal_lag_seconds{job=~"ancho.*"}) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The object store lacks commits of {{ $labels.table }} that are over a minute old
          runbook: >-
            The leader's log has the error. Check the object store and its credentials on all nodes (docs/tables/durability.md).
      - alert: AnchoJournalCleanupFailing
        expr: sum by (job) (increase(ancho_journal_cleanup_failures_total{job=~"ancho.*"}[6h])) > 2.5
        labels: {severity: warning}
        annotations:
          summary: The hourly clean-up of the object store keeps failing, so unused objects pile up
          runbook: The leader's log has the error. Check that schedulers may list and delete objects (docs/object-store.md).
      - alert: AnchoDutyPanicking
        expr: increase(ancho_duty_panics_total{job=~"ancho.*"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The background duty {{ $labels.duty }} panicked on {{ $labels.instance }}
          runbook: It restarts automatically. The node's log has the panic, which is a bug to report (docs/monitoring.md).
      - alert: AnchoSnapshotFailing
        expr: |
          sum by (job, dataset) (
            increase(dataset_acceleration_snapshot_failure_count{job=~"ancho.*"}[15m]) > 0
            or (dataset_acceleration_snapshot_failure_count{job=~"ancho.*"} > 0 unless dataset_acceleration_snapshot_failure_count{job=~"ancho.*"} offset 15m)
          )
        labels: {severity: warning}
        annotations:
          summary: A snapshot of {{ $labels.dataset }} has failed
          runbook: >-
            The leader's log has the error. Check the object store and its credentials, then run CREATE SNAPSHOT
            (docs/snapshots.md).
      - alert: AnchoSnapshotStale
        expr: |
          min by (job, dataset) (ancho_snapshot_pending_commits{job=~"ancho.*"}) > 0
          and time() - max by (job, dataset) (dataset_acceleration_snapshot_write_timestamp{job=~"ancho.*"}) > 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.dataset }} has changed since its last snapshot, which is over a day old"
          runbook: >-
            Run CREATE SNAPSHOT, or turn on automatic snapshots (docs/snapshots.md).
      - alert: AnchoDiskLow
        expr: |
          (ancho_disk_free_bytes{job=~"ancho.*"} - ancho_disk_reserve_bytes{job=~"ancho.*"})
          / ancho_disk_total_bytes{job=~"ancho.*"} < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Less than a tenth of the disk of {{ $labels.role }} {{ $labels.instance }} is left
          runbook: >-
            Enlarge the disk, add an executor or delete data (docs/disks.md).
      - alert: AnchoDiskFull
        expr: ancho_disk_free_bytes{job=~"ancho.*"} < ancho_disk_reserve_bytes{job=~"ancho.*"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.role }} {{ $labels.instance }} is full, so it takes no new rows
          runbook: >-
            Free some space (docs/disks.md). Writes then work again without a restart.
      - alert: AnchoCompactionFailing
        expr: increase(cayenne_compaction_failures_total{job=~"ancho.*"}[10m]) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Compaction keeps failing on {{ $labels.instance }}
          runbook: >-
            Check the free space of its disk and its log. Queries get slower until compaction works again.
  - name: ancho-security
    rules:
      - alert: AnchoLoginsFailing
        expr: sum by (job) (increase(ancho_authentications_total{job=~"ancho.*", result=~"rejected|throttled"}[5m])) > 50
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize }} logins have failed in 5 minutes"
          runbook: >-
            The audit log has the users and addresses. Look for a client with an old password or token, or for guessing.
      - alert: AnchoCertificateExpiring
        expr: min by (job, certificate) (ancho_tls_certificate_expiry_timestamp_seconds{job=~"ancho.*"}) - time() < 21 * 86400
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.certificate }} certificate expires in {{ $value | humanizeDuration }}
          runbook: >-
            Renew it (deploy/README.md). Nodes load the new files without a restart.
      - alert: AnchoCertificateExpiryImminent
        expr: min by (job, certificate) (ancho_tls_certificate_expiry_timestamp_seconds{job=~"ancho.*"}) - time() < 3 * 86400
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.certificate }} certificate expires in {{ $value | humanizeDuration }}
          runbook: >-
            Renew it now (deploy/README.md): once it has expired, new connections fail.
      - alert: AnchoCertificateReloadFailed
        expr: |
          increase(ancho_tls_reloads_total{job=~"ancho.*", result="error"}[1h]) > 0
          unless on (job, instance) increase(ancho_tls_reloads_total{job=~"ancho.*", result="ok"}[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has rejected new TLS files"
          runbook: >-
            Its log names the file and the cause. It keeps using the old files, but could not start again with the new
            ones.

# `promtool test rules alerts_test.yml`: each alert is silent at one time and fires at another, only for the series that should.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: AnchoNodeDown
    interval: 1m
    input_series:
      - series: 'up{job="ancho", instance="a"}'
        values: 1x9 0x9
      - series: 'up{job="ancho", instance="restarted"}'
        values: 1x9 0 0 1x9
      - series: 'up{job="other", instance="a"}'
        values: 0x19
    alert_rule_test:
      - {alertname: AnchoNodeDown, eval_time: 11m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoNodeDown", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoNoQuorum
    interval: 1m
    input_series:
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="a"}'
        values: 1x9 0x9
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="b"}'
        values: 0x19
    alert_rule_test:
      - {alertname: AnchoNoQuorum, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoNoQuorum", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoSchedulerIsolated
    interval: 1m
    input_series:
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="a"}'
        values: 1x9 0x9
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="b"}'
        values: 1x19
      - series: 'ancho_scheduler_has_quorum{job="ancho-2", instance="c"}'
        values: 0x19
    alert_rule_test:
      - {alertname: AnchoSchedulerIsolated, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoSchedulerIsolated", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoExecutorDown
    interval: 1m
    input_series:
      - series: 'ancho_cluster_executors{job="ancho", instance="a", state="down"}'
        values: 0x9 1x9
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="a"}'
        values: 1x19
      - series: 'ancho_cluster_executors{job="ancho", instance="stale", state="down"}'
        values: 1x19
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="stale"}'
        values: 0x19
    alert_rule_test:
      - {alertname: AnchoExecutorDown, eval_time: 11m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoExecutorDown", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoPartitionsUnavailable
    interval: 1m
    input_series:
      - series: 'ancho_cluster_unavailable_partitions{job="ancho", instance="a"}'
        values: 0x9 4x9
      - series: 'ancho_scheduler_has_quorum{job="ancho", instance="a"}'
        values: 1x19
    alert_rule_test:
      - {alertname: AnchoPartitionsUnavailable, eval_time: 11m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoPartitionsUnavailable", alertstate="firing"})
        eval_time: 13m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoReplicaUnavailable
    interval: 1m
    input_series:
      - series: 'ancho_executor_partitions{job="ancho", instance="a", state="hindered"}'
        values: 0x4 1x20
      - series: 'ancho_executor_partitions{job="ancho", instance="b", state="loaded"}'
        values: 8x25
    alert_rule_test:
      - {alertname: AnchoReplicaUnavailable, eval_time: 19m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoReplicaUnavailable", alertstate="firing"})
        eval_time: 21m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoStateInconsistent
    interval: 1m
    input_series:
      - series: 'ancho_scheduler_state_violations{job="ancho", instance="a"}'
        values: 0x9 1x9
    alert_rule_test:
      - {alertname: AnchoStateInconsistent, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoStateInconsistent", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoInternalErrors
    interval: 1m
    input_series:
      - series: 'ancho_query_total{job="ancho", instance="a", code="corrupt"}'
        values: _x10 1x30
      - series: 'ancho_query_total{job="ancho", instance="a", code="invalid"}'
        values: 0+5x40
    alert_rule_test:
      - {alertname: AnchoInternalErrors, eval_time: 30m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (code) (ALERTS{alertname="AnchoInternalErrors", alertstate="firing"})
        eval_time: 12m
        exp_samples: [{labels: '{code="corrupt"}', value: 1}]
  - name: AnchoStatementsFailing
    interval: 1m
    input_series:
      - series: 'ancho_query_total{job="ancho", instance="a", code="unavailable", kind="query"}'
        values: 0+1x9 20+20x20
      - series: 'ancho_query_total{job="ancho", instance="a", code="ok", kind="query"}'
        values: 0+100x30
      - series: 'ancho_query_total{job="ancho", instance="a", code="invalid", kind="query"}'
        values: 0+100x30
    alert_rule_test:
      - {alertname: AnchoStatementsFailing, eval_time: 15m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoStatementsFailing", alertstate="firing"})
        eval_time: 29m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoOverloaded
    interval: 1m
    input_series:
      - series: 'ancho_admission_refused_total{job="ancho", instance="a"}'
        values: 0x9 5+5x9
      - series: 'ancho_admission_refused_total{job="ancho", instance="one-burst"}'
        values: 0x9 50x9
    alert_rule_test:
      - {alertname: AnchoOverloaded, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoOverloaded", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoRefreshFailing
    interval: 1m
    input_series:
      - series: 'dataset_acceleration_refresh_errors{job="ancho", instance="a", dataset="d"}'
        values: 3x29 4x9
    alert_rule_test:
      - {alertname: AnchoRefreshFailing, eval_time: 29m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoRefreshFailing", alertstate="firing"})
        eval_time: 31m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoRefreshOverdue
    interval: 1m
    input_series:
      - series: 'dataset_acceleration_next_refresh_unix_time_ms{job="ancho", instance="a", dataset="d"}'
        values: 0x70
      - series: 'dataset_acceleration_next_refresh_unix_time_ms{job="ancho", instance="a", dataset="punctual"}'
        values: 0+60000x70
    alert_rule_test:
      - {alertname: AnchoRefreshOverdue, eval_time: 60m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoRefreshOverdue", alertstate="firing"})
        eval_time: 67m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoChangeStreamLagging
    interval: 1m
    input_series:
      - series: 'ancho_dataset_cdc_lag_seconds{job="ancho", instance="a", dataset="d"}'
        values: 1x9 400+60x9
      - series: 'ancho_dataset_cdc_lag_seconds{job="ancho", instance="follower", dataset="d"}'
        values: NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN
    alert_rule_test:
      - {alertname: AnchoChangeStreamLagging, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoChangeStreamLagging", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoChangeStreamApart
    interval: 1m
    input_series:
      - series: 'ancho_dataset_cdc_commits_apart{job="ancho", instance="a", dataset="d"}'
        values: 0x4 1x9
      - series: 'ancho_dataset_cdc_commits_apart{job="ancho", instance="a", dataset="copied"}'
        values: 0x4 1 0x8
    alert_rule_test:
      - {alertname: AnchoChangeStreamApart, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoChangeStreamApart", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoSourceLogGrowing
    interval: 1m
    input_series:
      - series: 'ancho_dataset_cdc_source_log_bytes{job="ancho", instance="a", dataset="d"}'
        values: 40x9 60x9
      - series: 'ancho_dataset_cdc_source_log_limit_bytes{job="ancho", instance="a", dataset="d"}'
        values: 100x19
    alert_rule_test:
      - {alertname: AnchoSourceLogGrowing, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoSourceLogGrowing", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoWriteBackStuck
    interval: 1m
    input_series:
      - series: 'dataset_acceleration_write_back_pending_keys{job="ancho", instance="a", dataset="d"}'
        values: 3x25
      - series: 'ancho_dataset_write_back_delivered_total{job="ancho", instance="a", dataset="d"}'
        values: 0+10x9 90x15
    alert_rule_test:
      - {alertname: AnchoWriteBackStuck, eval_time: 12m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoWriteBackStuck", alertstate="firing"})
        eval_time: 22m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoTableAtRisk
    interval: 1m
    input_series:
      - series: 'ancho_table_at_risk{job="ancho", instance="a", table="t"}'
        values: 1x19
      - series: 'ancho_table_at_risk{job="ancho", instance="a", table="repaired"}'
        values: 1x4 0x14
    alert_rule_test:
      - {alertname: AnchoTableAtRisk, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="AnchoTableAtRisk", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{table="t"}', value: 1}]
  - name: AnchoPartitionLimitNear
    interval: 1m
    input_series:
      - series: 'ancho_table_partitions{job="ancho", instance="a", table="t"}'
        values: 8000x19
      - series: 'ancho_table_partitions{job="ancho", instance="a", table="smaller"}'
        values: 7999x19
    alert_rule_test:
      - {alertname: AnchoPartitionLimitNear, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="AnchoPartitionLimitNear", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{table="t"}', value: 1}]
  - name: AnchoJournalLagging
    interval: 1m
    input_series:
      - series: 'ancho_journal_lag_seconds{job="ancho", instance="a", table="t"}'
        values: 0+60x19
      - series: 'ancho_journal_lag_seconds{job="ancho", instance="a", table="busy"}'
        values: 1x19
    alert_rule_test:
      - {alertname: AnchoJournalLagging, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (table) (ALERTS{alertname="AnchoJournalLagging", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{table="t"}', value: 1}]
  - name: AnchoJournalCleanupFailing
    interval: 1m
    input_series:
      - series: 'ancho_journal_cleanup_failures_total{job="ancho", instance="a"}'
        values: 0x79 1x79 2x79 3x79
      - series: 'ancho_journal_cleanup_failures_total{job="ancho-once", instance="b"}'
        values: 0x59 1x259
    alert_rule_test:
      - {alertname: AnchoJournalCleanupFailing, eval_time: 200m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoJournalCleanupFailing", alertstate="firing"})
        eval_time: 250m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoDutyPanicking
    interval: 1m
    input_series:
      - series: 'ancho_duty_panics_total{job="ancho", instance="a", duty="retention"}'
        values: 0x4 1x25
      - series: 'ancho_duty_panics_total{job="ancho", instance="a", duty="snapshots"}'
        values: 0x30
    alert_rule_test:
      - {alertname: AnchoDutyPanicking, eval_time: 4m, exp_alerts: []}
      - {alertname: AnchoDutyPanicking, eval_time: 25m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (duty) (ALERTS{alertname="AnchoDutyPanicking", alertstate="firing"})
        eval_time: 6m
        exp_samples: [{labels: '{duty="retention"}', value: 1}]
  - name: AnchoSnapshotFailing
    interval: 1m
    input_series:
      - series: 'dataset_acceleration_snapshot_failure_count{job="ancho", instance="a", dataset="d"}'
        values: 0x9 1x9
    alert_rule_test:
      - {alertname: AnchoSnapshotFailing, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoSnapshotFailing", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoSnapshotStale
    interval: 1m
    input_series:
      - series: 'ancho_snapshot_pending_commits{job="ancho", instance="a", dataset="d"}'
        values: 2x70
      - series: 'dataset_acceleration_snapshot_write_timestamp{job="ancho", instance="a", dataset="d"}'
        values: -90000x70
      - series: 'ancho_snapshot_pending_commits{job="ancho", instance="a", dataset="unchanged"}'
        values: 0x70
      - series: 'dataset_acceleration_snapshot_write_timestamp{job="ancho", instance="a", dataset="unchanged"}'
        values: -90000x70
      - series: 'ancho_snapshot_pending_commits{job="ancho", instance="a", dataset="recent"}'
        values: 2x70
      - series: 'dataset_acceleration_snapshot_write_timestamp{job="ancho", instance="a", dataset="recent"}'
        values: 0x70
    alert_rule_test:
      - {alertname: AnchoSnapshotStale, eval_time: 59m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (dataset) (ALERTS{alertname="AnchoSnapshotStale", alertstate="firing"})
        eval_time: 61m
        exp_samples: [{labels: '{dataset="d"}', value: 1}]
  - name: AnchoDiskLow
    interval: 1m
    input_series:
      - series: 'ancho_disk_free_bytes{job="ancho", instance="a", role="executor"}'
        values: 150x19 149x19
      - series: 'ancho_disk_reserve_bytes{job="ancho", instance="a", role="executor"}'
        values: 50x39
      - series: 'ancho_disk_total_bytes{job="ancho", instance="a", role="executor"}'
        values: 1000x39
    alert_rule_test:
      - {alertname: AnchoDiskLow, eval_time: 34m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoDiskLow", alertstate="firing"})
        eval_time: 36m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoDiskFull
    interval: 1m
    input_series:
      - series: 'ancho_disk_free_bytes{job="ancho", instance="a", role="scheduler"}'
        values: 50x4 49x4
      - series: 'ancho_disk_reserve_bytes{job="ancho", instance="a", role="scheduler"}'
        values: 50x9
    alert_rule_test:
      - {alertname: AnchoDiskFull, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoDiskFull", alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoCompactionFailing
    interval: 1m
    input_series:
      - series: 'cayenne_compaction_failures_total{job="ancho", instance="a"}'
        values: 0+1x40
      - series: 'cayenne_compaction_failures_total{job="ancho", instance="once"}'
        values: 0 1x39
    alert_rule_test:
      - {alertname: AnchoCompactionFailing, eval_time: 29m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoCompactionFailing", alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{instance="a"}', value: 1}]
  - name: AnchoLoginsFailing
    interval: 1m
    input_series:
      - series: 'ancho_authentications_total{job="ancho", instance="a", result="rejected"}'
        values: 0+1x9 40+30x19
      - series: 'ancho_authentications_total{job="ancho", instance="a", result="ok"}'
        values: 0+900x29
    alert_rule_test:
      - {alertname: AnchoLoginsFailing, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="AnchoLoginsFailing", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="ancho"}', value: 1}]
  - name: AnchoCertificateExpiring
    interval: 1m
    input_series:
      - series: 'ancho_tls_certificate_expiry_timestamp_seconds{job="ancho", instance="a", certificate="node"}'
        values: 1815000x19
      - series: 'ancho_tls_certificate_expiry_timestamp_seconds{job="ancho", instance="a", certificate="ca"}'
        values: 315360000x19
    alert_rule_test:
      - {alertname: AnchoCertificateExpiring, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (certificate) (ALERTS{alertname="AnchoCertificateExpiring", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{certificate="node"}', value: 1}]
  - name: AnchoCertificateExpiryImminent
    interval: 1m
    input_series:
      - series: 'ancho_tls_certificate_expiry_timestamp_seconds{job="ancho", instance="a", certificate="node"}'
        values: 259800x19
    alert_rule_test:
      - {alertname: AnchoCertificateExpiryImminent, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (certificate) (ALERTS{alertname="AnchoCertificateExpiryImminent", alertstate="firing"})
        eval_time: 11m
        exp_samples: [{labels: '{certificate="node"}', value: 1}]
  - name: AnchoCertificateReloadFailed
    interval: 1m
    input_series:
      - series: 'ancho_tls_reloads_total{job="ancho", instance="a", result="error"}'
        values: 0x9 1x9
      - series: 'ancho_tls_reloads_total{job="ancho", instance="a", result="ok"}'
        values: 0x19
      - series: 'ancho_tls_reloads_total{job="ancho", instance="fixed", result="error"}'
        values: 0x9 1x9
      - series: 'ancho_tls_reloads_total{job="ancho", instance="fixed", result="ok"}'
        values: 0x10 1x8
    alert_rule_test:
      - {alertname: AnchoCertificateReloadFailed, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="AnchoCertificateReloadFailed", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{labels: '{instance="a"}', value: 1}]

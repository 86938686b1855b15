# docs/run/alerts.md has a section for each alert, and tests/ its cases.
# Pods may share a job, so a cluster is known by job, namespace and app_kubernetes_io_name. The last two may be absent.
groups:
  - name: kelda-alerts
    rules:
      - alert: KeldaNoLeader
        expr: job:kelda_leaderless_partitions:max > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions have no leader and take no records."
          runbook: docs/run/alerts.md#keldanoleader

      - alert: KeldaUnderReplicated
        expr: job:kelda_under_replicated_partitions:sum > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Partitions have too few replicas in sync."
          runbook: docs/run/alerts.md#keldaunderreplicated

      - alert: KeldaNodeDown
        expr: instance:kelda_up:bool == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/run/alerts.md#keldanodedown

      - alert: KeldaNodeNotReady
        expr: kelda_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} runs but does not serve."
          runbook: docs/run/alerts.md#keldanodenotready

      # A node with a bad link blames all others, so all nodes must agree.
      - alert: KeldaMemberFlapping
        expr: min by (job, namespace, app_kubernetes_io_name, peer) (round(increase(kelda_peer_silences_total[15m]))) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} falls silent again and again."
          runbook: docs/run/alerts.md#keldamemberflapping

      - alert: KeldaReplicasClosed
        expr: kelda_closed_replicas > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Replicas on {{ $labels.instance }} are damaged or fail to run."
          runbook: docs/run/alerts.md#keldareplicasclosed

      - alert: KeldaScrubFoundDamage
        expr: increase(kelda_scrub_errors_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The scrub has found damaged data on {{ $labels.instance }}."
          runbook: docs/run/alerts.md#keldascrubfounddamage

      - alert: KeldaScrubOverdue
        expr: kelda_scrub_age_seconds > 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The scrub has not finished a pass on {{ $labels.instance }} for 30 days."
          runbook: docs/run/alerts.md#keldascruboverdue

      - alert: KeldaHighCpu
        expr: instance:kelda_cpu:ratio_rate5m > 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its cores."
          runbook: docs/run/alerts.md#keldahighcpu

      # A single step, such as a cache that fills, leaves the window before the alert fires.
      - alert: KeldaMemoryGrowth
        expr: deriv(instance:kelda_resident_memory:bytes[30m]) * 3600 > 100 * 2^20
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The memory of {{ $labels.instance }} grows by more than 100 MiB an hour."
          runbook: docs/run/alerts.md#keldamemorygrowth

      - alert: KeldaFsyncSlow
        expr: instance:kelda_storage_fsync_duration_seconds:p99_5m > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 1 % of the commits of {{ $labels.instance }} spend over 100 ms in fsync."
          runbook: docs/run/alerts.md#keldafsyncslow

      - alert: KeldaDiskNearFloor
        expr: |
          instance:kelda_storage_headroom:bytes < kelda_storage_floor_bytes
          or instance:kelda_storage_headroom:bytes < 0.15 * (kelda_storage_used_bytes + kelda_storage_free_bytes)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."
          runbook: docs/run/alerts.md#keldadisknearfloor

      - alert: KeldaDiskFull
        expr: kelda_storage_writable == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} takes no records because its disk is full."
          runbook: docs/run/alerts.md#keldadiskfull

      - alert: KeldaTierUploadsBehind
        expr: |
          kelda_tier_upload_lag_seconds > 600
          or (kelda_tier_upload_lag_seconds > 30 and kelda_tier_pending_bytes > 0.1 * instance:kelda_storage_headroom:bytes)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The uploads of {{ $labels.instance }} to the tier are behind."
          runbook: docs/run/alerts.md#keldatieruploadsbehind

      - alert: KeldaTierFailing
        expr: |
          kelda_tier_usable == 0
          or sum without (operation) (rate(kelda_tier_request_failures_total[2m]))
            > 0.25 * sum without (operation) (rate(kelda_tier_request_duration_seconds_count[2m]))
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the tier."
          runbook: docs/run/alerts.md#keldatierfailing

      - alert: KeldaTierShared
        expr: kelda_tier_shared == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} deletes no objects, since another cluster may need them."
          runbook: docs/run/alerts.md#keldatiershared

      - alert: KeldaTierDamaged
        expr: increase(kelda_tier_damaged_reads_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has met a missing or damaged object in the tier."
          runbook: docs/run/alerts.md#keldatierdamaged

      - alert: KeldaCompactionNeedsSpace
        expr: instance:kelda_storage_headroom:bytes < 2 * kelda_compaction_largest_replica_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} may soon be too full to compact."
          runbook: docs/run/alerts.md#keldacompactionneedsspace

      - alert: KeldaCompactionHeld
        expr: kelda_compaction_held_partitions > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Compaction on {{ $labels.instance }} is held up: {{ $labels.reason }}."
          runbook: docs/run/alerts.md#keldacompactionheld

      - alert: KeldaTransactionStuck
        expr: kelda_transactions_oldest_age_seconds > 120
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} is still {{ $labels.state }} after minutes."
          runbook: docs/run/alerts.md#keldatransactionstuck

      - alert: KeldaScheduleFailing
        expr: rate(kelda_schedule_failures_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A schedule on {{ $labels.instance }} cannot add its jobs."
          runbook: docs/run/alerts.md#keldaschedulefailing

      - alert: KeldaKeyIndexNearLimit
        expr: kelda_key_index_used_bytes > 0.8 * kelda_key_index_limit_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The key indexes of {{ $labels.instance }} are nearly full."
          runbook: docs/run/alerts.md#keldakeyindexnearlimit

      # The node with the wrong clock blames all others, so all nodes must agree.
      - alert: KeldaClockSkew
        expr: min by (job, namespace, app_kubernetes_io_name, peer) (abs(kelda_clock_skew_seconds)) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.peer }} is off by more than 2 seconds."
          runbook: docs/run/alerts.md#keldaclockskew

      - alert: KeldaClientsThrottled
        expr: |
          sum by (job, namespace, app_kubernetes_io_name, scope, kind) (rate(kelda_throttled_seconds_total[5m])) > 0.1
          or sum by (job, namespace, app_kubernetes_io_name, scope, kind) (rate(kelda_throttled_calls_total[5m])) > 0.1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: "A quota on {{ $labels.kind }} by {{ $labels.scope }} slows clients down."
          runbook: docs/run/alerts.md#keldaclientsthrottled

      - alert: KeldaOverloaded
        expr: rate(kelda_shed_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $labels.kind }}s because it is overloaded."
          runbook: docs/run/alerts.md#keldaoverloaded

      - alert: KeldaExportDropping
        expr: rate(kelda_otlp_dropped_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops {{ $labels.signal }} that should go to the collector."
          runbook: docs/run/alerts.md#keldaexportdropping

      # By time, not records: that also finds a stuck consumer of a topic with little traffic.
      - alert: KeldaGroupLagGrowing
        expr: |
          max by (job, namespace, app_kubernetes_io_name, group) (kelda_group_lag_seconds) > 60
          and max by (job, namespace, app_kubernetes_io_name, group) (kelda_group_lag_seconds) > max by (job, namespace, app_kubernetes_io_name, group) (kelda_group_lag_seconds offset 5m)
          unless max by (job, namespace, app_kubernetes_io_name, group) (kelda_group_paused) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.group }} falls further behind."
          runbook: docs/run/alerts.md#keldagrouplaggrowing

      # A paused consumer group counts, too: retention does not wait for it.
      - alert: KeldaGroupNearRetention
        expr: max by (job, namespace, app_kubernetes_io_name, group) (kelda_group_retention_used_ratio) > 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The backlog of consumer group {{ $labels.group }} has used more than 80 % of its topic's retention."
          runbook: docs/run/alerts.md#keldagroupnearretention

      # increase() misses a series that first appears above 0, as after a change of coordinator. The second part finds it, and
      # compares with the hour before, so that a missed scrape does not report an old loss again.
      - alert: KeldaGroupRecordsLost
        expr: |
          sum by (job, namespace, app_kubernetes_io_name, group) (
            increase(kelda_group_skipped_records_total[1h]) > 0
            or (
              max_over_time(kelda_group_skipped_records_total[1h]) > 0
              unless max_over_time(kelda_group_skipped_records_total[1h]) == last_over_time(kelda_group_skipped_records_total[1h] offset 1h)
            )
          )
        labels: {severity: critical}
        annotations:
          summary: "Records were deleted before consumer group {{ $labels.group }} had processed them."
          runbook: docs/run/alerts.md#keldagrouprecordslost

      - alert: KeldaRetentionBlocked
        expr: max by (job, namespace, app_kubernetes_io_name, topic, group) (kelda_retention_hold_seconds{reason="blocked"}) > 60
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.group }} blocks the retention of topic {{ $labels.topic }}."
          runbook: docs/run/alerts.md#keldaretentionblocked

      - alert: KeldaRetentionExtended
        expr: max by (job, namespace, app_kubernetes_io_name, topic, group) (kelda_retention_hold_seconds{reason="waiting"}) > 86400
        labels: {severity: info}
        annotations:
          summary: "A waiting record of consumer group {{ $labels.group }} keeps topic {{ $labels.topic }} beyond its retention."
          runbook: docs/run/alerts.md#keldaretentionextended

      # The range bridges a change of coordinator, during which no node shows the gauge.
      - alert: KeldaGroupDeadLettersWaiting
        expr: max by (job, namespace, app_kubernetes_io_name, group) (last_over_time(kelda_group_waiting_dead_letters[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Consumer group {{ $labels.group }} has dead letters that wait for an operator."
          runbook: docs/run/alerts.md#keldagroupdeadletterswaiting

      - alert: KeldaGroupBreakerTripped
        expr: max by (job, namespace, app_kubernetes_io_name, group) (kelda_group_paused{reason="breaker"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Consumer group {{ $labels.group }} is paused because too many records died."
          runbook: docs/run/alerts.md#keldagroupbreakertripped

      # The range bridges a change of coordinator. It also outlasts the stall, so "for" is 2 minutes plus the range.
      # The breaker has the alert above.
      - alert: KeldaGroupStalled
        expr: max by (job, namespace, app_kubernetes_io_name, group, reason) (max_over_time(kelda_group_stalled{reason!~"breaker|member|crashes"}[90s])) > 0
        for: 3m30s
        labels: {severity: critical}
        annotations:
          summary: "Consumer group {{ $labels.group }} is stalled: {{ $labels.reason }}."
          runbook: docs/run/alerts.md#keldagroupstalled

      # The broker infers these two from what workers do, and one slow handler is enough for that.
      - alert: KeldaGroupWorkersStalled
        expr: max by (job, namespace, app_kubernetes_io_name, group, reason) (max_over_time(kelda_group_stalled{reason=~"member|crashes"}[90s])) > 0
        for: 3m30s
        labels: {severity: warning}
        annotations:
          summary: "The workers of consumer group {{ $labels.group }} make no progress: {{ $labels.reason }}."
          runbook: docs/run/alerts.md#keldagroupworkersstalled

      - alert: KeldaCoordinatorNearLimit
        expr: max by (job, namespace, app_kubernetes_io_name, partition) (kelda_coordinator_used_bytes / ignoring (partition) group_left kelda_coordinator_limit_bytes) > 0.6
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Partition {{ $labels.partition }} of __groups is running out of room for consumer groups."
          runbook: docs/run/alerts.md#keldacoordinatornearlimit

      - alert: KeldaCertificateExpiring
        expr: kelda_tls_certificate_expires_soon == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.file }} of {{ $labels.instance }} expires soon."
          runbook: docs/run/alerts.md#keldacertificateexpiring

      - alert: KeldaCertificateExpired
        expr: kelda_tls_certificate_expiry_timestamp_seconds{file="certificate"} < time()
        labels: {severity: critical}
        annotations:
          summary: "The certificate of {{ $labels.instance }} has expired."
          runbook: docs/run/alerts.md#keldacertificateexpired

      - alert: KeldaSecretReloadFailing
        expr: kelda_secret_reload_failing == 1 or label_replace(kelda_cluster_key_file_broken == 1, "file", "cluster_key", "", "")
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot load its new {{ $labels.file }}."
          runbook: docs/run/alerts.md#keldasecretreloadfailing

      # Long before --auth-stale-timeout, from which the node refuses the token of Prometheus too.
      - alert: KeldaGrantsStale
        expr: kelda_auth_grants_age_seconds > 60
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not learn of revoked tokens and grants."
          runbook: docs/run/alerts.md#keldagrantsstale

      - alert: KeldaAuditGap
        expr: increase(kelda_audit_dropped_events_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has dropped audit events."
          runbook: docs/run/alerts.md#keldaauditgap

      - alert: KeldaAuditOverflow
        expr: increase(kelda_audit_overflow_events_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A caller of {{ $labels.instance }} has exceeded its share of the audit log."
          runbook: docs/run/alerts.md#keldaauditoverflow

# Cases for `promtool test rules`. Each alert is quiet at first and then fires. A series has one value a minute.
rule_files: [../recording.yml, ../alerts.yml]
group_eval_order: [kelda-recording, kelda-alerts]

tests:
  - name: partitions stay without a leader
    interval: 1m
    input_series:
      - {series: 'kelda_leaderless_partitions{job="kelda", instance="node1"}', values: 0x9 2x20}
      - {series: 'kelda_ready{job="kelda", instance="node1"}', values: 1x30}
    alert_rule_test:
      - {alertname: KeldaNoLeader, eval_time: 10m}
      - alertname: KeldaNoLeader
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda}
            exp_annotations:
              summary: Partitions have no leader and take no records.
              runbook: docs/run/alerts.md#keldanoleader

  - name: a node that is cut off counts only when no node is ready
    interval: 1m
    input_series:
      - {series: 'kelda_leaderless_partitions{job="kelda", instance="node1"}', values: 9x30}
      - {series: 'kelda_ready{job="kelda", instance="node1"}', values: 0x30}
      - {series: 'kelda_leaderless_partitions{job="kelda", instance="node2"}', values: 0x30}
      - {series: 'kelda_ready{job="kelda", instance="node2"}', values: 1x9 0x20}
    alert_rule_test:
      - {alertname: KeldaNoLeader, eval_time: 9m}
      - alertname: KeldaNoLeader
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda}
            exp_annotations:
              summary: Partitions have no leader and take no records.
              runbook: docs/run/alerts.md#keldanoleader

  - name: replicas stay behind for longer than a restart
    interval: 1m
    input_series:
      - {series: 'kelda_under_replicated_partitions{job="kelda", instance="node1"}', values: 0x9 1x20}
      - {series: 'kelda_under_replicated_partitions{job="kelda", instance="node2"}', values: 0x30}
    alert_rule_test:
      - {alertname: KeldaUnderReplicated, eval_time: 14m}
      - alertname: KeldaUnderReplicated
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda}
            exp_annotations:
              summary: Partitions have too few replicas in sync.
              runbook: docs/run/alerts.md#keldaunderreplicated

  - name: a node is down, and other jobs do not count
    interval: 1m
    input_series:
      - {series: 'up{job="kelda", instance="node1"}', values: 1x9 0x20}
      - {series: 'up{job="other", instance="web"}', values: 0x30}
    alert_rule_test:
      - {alertname: KeldaNodeDown, eval_time: 11m}
      - alertname: KeldaNodeDown
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: Prometheus cannot scrape node1.
              runbook: docs/run/alerts.md#keldanodedown

  - name: a node stays not ready
    interval: 1m
    input_series:
      - {series: 'kelda_ready{job="kelda", instance="node1"}', values: 1x9 0x20}
    alert_rule_test:
      - {alertname: KeldaNodeNotReady, eval_time: 11m}
      - alertname: KeldaNodeNotReady
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: node1 runs but does not serve.
              runbook: docs/run/alerts.md#keldanodenotready

  - name: the third silence blames the node that all others miss
    interval: 1m
    input_series:
      - {series: 'kelda_peer_silences_total{job="kelda", instance="node1", peer="node3"}', values: 0x19 1 2 2 3x9}
      - {series: 'kelda_peer_silences_total{job="kelda", instance="node2", peer="node3"}', values: 0x19 1 2 2 3x9}
      - {series: 'kelda_peer_silences_total{job="kelda", instance="node3", peer="node1"}', values: 0x19 1 2 2 3x9}
      - {series: 'kelda_peer_silences_total{job="kelda", instance="node2", peer="node1"}', values: 0x32}
    alert_rule_test:
      - {alertname: KeldaMemberFlapping, eval_time: 22m}
      - alertname: KeldaMemberFlapping
        eval_time: 23m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, peer: node3}
            exp_annotations:
              summary: node3 falls silent again and again.
              runbook: docs/run/alerts.md#keldamemberflapping

  - name: a replica stays closed
    interval: 1m
    input_series:
      - {series: 'kelda_closed_replicas{job="kelda", instance="node1"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: KeldaReplicasClosed, eval_time: 14m}
      - alertname: KeldaReplicasClosed
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: Replicas on node1 are damaged or fail to run.
              runbook: docs/run/alerts.md#keldareplicasclosed

  - name: damage that the scrub finds is reported for an hour
    interval: 1m
    input_series:
      - {series: 'kelda_scrub_errors_total{job="kelda", instance="node1"}', values: 0x9 1x70}
    alert_rule_test:
      - {alertname: KeldaScrubFoundDamage, eval_time: 9m}
      - alertname: KeldaScrubFoundDamage
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: The scrub has found damaged data on node1.
              runbook: docs/run/alerts.md#keldascrubfounddamage
      - {alertname: KeldaScrubFoundDamage, eval_time: 75m}

  - name: a pass of the scrub takes more than 30 days
    interval: 1m
    input_series:
      - {series: 'kelda_scrub_age_seconds{job="kelda", instance="node1"}', values: 2591700+60x10}
    alert_rule_test:
      - {alertname: KeldaScrubOverdue, eval_time: 5m}
      - alertname: KeldaScrubOverdue
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: The scrub has not finished a pass on node1 for 30 days.
              runbook: docs/run/alerts.md#keldascruboverdue

  - name: the same load is high for two cores and not for three
    interval: 1m
    input_series:
      - {series: 'process_cpu_seconds_total{job="kelda", instance="node1"}', values: 0+102x30}
      - {series: 'kelda_cpu_cores{job="kelda", instance="node1"}', values: 2x30}
      - {series: 'process_cpu_seconds_total{job="kelda", instance="node2"}', values: 0+102x30}
      - {series: 'kelda_cpu_cores{job="kelda", instance="node2"}', values: 3x30}
    alert_rule_test:
      - {alertname: KeldaHighCpu, eval_time: 15m}
      - alertname: KeldaHighCpu
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: node1 uses more than 80 % of its cores.
              runbook: docs/run/alerts.md#keldahighcpu

  - name: steady growth counts, a step or slow growth does not
    interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="kelda", instance="node1"}', values: 1e8+2e6x70}
      - {series: 'process_resident_memory_bytes{job="kelda", instance="node2"}', values: 1e8 9e8x69}
      - {series: 'process_resident_memory_bytes{job="kelda", instance="node3"}', values: 1e8+1e6x70}
    alert_rule_test:
      - {alertname: KeldaMemoryGrowth, eval_time: 59m}
      - alertname: KeldaMemoryGrowth
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: The memory of node1 grows by more than 100 MiB an hour.
              runbook: docs/run/alerts.md#keldamemorygrowth

  - name: a slow disk counts, a fast or idle one does not
    interval: 1m
    input_series:
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node1", le="0.1"}', values: 0+980x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node1", le="0.25"}', values: 0+1000x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node1", le="+Inf"}', values: 0+1000x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node2", le="0.1"}', values: 0+995x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node2", le="0.25"}', values: 0+1000x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node2", le="+Inf"}', values: 0+1000x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node3", le="0.1"}', values: 0+0x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node3", le="0.25"}', values: 0+0x30}
      - {series: 'kelda_storage_fsync_duration_seconds_bucket{job="kelda", instance="node3", le="+Inf"}', values: 0+0x30}
    alert_rule_test:
      - {alertname: KeldaFsyncSlow, eval_time: 10m}
      - alertname: KeldaFsyncSlow
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: More than 1 % of the commits of node1 spend over 100 ms in fsync.
              runbook: docs/run/alerts.md#keldafsyncslow

  - name: a small disk is near the floor, unless deleted records left room
    interval: 1m
    input_series:
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node1"}', values: 190x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node1"}', values: 0x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node1"}', values: 200x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node1"}', values: 100x30}
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node2"}', values: 190x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node2"}', values: 20x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node2"}', values: 200x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node2"}', values: 100x30}
    alert_rule_test:
      - {alertname: KeldaDiskNearFloor, eval_time: 1m}
      - alertname: KeldaDiskNearFloor
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: The disk of node1 is nearly full.
              runbook: docs/run/alerts.md#keldadisknearfloor

  - name: a large disk warns earlier
    interval: 1m
    input_series:
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node1"}', values: 1500x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node1"}', values: 0x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node1"}', values: 8500x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node1"}', values: 100x30}
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node2"}', values: 1700x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node2"}', values: 0x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node2"}', values: 8300x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node2"}', values: 100x30}
    alert_rule_test:
      - {alertname: KeldaDiskNearFloor, eval_time: 1m}
      - alertname: KeldaDiskNearFloor
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: The disk of node1 is nearly full.
              runbook: docs/run/alerts.md#keldadisknearfloor

  - name: deleted records do not help below half of the floor
    interval: 1m
    input_series:
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node1"}', values: 49x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node1"}', values: 900x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node1"}', values: 1000x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node1"}', values: 100x30}
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node2"}', values: 50x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node2"}', values: 900x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node2"}', values: 1000x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node2"}', values: 100x30}
    alert_rule_test:
      - {alertname: KeldaDiskNearFloor, eval_time: 1m}
      - alertname: KeldaDiskNearFloor
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: The disk of node1 is nearly full.
              runbook: docs/run/alerts.md#keldadisknearfloor

  - name: a disk is full
    interval: 1m
    input_series:
      - {series: 'kelda_storage_writable{job="kelda", instance="node1"}', values: 1x9 0x20}
    alert_rule_test:
      - {alertname: KeldaDiskFull, eval_time: 10m}
      - alertname: KeldaDiskFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda, instance: node1}
            exp_annotations:
              summary: node1 takes no records because its disk is full.
              runbook: docs/run/alerts.md#keldadiskfull

  - name: the node that differs from all others is blamed
    interval: 1m
    input_series:
      - {series: 'kelda_clock_skew_seconds{job="kelda", instance="node1", peer="node3"}', values: -3x30}
      - {series: 'kelda_clock_skew_seconds{job="kelda", instance="node2", peer="node3"}', values: -3x30}
      - {series: 'kelda_clock_skew_seconds{job="kelda", instance="node3", peer="node1"}', values: 3x30}
      - {series: 'kelda_clock_skew_seconds{job="kelda", instance="node2", peer="node1"}', values: 1x30}
    alert_rule_test:
      - {alertname: KeldaClockSkew, eval_time: 9m}
      - alertname: KeldaClockSkew
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, peer: node3}
            exp_annotations:
              summary: The clock of node3 is off by more than 2 seconds.
              runbook: docs/run/alerts.md#keldaclockskew

  - name: streams wait
    interval: 1m
    input_series:
      - {series: 'kelda_throttled_seconds_total{job="kelda", instance="node1", scope="topic", kind="bytes-in"}', values: 0+30x30}
      - {series: 'kelda_throttled_seconds_total{job="kelda", instance="node1", scope="topic", kind="bytes-out"}', values: 0+5x30}
    alert_rule_test:
      - {alertname: KeldaClientsThrottled, eval_time: 10m}
      - alertname: KeldaClientsThrottled
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: info, job: kelda, scope: topic, kind: bytes-in}
            exp_annotations:
              summary: A quota on bytes-in by topic slows clients down.
              runbook: docs/run/alerts.md#keldaclientsthrottled

  - name: calls are refused
    interval: 1m
    input_series:
      - {series: 'kelda_throttled_calls_total{job="kelda", instance="node1", scope="address", kind="requests"}', values: 0+30x30}
      - {series: 'kelda_throttled_calls_total{job="kelda", instance="node1", scope="node", kind="requests"}', values: 0+5x30}
    alert_rule_test:
      - {alertname: KeldaClientsThrottled, eval_time: 10m}
      - alertname: KeldaClientsThrottled
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: info, job: kelda, scope: address, kind: requests}
            exp_annotations:
              summary: A quota on requests by address slows clients down.
              runbook: docs/run/alerts.md#keldaclientsthrottled

  - name: lasting overload counts, one burst does not
    interval: 1m
    input_series:
      - {series: 'kelda_shed_total{job="kelda", instance="node1", kind="call"}', values: 0+1x30}
      - {series: 'kelda_shed_total{job="kelda", instance="node1", kind="stream"}', values: 0 900x29}
    alert_rule_test:
      - {alertname: KeldaOverloaded, eval_time: 10m}
      - alertname: KeldaOverloaded
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1, kind: call}
            exp_annotations:
              summary: node1 refuses calls because it is overloaded.
              runbook: docs/run/alerts.md#keldaoverloaded

  - name: lasting drops count, a restart of the collector does not
    interval: 1m
    input_series:
      - {series: 'kelda_otlp_dropped_total{job="kelda", instance="node1", signal="traces"}', values: 0+1x30}
      - {series: 'kelda_otlp_dropped_total{job="kelda", instance="node2", signal="traces"}', values: 0 900x29}
    alert_rule_test:
      - {alertname: KeldaExportDropping, eval_time: 10m}
      - alertname: KeldaExportDropping
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1, signal: traces}
            exp_annotations:
              summary: node1 drops traces that should go to the collector.
              runbook: docs/run/alerts.md#keldaexportdropping

  - name: lag grows across a change of coordinator; small, steady, falling or paused lag does not count
    interval: 1m
    input_series:
      - {series: 'kelda_group_lag_seconds{job="kelda", instance="node1", group="slow"}', values: 0+30x10 stale}
      - {series: 'kelda_group_lag_seconds{job="kelda", instance="node2", group="slow"}', values: _x11 330+30x20}
      - {series: 'kelda_group_paused{job="kelda", instance="node1", group="slow", reason="operator"}', values: 0x30}
      - {series: 'kelda_group_lag_seconds{job="kelda", instance="node1", group="small"}', values: 0+1x30}
      - {series: 'kelda_group_lag_seconds{job="kelda", instance="node1", group="steady"}', values: 600x30}
      - {series: 'kelda_group_lag_seconds{job="kelda", instance="node1", group="falling"}', values: 3000-30x30}
      - {series: 'kelda_group_lag_seconds{job="kelda", instance="node1", group="paused"}', values: 0+60x30}
      - {series: 'kelda_group_paused{job="kelda", instance="node1", group="paused", reason="operator"}', values: 1x30}
    alert_rule_test:
      - {alertname: KeldaGroupLagGrowing, eval_time: 19m}
      - alertname: KeldaGroupLagGrowing
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, group: slow}
            exp_annotations:
              summary: Consumer group slow falls further behind.
              runbook: docs/run/alerts.md#keldagrouplaggrowing

  - name: a backlog nears the retention; a smaller one and a spike do not count
    interval: 1m
    input_series:
      - {series: 'kelda_group_retention_used_ratio{job="kelda", instance="node1", group="slow"}', values: 0.5x9 0.85x20}
      - {series: 'kelda_group_retention_used_ratio{job="kelda", instance="node1", group="steady"}', values: 0.75x30}
      - {series: 'kelda_group_retention_used_ratio{job="kelda", instance="node1", group="spike"}', values: 0x9 0.9 0x19}
    alert_rule_test:
      - {alertname: KeldaGroupNearRetention, eval_time: 10m}
      - alertname: KeldaGroupNearRetention
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, group: slow}
            exp_annotations:
              summary: The backlog of consumer group slow has used more than 80 % of its topic's retention.
              runbook: docs/run/alerts.md#keldagroupnearretention

  - name: one lost record alerts for an hour, also if its series first appears above 0 and ends soon
    interval: 1m
    input_series:
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="rises"}', values: 0x9 1x70}
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="appears"}', values: 0x9 stale}
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node2", group="appears"}', values: _x10 1 stale}
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="healthy"}', values: 0x80}
    alert_rule_test:
      - {alertname: KeldaGroupRecordsLost, eval_time: 9m}
      - alertname: KeldaGroupRecordsLost
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda, group: rises}
            exp_annotations:
              summary: Records were deleted before consumer group rises had processed them.
              runbook: docs/run/alerts.md#keldagrouprecordslost
          - exp_labels: {severity: critical, job: kelda, group: appears}
            exp_annotations:
              summary: Records were deleted before consumer group appears had processed them.
              runbook: docs/run/alerts.md#keldagrouprecordslost
      - alertname: KeldaGroupRecordsLost
        eval_time: 68m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda, group: rises}
            exp_annotations:
              summary: Records were deleted before consumer group rises had processed them.
              runbook: docs/run/alerts.md#keldagrouprecordslost
          - exp_labels: {severity: critical, job: kelda, group: appears}
            exp_annotations:
              summary: Records were deleted before consumer group appears had processed them.
              runbook: docs/run/alerts.md#keldagrouprecordslost
      - {alertname: KeldaGroupRecordsLost, eval_time: 71m}

  - name: a new loss counts after a restart or a return; an old one does not after a restart or missed scrapes
    interval: 1m
    input_series:
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="again"}', values: 5x139 3x20}
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="returns"}', values: 0x59 stale _x79 2x20}
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="restarted"}', values: 5x119 0x40}
      - {series: 'kelda_group_skipped_records_total{job="kelda", instance="node1", group="missed"}', values: 5x74 stale _x10 5x80}
    alert_rule_test:
      - {alertname: KeldaGroupRecordsLost, eval_time: 90m}
      - {alertname: KeldaGroupRecordsLost, eval_time: 139m}
      - alertname: KeldaGroupRecordsLost
        eval_time: 141m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda, group: again}
            exp_annotations:
              summary: Records were deleted before consumer group again had processed them.
              runbook: docs/run/alerts.md#keldagrouprecordslost
          - exp_labels: {severity: critical, job: kelda, group: returns}
            exp_annotations:
              summary: Records were deleted before consumer group returns had processed them.
              runbook: docs/run/alerts.md#keldagrouprecordslost

  - name: a blocked retention is reported after a minute, and a waiting record after a day
    interval: 1m
    input_series:
      - {series: 'kelda_retention_hold_seconds{job="kelda", instance="node1", topic="orders", group="stuck", reason="blocked"}', values: 0+60x9}
      - {series: 'kelda_retention_hold_seconds{job="kelda", instance="node1", topic="jobs", group="later", reason="waiting"}', values: 86160+60x9}
    alert_rule_test:
      - {alertname: KeldaRetentionBlocked, eval_time: 1m}
      - alertname: KeldaRetentionBlocked
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, topic: orders, group: stuck}
            exp_annotations:
              summary: Consumer group stuck blocks the retention of topic orders.
              runbook: docs/run/alerts.md#keldaretentionblocked
      - {alertname: KeldaRetentionExtended, eval_time: 4m}
      - alertname: KeldaRetentionExtended
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: info, job: kelda, topic: jobs, group: later}
            exp_annotations:
              summary: A waiting record of consumer group later keeps topic jobs beyond its retention.
              runbook: docs/run/alerts.md#keldaretentionextended

  - name: a dead letter waits across a change of coordinator; those that are retried soon do not count
    interval: 1m
    input_series:
      - {series: 'kelda_group_waiting_dead_letters{job="kelda", instance="node1", group="workers"}', values: 0x4 1x5 stale}
      - {series: 'kelda_group_waiting_dead_letters{job="kelda", instance="node2", group="workers"}', values: _x13 1x11 0x5}
      - {series: 'kelda_group_waiting_dead_letters{job="kelda", instance="node1", group="retried"}', values: 0x4 9x12 0x12}
    alert_rule_test:
      - {alertname: KeldaGroupDeadLettersWaiting, eval_time: 19m}
      - alertname: KeldaGroupDeadLettersWaiting
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, group: workers}
            exp_annotations:
              summary: Consumer group workers has dead letters that wait for an operator.
              runbook: docs/run/alerts.md#keldagroupdeadletterswaiting
      - {alertname: KeldaGroupDeadLettersWaiting, eval_time: 26m}

  - name: a pause by the breaker counts, one by an operator does not
    interval: 1m
    input_series:
      - {series: 'kelda_group_paused{job="kelda", instance="node1", group="workers", reason="breaker"}', values: 0x9 1x20}
      - {series: 'kelda_group_paused{job="kelda", instance="node1", group="resting", reason="operator"}', values: 1x30}
    alert_rule_test:
      - {alertname: KeldaGroupBreakerTripped, eval_time: 10m}
      - alertname: KeldaGroupBreakerTripped
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda, group: workers}
            exp_annotations:
              summary: Consumer group workers is paused because too many records died.
              runbook: docs/run/alerts.md#keldagroupbreakertripped

  - name: a stall alerts across a change of coordinator, and ends with its cause; a short one and the breaker do not count
    interval: 30s
    input_series:
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="fraud", reason="filter"}', values: _x20 1 1 stale}
      - {series: 'kelda_group_stalled{job="kelda", instance="node2", group="fraud", reason="filter"}', values: _x23 1x16 stale}
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="short", reason="unavailable"}', values: _x20 1 1 1 stale}
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="failing", reason="breaker"}', values: 1x60}
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="(other)", reason="filter"}', values: 0x60}
    alert_rule_test:
      - {alertname: KeldaGroupStalled, eval_time: 12m}
      - alertname: KeldaGroupStalled
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: critical, job: kelda, group: fraud, reason: filter}
            exp_annotations:
              summary: "Consumer group fraud is stalled: filter."
              runbook: docs/run/alerts.md#keldagroupstalled
      - {alertname: KeldaGroupStalled, eval_time: 22m}

  - name: workers that hang or crash only warn, and other stalls do not
    interval: 30s
    input_series:
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="slow", reason="member"}', values: 1x20}
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="poison", reason="crashes"}', values: 1x20}
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="short", reason="member"}', values: 1 1 1 stale}
      - {series: 'kelda_group_stalled{job="kelda", instance="node1", group="fraud", reason="filter"}', values: _x12 1x8}
    alert_rule_test:
      - {alertname: KeldaGroupStalled, eval_time: 5m}
      - {alertname: KeldaGroupWorkersStalled, eval_time: 3m}
      - alertname: KeldaGroupWorkersStalled
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, group: slow, reason: member}
            exp_annotations:
              summary: "The workers of consumer group slow make no progress: member."
              runbook: docs/run/alerts.md#keldagroupworkersstalled
          - exp_labels: {severity: warning, job: kelda, group: poison, reason: crashes}
            exp_annotations:
              summary: "The workers of consumer group poison make no progress: crashes."
              runbook: docs/run/alerts.md#keldagroupworkersstalled

  - name: one coordinator fills up
    interval: 1m
    input_series:
      - {series: 'kelda_coordinator_used_bytes{job="kelda", instance="node1", partition="3"}', values: 50x9 65x20}
      - {series: 'kelda_coordinator_used_bytes{job="kelda", instance="node1", partition="4"}', values: 55x30}
      - {series: 'kelda_coordinator_limit_bytes{job="kelda", instance="node1"}', values: 100x30}
    alert_rule_test:
      - {alertname: KeldaCoordinatorNearLimit, eval_time: 19m}
      - alertname: KeldaCoordinatorNearLimit
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, partition: "3"}
            exp_annotations:
              summary: Partition 3 of __groups is running out of room for consumer groups.
              runbook: docs/run/alerts.md#keldacoordinatornearlimit

  - name: a table outgrows its disk while a pass still fits
    interval: 1m
    input_series:
      - {series: 'kelda_storage_free_bytes{job="kelda", instance="node1"}', values: 700x30}
      - {series: 'kelda_storage_reusable_bytes{job="kelda", instance="node1"}', values: 0x30}
      - {series: 'kelda_storage_used_bytes{job="kelda", instance="node1"}', values: 400x30}
      - {series: 'kelda_storage_floor_bytes{job="kelda", instance="node1"}', values: 100x30}
      - {series: 'kelda_compaction_largest_replica_bytes{job="kelda", instance="node1"}', values: 290x9 310x20}
    alert_rule_test:
      - {alertname: KeldaDiskNearFloor, eval_time: 17m}
      - {alertname: KeldaCompactionNeedsSpace, eval_time: 14m}
      - alertname: KeldaCompactionNeedsSpace
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: "The disk of node1 may soon be too full to compact."
              runbook: docs/run/alerts.md#keldacompactionneedsspace

  - name: passes fail for an hour, and a queue holds one for less
    interval: 1m
    input_series:
      - {series: 'kelda_compaction_held_partitions{job="kelda", instance="node1", reason="failure"}', values: 1x70}
      - {series: 'kelda_compaction_held_partitions{job="kelda", instance="node1", reason="consumer_group"}', values: 1x30 0 1x40}
    alert_rule_test:
      - {alertname: KeldaCompactionHeld, eval_time: 59m}
      - alertname: KeldaCompactionHeld
        eval_time: 62m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1, reason: failure}
            exp_annotations:
              summary: "Compaction on node1 is held up: failure."
              runbook: docs/run/alerts.md#keldacompactionheld

  - name: one transaction stays open, and others commit in time
    interval: 1m
    input_series:
      - {series: 'kelda_transactions_oldest_age_seconds{job="kelda", instance="node1", state="open"}', values: 0+60x10}
      - {series: 'kelda_transactions_oldest_age_seconds{job="kelda", instance="node1", state="committing"}', values: 5x10}
    alert_rule_test:
      - {alertname: KeldaTransactionStuck, eval_time: 3m}
      - alertname: KeldaTransactionStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1, state: open}
            exp_annotations:
              summary: "A transaction on node1 is still open after minutes."
              runbook: docs/run/alerts.md#keldatransactionstuck

  - name: one schedule keeps failing, and another fails once
    interval: 1m
    input_series:
      - {series: 'kelda_schedule_failures_total{job="kelda", instance="node1"}', values: 0+1x20}
      - {series: 'kelda_schedule_failures_total{job="kelda", instance="node2"}', values: 0 1x19}
    alert_rule_test:
      - {alertname: KeldaScheduleFailing, eval_time: 9m}
      - alertname: KeldaScheduleFailing
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: "A schedule on node1 cannot add its jobs."
              runbook: docs/run/alerts.md#keldaschedulefailing

  - name: the key indexes fill up
    interval: 1m
    input_series:
      - {series: 'kelda_key_index_used_bytes{job="kelda", instance="node1"}', values: 79x9 81x20}
      - {series: 'kelda_key_index_limit_bytes{job="kelda", instance="node1"}', values: 100x30}
    alert_rule_test:
      - {alertname: KeldaKeyIndexNearLimit, eval_time: 14m}
      - alertname: KeldaKeyIndexNearLimit
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning, job: kelda, instance: node1}
            exp_annotations:
              summary: "The key indexes of node1 are nearly full."
              runbook: docs/run/alerts.md#keldakeyindexnearlimit

# The cases of the alerts about tiered storage; see alerts.yml.
rule_files: [../alerts.yml]

tests:
  - name: uploads stand still on a large disk
    interval: 1m
    input_series:
      - {series: 'kelda_tier_upload_lag_seconds{instance="node1"}', values: 0+60x20}
      - {series: 'kelda_tier_pending_bytes{instance="node1"}', values: 0+1x20}
      - {series: 'instance:kelda_storage_headroom:bytes{instance="node1"}', values: 1000-1x20}
    alert_rule_test:
      - {alertname: KeldaTierUploadsBehind, eval_time: 10m}
      - alertname: KeldaTierUploadsBehind
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: The uploads of node1 to the tier are behind.
              runbook: docs/run/alerts.md#keldatieruploadsbehind

  - name: a disk that would be full in 20 minutes alerts after 3
    interval: 1m
    input_series:
      - {series: 'kelda_tier_upload_lag_seconds{instance="node1"}', values: 0+60x20}
      - {series: 'kelda_tier_pending_bytes{instance="node1"}', values: 0+50x20}
      - {series: 'instance:kelda_storage_headroom:bytes{instance="node1"}', values: 1000-50x20}
    alert_rule_test:
      - {alertname: KeldaTierUploadsBehind, eval_time: 1m}
      - alertname: KeldaTierUploadsBehind
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: The uploads of node1 to the tier are behind.
              runbook: docs/run/alerts.md#keldatieruploadsbehind

  - name: the check of the tier keeps failing, unlike at a start
    interval: 1m
    input_series:
      - {series: 'kelda_tier_usable{instance="node1"}', values: 0 1x8 0x20}
    alert_rule_test:
      - {alertname: KeldaTierFailing, eval_time: 4m}
      - alertname: KeldaTierFailing
        eval_time: 14m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: node1 cannot use the tier.
              runbook: docs/run/alerts.md#keldatierfailing

  - name: requests keep failing, unlike a single one
    interval: 1m
    input_series:
      - {series: 'kelda_tier_request_failures_total{instance="node1", operation="put"}', values: 0 1x8 11+10x20}
      - {series: 'kelda_tier_request_duration_seconds_count{instance="node1", operation="put"}', values: 0+10x30}
    alert_rule_test:
      - {alertname: KeldaTierFailing, eval_time: 5m}
      - alertname: KeldaTierFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: node1 cannot use the tier.
              runbook: docs/run/alerts.md#keldatierfailing

  - name: a reader meets a damaged object
    interval: 1m
    input_series:
      - {series: 'kelda_tier_damaged_reads_total{instance="node1"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: KeldaTierDamaged, eval_time: 9m}
      - alertname: KeldaTierDamaged
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, instance: node1}
            exp_annotations:
              summary: node1 has met a missing or damaged object in the tier.
              runbook: docs/run/alerts.md#keldatierdamaged

  - name: a node finds the objects of another cluster
    interval: 1m
    input_series:
      - {series: 'kelda_tier_shared{instance="node1"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: KeldaTierShared, eval_time: 9m}
      - alertname: KeldaTierShared
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: node1 deletes no objects, since another cluster may need them.
              runbook: docs/run/alerts.md#keldatiershared

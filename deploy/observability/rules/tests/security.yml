# The cases of the alerts that only nodes with security have; see alerts.yml.
rule_files: [../alerts.yml]

tests:
  - name: a certificate nears its end
    interval: 1m
    input_series:
      - {series: 'kelda_tls_certificate_expires_soon{instance="node1", file="certificate"}', values: 0x9 1x20}
      - {series: 'kelda_tls_certificate_expires_soon{instance="node1", file="client_ca"}', values: 0x30}
    alert_rule_test:
      - {alertname: KeldaCertificateExpiring, eval_time: 14m}
      - alertname: KeldaCertificateExpiring
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1, file: certificate}
            exp_annotations:
              summary: The certificate of node1 expires soon.
              runbook: docs/run/alerts.md#keldacertificateexpiring

  - name: a certificate expires
    interval: 1m
    input_series:
      - {series: 'kelda_tls_certificate_expiry_timestamp_seconds{instance="node1", file="certificate"}', values: 600x30}
    alert_rule_test:
      - {alertname: KeldaCertificateExpired, eval_time: 9m}
      - alertname: KeldaCertificateExpired
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, instance: node1, file: certificate}
            exp_annotations:
              summary: The certificate of node1 has expired.
              runbook: docs/run/alerts.md#keldacertificateexpired

  - name: files stay broken, unlike a pair that is being copied
    interval: 1m
    input_series:
      - {series: 'kelda_secret_reload_failing{instance="node1", file="certificate"}', values: 0 1 0x7 1x20}
      - {series: 'kelda_cluster_key_file_broken{instance="node1"}', values: 0x9 1x20}
    alert_rule_test:
      - {alertname: KeldaSecretReloadFailing, eval_time: 1m}
      - alertname: KeldaSecretReloadFailing
        eval_time: 13m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1, file: certificate}
            exp_annotations:
              summary: node1 cannot load its new certificate.
              runbook: docs/run/alerts.md#keldasecretreloadfailing
          - exp_labels: {severity: warning, instance: node1, file: cluster_key}
            exp_annotations:
              summary: node1 cannot load its new cluster_key.
              runbook: docs/run/alerts.md#keldasecretreloadfailing

  - name: a node loses the catalog
    interval: 1m
    input_series:
      - {series: 'kelda_auth_grants_age_seconds{instance="node1"}', values: 1x9 30+60x4}
    alert_rule_test:
      - {alertname: KeldaGrantsStale, eval_time: 10m}
      - alertname: KeldaGrantsStale
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: node1 does not learn of revoked tokens and grants.
              runbook: docs/run/alerts.md#keldagrantsstale

  - name: a new gap in the audit log counts, an old one does not
    interval: 1m
    input_series:
      - {series: 'kelda_audit_dropped_events_total{instance="node1"}', values: 5x19 6x10}
    alert_rule_test:
      - {alertname: KeldaAuditGap, eval_time: 19m}
      - alertname: KeldaAuditGap
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: node1 has dropped audit events.
              runbook: docs/run/alerts.md#keldaauditgap

  - name: a new overflow of the audit log counts, an old one does not
    interval: 1m
    input_series:
      - {series: 'kelda_audit_overflow_events_total{instance="node1"}', values: 5x19 6x10}
    alert_rule_test:
      - {alertname: KeldaAuditOverflow, eval_time: 19m}
      - alertname: KeldaAuditOverflow
        eval_time: 21m
        exp_alerts:
          - exp_labels: {severity: warning, instance: node1}
            exp_annotations:
              summary: A caller of node1 has exceeded its share of the audit log.
              runbook: docs/run/alerts.md#keldaauditoverflow

# prometheus.yml for nodes with --secrets, as in docker-compose.secure.yml.
global: {scrape_interval: 15s, evaluation_interval: 15s}
rule_files: [rules/*.yml]

scrape_configs:
  - job_name: kelda
    scheme: https
    tls_config: {ca_file: /etc/kelda/ca.crt}
    # From `kelda auth token create prometheus --monitor`.
    authorization: {credentials_file: /etc/kelda/prometheus.token}
    static_configs:
      - {targets: ["node1:8080"], labels: {instance: node1}}
      - {targets: ["node2:8080"], labels: {instance: node2}}
      - {targets: ["node3:8080"], labels: {instance: node3}}

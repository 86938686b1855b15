# The Prometheus of docker-compose.yml; see docs/run/monitoring.md.
global:
  # The data source of Grafana has the same interval.
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - rules/*.yml

scrape_configs:
  # One job for each cluster. If its name starts with "kelda", a node that was never up alerts too.
  - job_name: kelda
    # `instance` is the --node-id, as in the label `peer` of other nodes.
    static_configs:
      - {targets: ["node1:8080"], labels: {instance: node1}}
      - {targets: ["node2:8080"], labels: {instance: node2}}
      - {targets: ["node3:8080"], labels: {instance: node3}}

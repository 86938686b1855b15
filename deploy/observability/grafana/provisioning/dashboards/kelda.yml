apiVersion: 1

providers:
  - name: Kelda
    folder: Kelda
    type: file
    options:
      path: /var/lib/grafana/dashboards

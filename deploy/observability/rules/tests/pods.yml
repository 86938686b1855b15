# Cases for `promtool test rules` with the labels and limits of pods, whose job is shared with other programs and clusters.
rule_files: [../recording.yml, ../alerts.yml]
group_eval_order: [kelda-recording, kelda-alerts]

tests:
  - name: a node is known by its label or by its earlier metrics, and a pod that inherits its address is not
    interval: 1m
    input_series:
      - {series: 'up{job="pods", instance="a", pod="kelda-0", app_kubernetes_io_name="kelda"}', values: 0x30}
      - {series: 'up{job="pods", instance="b", pod="queue-0"}', values: 1x4 0x25}
      - {series: 'kelda_build_info{job="pods", instance="b", pod="queue-0", version="1"}', values: 1x4 stale}
      - {series: 'up{job="pods", instance="b", pod="web"}', values: 0x30}
    promql_expr_test:
      - expr: count by (pod) (ALERTS{alertname="KeldaNodeDown", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{pod="kelda-0"}', value: 1}, {labels: '{pod="queue-0"}', value: 1}]

  - name: the memory of other programs does not count
    interval: 1m
    input_series:
      - {series: 'process_resident_memory_bytes{job="pods", instance="a"}', values: 1e8+2e6x70}
      - {series: 'kelda_build_info{job="pods", instance="a", version="1"}', values: 1x70}
      - {series: 'process_resident_memory_bytes{job="pods", instance="b", app_kubernetes_io_name="kelda"}', values: 1e8+2e6x70}
      - {series: 'process_resident_memory_bytes{job="pods", instance="web"}', values: 1e8+2e6x70}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="KeldaMemoryGrowth", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{instance="a"}', value: 1}, {labels: '{instance="b"}', value: 1}]

  - name: CPU is measured against the limit or the workers, and not against the machine
    interval: 1m
    input_series:
      - {series: 'process_cpu_seconds_total{job="pods", instance="limited", app_kubernetes_io_name="kelda"}', values: 0+27x30}
      - {series: 'kelda_cpu_cores{job="pods", instance="limited", app_kubernetes_io_name="kelda"}', values: 1x30}
      - {series: 'kelda_cpu_budget_cores{job="pods", instance="limited", app_kubernetes_io_name="kelda"}', values: 0.5x30}
      - {series: 'process_cpu_seconds_total{job="pods", instance="large", app_kubernetes_io_name="kelda"}', values: 0+180x30}
      - {series: 'kelda_cpu_cores{job="pods", instance="large", app_kubernetes_io_name="kelda"}', values: 16x30}
      - {series: 'kelda_cpu_budget_cores{job="pods", instance="large", app_kubernetes_io_name="kelda"}', values: 8x30}
      - {series: 'process_cpu_seconds_total{job="pods", instance="old", app_kubernetes_io_name="kelda"}', values: 0+180x30}
      - {series: 'kelda_cpu_cores{job="pods", instance="old", app_kubernetes_io_name="kelda"}', values: 16x30}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="KeldaHighCpu", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="limited"}', value: 1}, {labels: '{instance="old"}', value: 1}]

  - name: a healthy cluster does not hide another of the same job
    interval: 1m
    input_series:
      - {series: 'kelda_ready{job="pods", namespace="shop"}', values: 0x30}
      - {series: 'kelda_ready{job="pods", namespace="test"}', values: 1x30}
      - {series: 'kelda_leaderless_partitions{job="pods", namespace="shop"}', values: 9x30}
      - {series: 'kelda_leaderless_partitions{job="pods", namespace="test"}', values: 0x30}
      - {series: 'kelda_clock_skew_seconds{job="pods", namespace="shop", peer="kelda-1"}', values: 5x30}
      - {series: 'kelda_clock_skew_seconds{job="pods", namespace="test", peer="kelda-1"}', values: 0x30}
    promql_expr_test:
      - expr: count by (namespace) (ALERTS{alertname=~"KeldaNoLeader|KeldaClockSkew", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{namespace="shop"}', value: 2}]

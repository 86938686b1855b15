# Series that both alerts and dashboards use.
groups:
  - name: kelda-recording
    rules:
      # Every node counts the whole cluster. One that is cut off misses all leaders, so it counts only if no node is ready.
      - record: job:kelda_leaderless_partitions:max
        expr: |
          max by (job, namespace, app_kubernetes_io_name) (kelda_leaderless_partitions and kelda_ready == 1)
          or max by (job, namespace, app_kubernetes_io_name) (kelda_leaderless_partitions)

      # Only its leader counts a partition.
      - record: job:kelda_under_replicated_partitions:sum
        expr: sum by (job, namespace, app_kubernetes_io_name) (kelda_under_replicated_partitions)

      # Other programs have these two metrics too. A node is known by its job, the label of its pod, or its own metrics.
      - record: instance:kelda_up:bool
        expr: |
          up{job=~"kelda.*"} or up{app_kubernetes_io_name="kelda"}
          or (up and on (job, instance, pod) last_over_time(kelda_build_info[1d]))

      - record: instance:kelda_resident_memory:bytes
        expr: |
          process_resident_memory_bytes{job=~"kelda.*"} or process_resident_memory_bytes{app_kubernetes_io_name="kelda"}
          or (process_resident_memory_bytes and on (job, instance, pod) kelda_build_info)

      # Nodes of release 0.2 export no budget. Its manifests give a pod two workers.
      - record: instance:kelda_cpu:ratio_rate5m
        expr: |
          rate(process_cpu_seconds_total[5m])
          / (kelda_cpu_budget_cores or clamp_max(kelda_cpu_cores{app_kubernetes_io_name="kelda"}, 2) or kelda_cpu_cores)

      - record: instance:kelda_storage_fsync_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, rate(kelda_storage_fsync_duration_seconds_bucket[5m]))

      # Bytes until the node takes no records. Reusable space helps only while half of the floor is free on the disk itself.
      - record: instance:kelda_storage_headroom:bytes
        expr: |
          clamp_min(kelda_storage_free_bytes + kelda_storage_reusable_bytes - kelda_storage_floor_bytes, 0)
          * (kelda_storage_free_bytes >= bool kelda_storage_floor_bytes / 2)

# Series that both alerts and dashboards use.
groups:
  - name: kelda-recording
    rules:
      # Every node counts the whole cluster. One that is cut off misses all leaders, so it counts only if no node is ready.
      - record: job:kelda_leaderless_partitions:max
        expr: |
          max by (job) (kelda_leaderless_partitions and kelda_ready == 1)
          or max by (job) (kelda_leaderless_partitions)

      # Only its leader counts a partition.
      - record: job:kelda_under_replicated_partitions:sum
        expr: sum by (job) (kelda_under_replicated_partitions)

      - record: instance:kelda_cpu:ratio_rate5m
        expr: rate(process_cpu_seconds_total[5m]) / kelda_cpu_cores

      - record: instance:kelda_storage_fsync_duration_seconds:p99_5m
        expr: histogram_quantile(0.99, rate(kelda_storage_fsync_duration_seconds_bucket[5m]))

      # Bytes until the node takes no records. Reusable space helps only while half of the floor is free on the disk itself.
      - record: instance:kelda_storage_headroom:bytes
        expr: |
          clamp_min(kelda_storage_free_bytes + kelda_storage_reusable_bytes - kelda_storage_floor_bytes, 0)
          * (kelda_storage_free_bytes >= bool kelda_storage_floor_bytes / 2)

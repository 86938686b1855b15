# The steps of the scenario apply this file, so it never changes.
prefix: shop.
topics:
  shop.jobs:
    partitions: 2
    replication-factor: 1
    retention: 30d
    retention-bytes: 1GiB
    record-bytes-max: 64KiB
    batch-bytes-max: 1MiB
    idempotency-window: 1h
    keep-until-settled: true
  shop.stock: {compact: true, key-index: true, tombstone-retention: 2d, compact-after: 1m, compact-within: 1d}
  shop.history: {tiered: true, local-retention: 2h, local-retention-bytes: 1GiB}
groups:
  shop.audit: {topic-prefix: shop., from: latest, skip-damaged: true, initial: {filter: offset > 0}}
  shop.workers:
    topics: [shop.jobs]
    mode: queue-by-key
    filter: none
    lease: 1m
    attempts-max: 10
    retry-delay: 2s
    retry-delay-max: 1m
    window-records: 100
    breaker-percent: 50
    ranks: {shop.jobs: 1}
    weights: {shop.jobs: 2}
    key-interval: 1s
schedules:
  shop.jobs:
    nightly: {cron: "30 2 * * *", time-zone: Europe/Berlin, missed-ticks: skip, grace: 5m, value: sales, paused: true}
    hourly: {every: 1h, value-base64: /w==, key: k, headers: {name: value}, ttl: 1h, paused: true}
grants:
  shop-api: {produce: [shop.jobs], consume: ["shop.*"], group: [shop.workers]}
quotas:
  topic/shop.jobs: {bytes-in: 10MiB}

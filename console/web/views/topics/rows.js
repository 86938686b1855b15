// The rows of server/machine/src/topic_config/table.rs. A test there compares the two, and prints these.

/** @type {[path: string, flag: string, kind: string, amount: bigint, feature: string, label: string, hint: string][]} */
// biome-ignore format: the test compares the text
export const ROWS = [
  ["retention_ms", "retention", "AgeLimit", 604800000n, "General", "Retention", ""],
  ["retention_bytes", "retention-bytes", "SizeLimit", -1n, "General", "Size per partition", ""],
  ["record_bytes_max", "record-bytes-max", "Size", 1048576n, "General", "Largest record", ""],
  ["batch_bytes_max", "batch-bytes-max", "Size", 1114112n, "General", "Largest batch", ""],
  ["keep_until_settled", "keep-until-settled", "Switch", 0n, "General", "Keep until settled", "Keep each record until all consumer groups have passed it, and no longer."],
  ["idempotency_window_ms", "idempotency-window", "Window", 120000n, "General", "Idempotency window", ""],
  ["compact", "compact", "Switch", 0n, "Compaction", "Compact", "Delete the older records of each key."],
  ["key_index", "key-index", "Switch", 0n, "KeyIndex", "Key index", "Read and write by key. Fixes the number of partitions."],
  ["tombstone_retention_ms", "tombstone-retention", "Age", 86400000n, "Compaction", "Keep tombstones", ""],
  ["compact_after_ms", "compact-after", "Age", 0n, "Compaction", "Compact after", ""],
  ["compact_within_ms", "compact-within", "Period", 604800000n, "Compaction", "Compact within", ""],
  ["tiered", "tiered", "Switch", 0n, "Tiering", "Tiered", "Move older records to the nodes' bucket. The topic can never become a table."],
  ["local_retention_ms", "local-retention", "AgeLimit", 3600000n, "Tiering", "Local retention", ""],
  ["local_retention_bytes", "local-retention-bytes", "SizeLimit", -1n, "Tiering", "Local size limit", ""],
];

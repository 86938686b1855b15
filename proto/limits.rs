//! Numbers that clients and brokers agree on. The broker advertises them in `ProduceWelcome` and `GetStatus`.

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Largest encoded record.
pub const RECORD_BYTES_MAX: usize = MIB;
/// Largest `RecordBatch.records` that a topic may allow.
pub const BATCH_BYTES_MAX: usize = 8 * MIB;
/// Largest `RecordBatch.records` of a topic that does not say: 1 MiB of payload and its framing.
pub const BATCH_BYTES_DEFAULT: usize = MIB + 64 * KIB;
/// Largest request.
pub const REQUEST_BYTES_MAX: usize = 16 * MIB;
/// Most records in a batch.
pub const BATCH_RECORDS_MAX: usize = 65_536;
/// Most headers of a record.
pub const RECORD_HEADERS_MAX: usize = 64;
/// Longest header key.
pub const HEADER_KEY_BYTES_MAX: usize = 255;
/// Largest decompressed batch.
pub const DECOMPRESSED_BYTES_MAX: usize = 16 * MIB;
/// Largest window of a Zstandard frame: what decoders take that are not told otherwise.
pub const ZSTD_WINDOW_BYTES_MAX: usize = 128 * MIB;
/// Most partitions of a topic.
pub const PARTITIONS_MAX: usize = 10_000;
/// Longest topic name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Longest producer session id.
pub const SESSION_ID_BYTES_MAX: usize = 64;
/// Appends of a session that are recognised when they are repeated; a session's window is never larger.
pub const SESSION_RECENT_MAX: usize = 32;
/// Sessions that a partition remembers.
pub const PARTITION_SESSIONS_MAX: usize = 10_000;
/// Longest idempotency key.
pub const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;
/// An idempotency key is remembered for at least this time, unless its topic sets a longer one.
pub const IDEMPOTENCY_WINDOW_MS: i64 = 120_000;
/// Longest idempotency window of a topic: 7 days.
pub const IDEMPOTENCY_WINDOW_MS_MAX: i64 = 7 * 24 * 60 * 60 * 1000;
/// Idempotency keys that a partition remembers.
pub const PARTITION_IDEMPOTENCY_KEYS_MAX: u32 = 300_000;
/// Window of a produce stream without a session.
pub const STREAM_WINDOW: usize = 256;
/// Longest name of a consumer group.
pub const GROUP_NAME_BYTES_MAX: usize = 200;
/// Most topic names of a consumer group, and most prefixes.
pub const GROUP_TOPIC_NAMES_MAX: usize = 100;
/// Most members of a consumer group.
pub const GROUP_MEMBERS_MAX: usize = 1000;
/// Most partitions of a consumer group.
pub const GROUP_PARTITIONS_MAX: usize = PARTITIONS_MAX;
/// Largest request about a consumer group.
pub const GROUP_REQUEST_BYTES_MAX: usize = MIB;
/// Most offsets, settlements and ranges in such a request.
pub const GROUP_REQUEST_ITEMS_MAX: usize = 20_000;
/// Most batches of a `RestoreRecordsRequest`.
pub const RESTORE_BATCHES_MAX: usize = 4096;
/// Most records in the sparse batches of a `RestoreRecordsRequest`.
pub const RESTORE_SPARSE_RECORDS_MAX: usize = 8 * BATCH_RECORDS_MAX;
/// Most tokens, and most grants, in a request or a page.
pub const ACCESS_PAGE_ITEMS_MAX: usize = 1000;
/// Most versions of a topic's schema.
pub const SCHEMA_VERSIONS_MAX: usize = 1000;
/// Most keys of a `BatchGetKeysRequest`.
pub const BATCH_GET_KEYS_MAX: usize = 1000;
/// Most values of a `DecodeValuesRequest`.
pub const DECODE_VALUES_MAX: usize = 10_000;
/// Most invalid records that a `ProduceAck` lists.
pub const INVALID_RECORDS_MAX: usize = 1000;
/// Most appends, conditions, commits and acks of a transaction, together.
pub const TRANSACTION_ITEMS_MAX: usize = 1024;
/// Most partitions that a transaction writes to or checks.
pub const TRANSACTION_PARTITIONS_MAX: usize = 256;
/// Most consumer groups of a transaction.
pub const TRANSACTION_GROUPS_MAX: usize = 16;
/// Longest delay of a record in a queue: 366 days.
pub const DELAY_MS_MAX: i64 = 366 * 24 * 3600 * 1000;

const _: () = assert!(RECORD_BYTES_MAX <= BATCH_BYTES_DEFAULT);
const _: () = assert!(BATCH_BYTES_DEFAULT <= BATCH_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX <= REQUEST_BYTES_MAX);
const _: () = assert!(BATCH_BYTES_MAX <= DECOMPRESSED_BYTES_MAX);

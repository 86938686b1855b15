//! The table of a topic's settings. The broker, the command line, `apply`, the console and Kafka's port follow it.

use kelda_proto::{
    limits::{BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, IDEMPOTENCY_WINDOW_MS, RECORD_BYTES_MAX},
    v1::TopicConfig,
};

use super::setting::{Feature::*, Kind::*, Number, Setting, UNLIMITED};
use crate::protocol::{FIRST, SECOND, THIRD};

/// How long records are kept unless the topic says otherwise: 7 days.
pub const RETENTION_MS_DEFAULT: i64 = 7 * 24 * HOUR_MS;
/// How long a record waits for a pass at most unless the topic says otherwise: 7 days.
pub const COMPACT_WITHIN_MS_DEFAULT: i64 = 7 * 24 * HOUR_MS;
const HOUR_MS: i64 = 60 * 60 * 1000;

/// A row has a field of `TopicConfig`, its type in `Effective`, and the fields of its `Setting`.
macro_rules! settings {
    ($($(#[$doc:meta])* $field:ident: $type:ty {
        kind: $kind:expr, default: $default:expr, since: $since:expr, feature: $feature:expr,
        key: $key:expr, title: $title:expr, label: $label:expr, help: $help:expr, description: $description:expr,
        $(hint: $hint:expr,)? $(kafka: $kafka:expr,)?
    })+) => {
        /// All settings, in the order of the fields of [`TopicConfig`].
        pub static SETTINGS: &[Setting] = &[$(Setting {
            path: stringify!($field), kind: $kind, default: $default, since: $since, feature: $feature,
            key: $key, title: $title, label: $label, help: $help, description: $description,
            hint: [$($hint,)? None][0], kafka: [$($kafka,)? None][0],
            get: |config| config.$field.map(Number::to_number),
            set: |config, value| config.$field = value.map(Number::from_number),
        }),+];

        /// Configuration in force: every field has a value that can be used as it is.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct Effective {
            $($(#[$doc])* pub $field: $type),+
        }

        impl Effective {
            pub(super) fn nearest(config: &TopicConfig) -> Self {
                Self { $($field: Number::from_number($kind.nearest(config.$field.map_or($default, Number::to_number)))),+ }
            }
        }

        /// Later settings are absent at their defaults: a client may send this back to a cluster that does not know them yet.
        impl From<Effective> for TopicConfig {
            fn from(effective: Effective) -> Self {
                let shown = |value: i64, default, since| (since == FIRST || value != default).then_some(value);
                Self { $($field: shown(effective.$field.to_number(), $default, $since).map(Number::from_number)),+ }
            }
        }
    };
}

settings! {
    /// Records older than this may be deleted; `None`: never.
    retention_ms: Option<i64> {
        kind: AgeLimit, default: RETENTION_MS_DEFAULT, since: FIRST, feature: General,
        key: "retention", title: "retention", label: "Retention",
        help: "Age at which records may be deleted, such as 12h, 7d or forever; new topics have 7d, or forever with --compact or \
            --key-index",
        description: "Age at which records may be deleted, or forever. Default: 7d, or forever with compact or key-index; a longer \
            retention stays.",
        kafka: Some(("retention.ms", "log.retention.ms", UNLIMITED)),
    }
    /// The oldest records of a partition may be deleted while it has more bytes; `None`: no limit.
    retention_bytes: Option<u64> {
        kind: SizeLimit, default: UNLIMITED, since: FIRST, feature: General,
        key: "retention-bytes", title: "retention bytes", label: "Size per partition",
        help: "Size of a partition above which its oldest records may be deleted, such as 1GiB; new topics have unlimited",
        description: "Size of a partition above which its oldest records may be deleted. Default: unlimited.",
        kafka: Some(("retention.bytes", "log.retention.bytes", i64::MIN)),
    }
    /// Largest record, encoded.
    record_bytes_max: usize {
        kind: Size(RECORD_BYTES_MAX), default: RECORD_BYTES_MAX as i64, since: FIRST, feature: General,
        key: "record-bytes-max", title: "largest record", label: "Largest record",
        help: "Largest record that the topic takes, at most 1MiB; new topics have 1MiB",
        description: "Largest record. Default: 1MiB.",
    }
    /// Largest batch.
    batch_bytes_max: usize {
        kind: Size(BATCH_BYTES_MAX), default: BATCH_BYTES_DEFAULT as i64, since: FIRST, feature: General,
        key: "batch-bytes-max", title: "largest batch", label: "Largest batch",
        help: "Largest batch that the topic takes, packed or not, at most 8MiB; new topics have 1MiB plus 64KiB for framing",
        description: "Largest batch. Default: 1088KiB.",
        kafka: Some(("max.message.bytes", "message.max.bytes", 1)),
    }
    /// Whether consumer groups decide when records go. Then `retention_ms` does not apply, and `retention_bytes` refuses produces.
    keep_until_settled: bool {
        kind: Switch, default: 0, since: SECOND, feature: General,
        key: "keep-until-settled", title: "keep until settled", label: "Keep until settled",
        help: "Keep each record until all consumer groups have passed it, and no longer; --retention then does not apply, and a \
            partition refuses records at --retention-bytes",
        description: "Keep each record until all consumer groups have passed it, and no longer. Default for a new topic: false.",
        hint: Some("Keep each record until all consumer groups have passed it, and no longer."),
    }
    /// How long a repeat with an idempotency key is recognised.
    idempotency_window_ms: i64 {
        kind: Window, default: IDEMPOTENCY_WINDOW_MS, since: THIRD, feature: General,
        key: "idempotency-window", title: "idempotency window", label: "Idempotency window",
        help: "How long a repeat with an idempotency key is recognised, from 2m to 7d; new topics have 2m. A caller can send each \
            partition 192,000 keys in this time",
        description: "How long a repeat with an idempotency key is recognised, from 2m to 7d. Default: 2m.",
    }
    /// Whether replaced records are deleted.
    compact: bool {
        kind: Switch, default: 0, since: THIRD, feature: Compaction,
        key: "compact", title: "compact", label: "Compact",
        help: "Delete the records that a later one with the same key replaces; new records need a key. --compact=false turns it off",
        description: "Delete the records that a later one with the same key replaces. Default: false.",
        hint: Some("Delete the older records of each key."),
    }
    /// Whether the topic is read and written by key.
    key_index: bool {
        kind: Switch, default: 0, since: THIRD, feature: KeyIndex,
        key: "key-index", title: "key index", label: "Key index",
        help: "Serve `kelda kv`; new records need a key, and the number of partitions is fixed. --key-index=false turns it off",
        description: "Serve reads and writes by key. The number of partitions is then fixed. Default: false.",
        hint: Some("Read and write by key. Fixes the number of partitions."),
    }
    /// How long a tombstone stays after the first pass over it.
    tombstone_retention_ms: i64 {
        kind: Age, default: 24 * HOUR_MS, since: THIRD, feature: Compaction,
        key: "tombstone-retention", title: "tombstone retention", label: "Keep tombstones",
        help: "With --compact: how long a tombstone stays for readers that are behind; new topics have 1d",
        description: "With compact: how long a tombstone stays. Default: 1d, but a longer time stays.",
        kafka: Some(("delete.retention.ms", "log.cleaner.delete.retention.ms", 0)),
    }
    /// A pass leaves younger records out.
    compact_after_ms: i64 {
        kind: Age, default: 0, since: THIRD, feature: Compaction,
        key: "compact-after", title: "compact after", label: "Compact after",
        help: "With --compact: keep all records that are younger than this; new topics have 0s",
        description: "With compact: keep all records that are younger than this. Default: 0s, but a longer time stays.",
        kafka: Some(("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", 0)),
    }
    /// A record of this age makes a pass due.
    compact_within_ms: i64 {
        kind: Period, default: COMPACT_WITHIN_MS_DEFAULT, since: THIRD, feature: Compaction,
        key: "compact-within", title: "compact within", label: "Compact within",
        help: "With --compact: start a pass at the latest when a record has this age; new topics have 7d",
        description: "With compact: start a pass at the latest when a record has this age. Default: 7d.",
        kafka: Some(("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", 1)),
    }
    /// Whether records are uploaded. The store may have some although this is off.
    tiered: bool {
        kind: Switch, default: 0, since: THIRD, feature: Tiering,
        key: "tiered", title: "tiered", label: "Tiered",
        help: "Upload records to the nodes' --tier, and keep only the newest on their disks; --retention still deletes records, in \
            both tiers. --tiered=false stops the uploads",
        description: "Upload records to the nodes' --tier. Retention counts both tiers. Default for a new topic: false.",
        hint: Some("Move older records to the nodes' bucket. The topic can never become a table."),
    }
    /// Uploaded records older than this leave the disks; `None`: no limit.
    local_retention_ms: Option<i64> {
        kind: AgeLimit, default: HOUR_MS, since: THIRD, feature: Tiering,
        key: "local-retention", title: "local retention", label: "Local retention",
        help: "With --tiered: age at which uploaded records leave the disks, or forever; new topics have 1h",
        description: "With tiered: age at which uploaded records leave the disks, or forever. Default: 1h.",
        kafka: Some(("local.retention.ms", "log.local.retention.ms", -2)),
    }
    /// The oldest uploaded records leave the disks while a replica has more bytes; `None`: no limit.
    local_retention_bytes: Option<u64> {
        kind: SizeLimit, default: UNLIMITED, since: THIRD, feature: Tiering,
        key: "local-retention-bytes", title: "local bytes limit", label: "Local size limit",
        help: "With --tiered: size of a replica above which its oldest uploaded records leave the disk; new topics have unlimited",
        description: "With tiered: size of a replica above which its oldest uploaded records leave the disk. Default: unlimited.",
        kafka: Some(("local.retention.bytes", "log.local.retention.bytes", -2)),
    }
}

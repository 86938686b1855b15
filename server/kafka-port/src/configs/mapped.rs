//! Kafka's settings that stand for settings of Kelda.
//!
//! In Kafka, retention applies only if `cleanup.policy` has `delete`. In Kelda it always applies. So a compacted topic has
//! `delete` in its policy exactly if it has a limit of retention.

use kelda_machine::topic_config::{
    COMPACT_WITHIN_MS_DEFAULT, Effective, LOCAL_RETENTION_MS_DEFAULT, RETENTION_MS_DEFAULT,
    TOMBSTONE_RETENTION_MS_DEFAULT,
};
use kelda_proto::{
    limits::{BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX},
    v1::TopicConfig,
};

pub(super) const POLICY: &str = "cleanup.policy";
pub(super) const TIERED: &str = "remote.storage.enable";
pub(super) const UNLIMITED: i64 = -1;
/// A local retention that is as long as the retention, and so no limit of its own.
const AS_RETENTION: i64 = -2;
/// A limit that is never reached. It marks `compact,delete` without limits, so that a later limit takes effect.
const ENDLESS_MS: i64 = i64::MAX;

/// A setting with a number.
pub(super) struct Number {
    pub(super) name: &'static str,
    /// The name of its default among the settings of a broker.
    pub(super) broker_name: &'static str,
    /// Its name in `TopicConfig`.
    pub(super) field: &'static str,
    pub(super) min: i64,
    pub(super) max: i64,
    pub(super) default: i64,
    pub(super) get: fn(&TopicConfig) -> Option<i64>,
    pub(super) set: fn(&mut TopicConfig, Option<i64>),
}

pub(super) const NUMBERS: &[Number] = &[
    Number {
        name: "retention.ms",
        broker_name: "log.retention.ms",
        field: "retention_ms",
        min: UNLIMITED,
        max: i64::MAX,
        default: RETENTION_MS_DEFAULT,
        get: |it| it.retention_ms,
        set: |it, value| it.retention_ms = value.map(limit),
    },
    Number {
        name: "retention.bytes",
        broker_name: "log.retention.bytes",
        field: "retention_bytes",
        min: i64::MIN,
        max: i64::MAX,
        default: UNLIMITED,
        get: |it| it.retention_bytes,
        set: |it, value| it.retention_bytes = value.map(limit),
    },
    Number {
        name: "max.message.bytes",
        broker_name: "message.max.bytes",
        field: "batch_bytes_max",
        min: 1,
        max: BATCH_BYTES_MAX as i64,
        default: BATCH_BYTES_DEFAULT as i64,
        get: |it| it.batch_bytes_max.map(i64::from),
        set: |it, value| it.batch_bytes_max = value.and_then(|it| it.try_into().ok()),
    },
    Number {
        name: "delete.retention.ms",
        broker_name: "log.cleaner.delete.retention.ms",
        field: "tombstone_retention_ms",
        min: 0,
        max: i64::MAX,
        default: TOMBSTONE_RETENTION_MS_DEFAULT,
        get: |it| it.tombstone_retention_ms,
        set: |it, value| it.tombstone_retention_ms = value,
    },
    Number {
        name: "min.compaction.lag.ms",
        broker_name: "log.cleaner.min.compaction.lag.ms",
        field: "compact_after_ms",
        min: 0,
        max: i64::MAX,
        default: 0,
        get: |it| it.compact_after_ms,
        set: |it, value| it.compact_after_ms = value,
    },
    Number {
        name: "max.compaction.lag.ms",
        broker_name: "log.cleaner.max.compaction.lag.ms",
        field: "compact_within_ms",
        min: 1,
        max: i64::MAX,
        default: COMPACT_WITHIN_MS_DEFAULT,
        get: |it| it.compact_within_ms,
        set: |it, value| it.compact_within_ms = value,
    },
    Number {
        name: "local.retention.ms",
        broker_name: "log.local.retention.ms",
        field: "local_retention_ms",
        min: AS_RETENTION,
        max: i64::MAX,
        default: LOCAL_RETENTION_MS_DEFAULT,
        get: |it| it.local_retention_ms.map(shown_local),
        set: |it, value| it.local_retention_ms = value.map(limit),
    },
    Number {
        name: "local.retention.bytes",
        broker_name: "log.local.retention.bytes",
        field: "local_retention_bytes",
        min: AS_RETENTION,
        max: i64::MAX,
        default: AS_RETENTION,
        get: |it| it.local_retention_bytes.map(shown_local),
        set: |it, value| it.local_retention_bytes = value.map(limit),
    },
];

/// Kafka takes 0, and any negative number for no limit.
fn limit(value: i64) -> i64 {
    if value < 0 { UNLIMITED } else { value.max(1) }
}

/// Kafka refuses -1 beside a limited retention, so a tool could not copy that value.
fn shown_local(value: i64) -> i64 {
    if value < 0 { AS_RETENTION } else { value }
}

/// Whether the policy is `compact` without `delete`.
pub(crate) fn only_compacts(config: &TopicConfig) -> bool {
    let config = Effective::of(config);
    config.compact && config.retention_ms.is_none() && config.retention_bytes.is_none()
}

/// The settings of a topic with Kafka's meaning: an absent retention is 7 days, and it applies only with `deletes`.
pub(super) struct Settings {
    pub(super) config: TopicConfig,
    pub(super) deletes: bool,
}

impl Settings {
    pub(super) fn of(stored: &TopicConfig) -> Self {
        let (mut config, deletes) = (*stored, !only_compacts(stored));
        let is_unlimited = match config.retention_ms {
            Some(ENDLESS_MS) => config.compact(),
            Some(_) => false,
            None => config.key_index() || (config.compact() && deletes),
        };
        if is_unlimited {
            config.retention_ms = Some(UNLIMITED);
        }
        Self { config, deletes }
    }

    pub(super) fn stored(&self) -> TopicConfig {
        let mut config = self.config;
        if !self.deletes {
            // The limits cannot be kept for a later policy. The default in their place might delete more than they would.
            config.retention_ms = config.retention_ms.and(Some(UNLIMITED));
            config.retention_bytes = config.retention_bytes.and(Some(UNLIMITED));
        } else if config.compact() {
            if !config.key_index() {
                config.retention_ms.get_or_insert(RETENTION_MS_DEFAULT);
            }
            if only_compacts(&config) {
                config.retention_ms = Some(ENDLESS_MS);
            }
        }
        config
    }

    pub(super) fn policy(&self) -> &'static str {
        match (self.config.compact(), self.deletes) {
            (false, _) => "delete",
            (true, false) => "compact",
            (true, true) => "compact,delete",
        }
    }
}

/// The update mask for a change. It names no further fields, since older nodes may not know them.
pub(super) fn changed_fields(old: &TopicConfig, new: &TopicConfig) -> Vec<String> {
    let policy = (old.compact != new.compact).then_some("compact");
    // A change of the policy chooses a retention of its own, unless the mask names one.
    let changed = NUMBERS.iter().filter(|it| {
        (it.get)(old) != (it.get)(new) || (policy.is_some() && it.field == "retention_ms")
    });
    changed
        .map(|it| it.field)
        .chain(policy)
        .chain((old.tiered != new.tiered).then_some("tiered"))
        .map(str::to_owned)
        .collect()
}

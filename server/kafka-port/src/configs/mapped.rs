//! Kafka's settings that stand for settings of Kelda.
//!
//! In Kafka, retention applies only if `cleanup.policy` has `delete`. In Kelda it always applies. So a compacted topic has
//! `delete` in its policy exactly if it has a limit of retention.

use kelda_machine::topic_config::{Effective, RETENTION_MS_DEFAULT, SETTINGS, Setting, UNLIMITED};
use kelda_proto::v1::TopicConfig;

pub(super) const POLICY: &str = "cleanup.policy";
pub(super) const TIERED: &str = "remote.storage.enable";
/// A local retention that is as long as the retention, and so no limit of its own.
const AS_RETENTION: i64 = -2;
/// A limit that is never reached. It marks `compact,delete` without limits, so that a later limit takes effect.
const ENDLESS_MS: i64 = i64::MAX;

/// A setting with a number.
pub(super) struct Number {
    pub(super) name: &'static str,
    /// The name of its default among the settings of a broker.
    pub(super) broker_name: &'static str,
    pub(super) min: i64,
    pub(super) setting: &'static Setting,
}

pub(super) fn numbers() -> impl Iterator<Item = Number> {
    SETTINGS.iter().filter_map(|setting| {
        let (name, broker_name, min) = setting.kafka?;
        Some(Number {
            name,
            broker_name,
            min,
            setting,
        })
    })
}

impl Number {
    /// Kafka refuses a local retention of -1 beside a limited retention, so a tool could not copy that value.
    pub(super) fn shown(&self, value: Option<i64>) -> i64 {
        match value.unwrap_or(self.setting.default) {
            ..0 if self.min == AS_RETENTION => AS_RETENTION,
            value => value,
        }
    }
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
    let changed = numbers().map(|it| it.setting).filter(|it| {
        (it.get)(old) != (it.get)(new) || (policy.is_some() && it.path == "retention_ms")
    });
    changed
        .map(|it| it.path)
        .chain(policy)
        .chain((old.tiered != new.tiered).then_some("tiered"))
        .map(str::to_owned)
        .collect()
}

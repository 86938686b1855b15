//! Names and configuration of topics: what is valid, what is in force, and how an update changes it.

mod setting;
mod table;

use kelda_proto::{limits::TOPIC_NAME_BYTES_MAX, v1::TopicConfig};
pub use setting::{Feature, Kind, Setting, UNLIMITED};
pub use table::{COMPACT_WITHIN_MS_DEFAULT, Effective, RETENTION_MS_DEFAULT, SETTINGS};

use crate::protocol::FIRST;

/// An error lists at most so many unknown paths of an update mask: a request can hold millions.
const UNKNOWN_PATHS_MAX: usize = 100;

impl Effective {
    /// Fills in the defaults. A value that [`validate`] refuses, which another version may have taken, counts as
    /// the nearest valid one.
    pub fn of(config: &TopicConfig) -> Self {
        let mut effective = Self::nearest(config);
        if is_table(config) && config.retention_ms.is_none() {
            effective.retention_ms = None;
        }
        effective
    }

    /// Whether each new record needs a key.
    pub fn requires_keys(&self) -> bool {
        self.compact || self.key_index
    }

    /// Tables have passes, and so does a topic whose size is limited, to free its refused writes.
    pub fn has_passes(&self) -> bool {
        self.requires_keys() || self.retention_bytes.is_some() && !self.keep_until_settled
    }
}

/// A field of a request that is not valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Path of the field in the request, such as `config.retention_ms`.
    pub field: String,
    /// What it must be.
    pub message: String,
}

/// Checks the name of a topic.
///
/// # Errors
/// Says what a name must be.
pub fn validate_name(name: &str) -> Result<(), &'static str> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.is_empty() || name.len() > TOPIC_NAME_BYTES_MAX {
        Err("a topic name must have 1 to 249 characters")
    } else if !name.bytes().all(allowed) {
        Err("a topic name may only contain letters a-z and A-Z, digits, '.', '_' and '-'")
    } else if name == "." || name == ".." {
        Err("a topic cannot be named \".\" or \"..\"")
    } else {
        Ok(())
    }
}

/// Returns everything that is wrong with the configuration of a request; nothing if it is valid.
pub fn validate(config: &TopicConfig) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut check = |field, valid: bool, expected: &str| {
        if !valid {
            violations.push(Violation {
                field: format!("config.{field}"),
                message: format!("must be {expected}"),
            });
        }
    };
    // Released nodes name the limits first.
    let settings = |is_limit| {
        SETTINGS
            .iter()
            .filter(move |it| it.kind.is_limit() == is_limit)
    };
    for it in settings(true).chain(settings(false)) {
        if let Some(value) = (it.get)(config) {
            check(it.path, it.kind.nearest(value) == value, &it.kind.rule());
        }
    }
    check(
        "keep_until_settled",
        !(config.keep_until_settled() && is_table(config)),
        "off with compact or key_index, since it deletes the newest record of a key too",
    );
    check(
        "tiered",
        !(config.tiered() && is_table(config)),
        "off with compact or key_index, since those need all records on the disks",
    );
    violations
}

/// Checks a valid configuration against the past of its topic, which has the configuration `current` now.
///
/// # Errors
/// Names the setting that would give the topic both uploaded and compacted records.
pub fn check_tiering(
    was_tiered: bool,
    current: &TopicConfig,
    new: &TopicConfig,
) -> Result<(), Violation> {
    let (field, message) = if was_tiered && is_table(new) {
        let field = if new.compact() {
            "compact"
        } else {
            "key_index"
        };
        (
            field,
            "must stay off on a topic that has been tiered: copy the records to a new topic",
        )
    } else if new.tiered() && current.compact() {
        (
            "tiered",
            "must stay off on a topic that has had compaction: copy the records to a new topic",
        )
    } else {
        return Ok(());
    };
    Err(Violation {
        field: format!("config.{field}"),
        message: message.to_owned(),
    })
}

/// The protocol version that an update mask needs. An older replica would reject an update that the others apply.
pub fn protocol_of(mask: &[String]) -> u32 {
    let named = SETTINGS.iter().filter(|it| names(mask, it.path));
    named.map(|it| it.since).max().unwrap_or(FIRST)
}

fn names(mask: &[String], path: &str) -> bool {
    mask.iter().any(|it| it == path)
}

fn is_table(config: &TopicConfig) -> bool {
    config.compact() || config.key_index()
}

/// Returns `current` with the fields that `mask` names taken from `update`: one that is absent there goes back to
/// its default. An empty mask names the fields that are present in `update`.
///
/// # Errors
/// Lists mask paths that name no field, the first `UNKNOWN_PATHS_MAX` of them, and everything that would not be valid in the result.
pub fn merge(
    current: &TopicConfig,
    update: &TopicConfig,
    mask: &[String],
) -> Result<TopicConfig, Vec<Violation>> {
    let mut violations: Vec<Violation> = mask
        .iter()
        .filter(|path| SETTINGS.iter().all(|it| it.path != *path))
        .take(UNKNOWN_PATHS_MAX)
        .map(|path| Violation {
            field: "update_mask".to_owned(),
            message: format!("{path:?} is not one of the fields of TopicConfig"),
        })
        .collect();
    let mut merged = *current;
    for setting in SETTINGS {
        let value = (setting.get)(update);
        if names(mask, setting.path) || (mask.is_empty() && value.is_some()) {
            (setting.set)(&mut merged, value);
        }
    }
    // The default of other topics would delete the keys that have not changed for a week.
    if is_table(current) && !is_table(&merged) && !names(mask, "retention_ms") {
        merged.retention_ms.get_or_insert(UNLIMITED);
    }
    violations.extend(validate(&merged));
    if violations.is_empty() {
        Ok(merged)
    } else {
        Err(violations)
    }
}

#[cfg(test)]
mod tests;

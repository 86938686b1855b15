//! Names and configuration of topics: what is valid, what is in force, and how an update changes it.

use std::fmt::Display;

use kelda_proto::limits::{
    BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX,
    RECORD_BYTES_MAX, TOPIC_NAME_BYTES_MAX,
};
use kelda_proto::v1::TopicConfig;

use crate::protocol::{FIRST, SECOND, THIRD};

/// How long records are kept unless the topic says otherwise: 7 days.
pub const RETENTION_MS_DEFAULT: i64 = 7 * 24 * 60 * 60 * 1000;

/// How long a compacted topic keeps a tombstone unless it says otherwise: 24 hours.
pub const TOMBSTONE_RETENTION_MS_DEFAULT: i64 = 24 * 60 * 60 * 1000;

/// How long a record waits for a pass at most unless the topic says otherwise: 7 days.
pub const COMPACT_WITHIN_MS_DEFAULT: i64 = 7 * 24 * 60 * 60 * 1000;

/// How long uploaded records stay on the disks unless the topic says otherwise: 1 hour.
pub const LOCAL_RETENTION_MS_DEFAULT: i64 = 60 * 60 * 1000;

/// Stands for no limit in [`TopicConfig`].
const UNLIMITED: i64 = -1;

/// Lists the fields of [`TopicConfig`], each with the protocol version that brought it.
macro_rules! fields {
    ($($field:ident: $protocol:expr),+ $(,)?) => {
        /// As an update mask names them.
        const FIELDS: &[&str] = &[$(stringify!($field)),+];
        const PROTOCOLS: &[u32] = &[$($protocol),+];

        fn choose_each(mask: &[String], current: &TopicConfig, update: &TopicConfig) -> TopicConfig {
            TopicConfig {
                $($field: choose(mask, stringify!($field), current.$field, update.$field)),+
            }
        }
    };
}

fields! {
    retention_ms: FIRST,
    retention_bytes: FIRST,
    record_bytes_max: FIRST,
    batch_bytes_max: FIRST,
    keep_until_settled: SECOND,
    idempotency_window_ms: THIRD,
    compact: THIRD,
    key_index: THIRD,
    tombstone_retention_ms: THIRD,
    compact_after_ms: THIRD,
    compact_within_ms: THIRD,
    tiered: THIRD,
    local_retention_ms: THIRD,
    local_retention_bytes: THIRD,
}

/// An error lists at most so many unknown paths of an update mask: a request can hold millions.
const UNKNOWN_PATHS_MAX: usize = 100;

/// Configuration in force: every field has a value that can be used as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effective {
    /// Records older than this may be deleted; `None`: never.
    pub retention_ms: Option<i64>,
    /// The oldest records of a partition may be deleted while it has more bytes; `None`: no limit.
    pub retention_bytes: Option<u64>,
    /// Largest record, encoded.
    pub record_bytes_max: usize,
    /// Largest batch.
    pub batch_bytes_max: usize,
    /// Whether consumer groups decide when records go. Then `retention_ms` does not apply, and `retention_bytes` refuses produces.
    pub keep_until_settled: bool,
    /// How long a repeat with an idempotency key is recognised.
    pub idempotency_window_ms: i64,
    /// Whether replaced records are deleted.
    pub compact: bool,
    /// Whether the topic is read and written by key.
    pub key_index: bool,
    /// How long a tombstone stays after the first pass over it.
    pub tombstone_retention_ms: i64,
    /// A pass leaves younger records out.
    pub compact_after_ms: i64,
    /// A record of this age makes a pass due.
    pub compact_within_ms: i64,
    /// Whether records are uploaded. The store may have some although this is off.
    pub tiered: bool,
    /// Uploaded records older than this leave the disks; `None`: no limit.
    pub local_retention_ms: Option<i64>,
    /// The oldest uploaded records leave the disks while a replica has more bytes; `None`: no limit.
    pub local_retention_bytes: Option<u64>,
}

impl Effective {
    /// Fills in the defaults. A value that [`validate`] refuses, which another version may have taken, counts as
    /// the nearest valid one.
    pub fn of(config: &TopicConfig) -> Self {
        let retention_ms = match is_table(config) {
            true => UNLIMITED,
            false => RETENTION_MS_DEFAULT,
        };
        Self {
            retention_ms: limit(config.retention_ms.unwrap_or(retention_ms)),
            retention_bytes: limit(config.retention_bytes.unwrap_or(UNLIMITED))
                .map(i64::cast_unsigned),
            record_bytes_max: size(config.record_bytes_max, RECORD_BYTES_MAX, RECORD_BYTES_MAX),
            batch_bytes_max: size(config.batch_bytes_max, BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX),
            keep_until_settled: config.keep_until_settled(),
            idempotency_window_ms: i64::from(config.idempotency_window_ms())
                .clamp(IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX),
            compact: config.compact(),
            key_index: config.key_index(),
            tombstone_retention_ms: config
                .tombstone_retention_ms
                .map_or(TOMBSTONE_RETENTION_MS_DEFAULT, |it| it.max(0)),
            compact_after_ms: config.compact_after_ms().max(0),
            compact_within_ms: config
                .compact_within_ms
                .map_or(COMPACT_WITHIN_MS_DEFAULT, |it| it.max(1)),
            tiered: config.tiered(),
            local_retention_ms: limit(
                config
                    .local_retention_ms
                    .unwrap_or(LOCAL_RETENTION_MS_DEFAULT),
            ),
            local_retention_bytes: config
                .local_retention_bytes
                .and_then(limit)
                .map(i64::cast_unsigned),
        }
    }

    /// Whether each new record needs a key.
    pub fn requires_keys(&self) -> bool {
        self.compact || self.key_index
    }
}

impl From<Effective> for TopicConfig {
    fn from(effective: Effective) -> Self {
        // The sizes are below 2^31: see `limits`.
        let size = |bytes: usize| i32::try_from(bytes).ok();
        let unless = |default: i64, value: i64| (value != default).then_some(value);
        Self {
            retention_ms: Some(effective.retention_ms.unwrap_or(UNLIMITED)),
            retention_bytes: Some(
                effective
                    .retention_bytes
                    .map_or(UNLIMITED, u64::cast_signed),
            ),
            record_bytes_max: size(effective.record_bytes_max),
            batch_bytes_max: size(effective.batch_bytes_max),
            // Absent at their defaults: a client may send this back to a cluster that does not know these fields yet.
            keep_until_settled: effective.keep_until_settled.then_some(true),
            idempotency_window_ms: unless(IDEMPOTENCY_WINDOW_MS, effective.idempotency_window_ms)
                .and_then(|it| i32::try_from(it).ok()),
            compact: effective.compact.then_some(true),
            key_index: effective.key_index.then_some(true),
            tombstone_retention_ms: unless(
                TOMBSTONE_RETENTION_MS_DEFAULT,
                effective.tombstone_retention_ms,
            ),
            compact_after_ms: unless(0, effective.compact_after_ms),
            compact_within_ms: unless(COMPACT_WITHIN_MS_DEFAULT, effective.compact_within_ms),
            tiered: effective.tiered.then_some(true),
            local_retention_ms: unless(
                LOCAL_RETENTION_MS_DEFAULT,
                effective.local_retention_ms.unwrap_or(UNLIMITED),
            ),
            local_retention_bytes: effective.local_retention_bytes.map(u64::cast_signed),
        }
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
    let mut check = |field, valid: bool, expected: &dyn Display| {
        if !valid {
            violations.push(Violation {
                field: format!("config.{field}"),
                message: format!("must be {expected}"),
            });
        }
    };
    for (field, value) in [
        ("retention_ms", config.retention_ms),
        ("retention_bytes", config.retention_bytes),
        ("local_retention_ms", config.local_retention_ms),
        ("local_retention_bytes", config.local_retention_bytes),
    ] {
        let valid = value.is_none_or(|value| value == UNLIMITED || value > 0);
        check(field, valid, &"at least 1, or -1 for no limit");
    }
    for (field, value, max) in [
        (
            "record_bytes_max",
            config.record_bytes_max,
            RECORD_BYTES_MAX,
        ),
        ("batch_bytes_max", config.batch_bytes_max, BATCH_BYTES_MAX),
    ] {
        let valid = value.is_none_or(|value| value > 0 && value.cast_unsigned() as usize <= max);
        check(field, valid, &format_args!("from 1 to {max}"));
    }
    let (min, max) = (IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX);
    let window_ms = config.idempotency_window_ms.map(i64::from);
    check(
        "idempotency_window_ms",
        window_ms.is_none_or(|it| (min..=max).contains(&it)),
        &format_args!("from {min} (2 minutes) to {max} (7 days)"),
    );
    for (field, value, min) in [
        ("tombstone_retention_ms", config.tombstone_retention_ms, 0),
        ("compact_after_ms", config.compact_after_ms, 0),
        ("compact_within_ms", config.compact_within_ms, 1),
    ] {
        let valid = value.is_none_or(|it| it >= min);
        check(field, valid, &format_args!("at least {min}"));
    }
    check(
        "keep_until_settled",
        !(config.keep_until_settled() && is_table(config)),
        &"off with compact or key_index, since it deletes the newest record of a key too",
    );
    check(
        "tiered",
        !(config.tiered() && is_table(config)),
        &"off with compact or key_index, since those need all records on the disks",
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
    let fields = FIELDS.iter().zip(PROTOCOLS);
    let named = fields.filter(|(field, _)| mask.iter().any(|it| it == *field));
    named.map(|(_, protocol)| *protocol).max().unwrap_or(FIRST)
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
        .filter(|path| !FIELDS.contains(&path.as_str()))
        .take(UNKNOWN_PATHS_MAX)
        .map(|path| Violation {
            field: "update_mask".to_owned(),
            message: format!("{path:?} is not one of the fields of TopicConfig"),
        })
        .collect();
    let mut merged = choose_each(mask, current, update);
    // The default of other topics would delete the keys that have not changed for a week.
    let is_named = mask.iter().any(|it| it == "retention_ms");
    if is_table(current) && !is_table(&merged) && !is_named {
        merged.retention_ms.get_or_insert(UNLIMITED);
    }
    violations.extend(validate(&merged));
    if violations.is_empty() {
        Ok(merged)
    } else {
        Err(violations)
    }
}

fn choose<T>(mask: &[String], field: &str, current: Option<T>, update: Option<T>) -> Option<T> {
    if mask.is_empty() {
        update.or(current)
    } else if mask.iter().any(|path| path == field) {
        update
    } else {
        current
    }
}

fn limit(value: i64) -> Option<i64> {
    (value >= 0).then_some(value.max(1))
}

fn size(value: Option<i32>, default: usize, max: usize) -> usize {
    match value {
        None => default,
        Some(value) => usize::try_from(value).unwrap_or(0).clamp(1, max),
    }
}

#[cfg(test)]
mod tests;

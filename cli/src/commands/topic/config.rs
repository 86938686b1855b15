//! Options for a topic's configuration, shared by `create` and `alter`.

use clap::{Args, ValueEnum, builder::BoolishValueParser};
use kelda_proto::{
    limits::{IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX},
    v1::{Topic, TopicConfig},
};

use crate::{
    commands::options::milliseconds,
    output::write_stderr,
    parse::{
        duration::{duration_or_forever, human},
        size,
    },
};

/// Options that stand for fields of a topic's configuration.
#[derive(Debug, Default, Args)]
pub(crate) struct ConfigOptions {
    /// Age at which records may be deleted, such as 12h, 7d or forever; new topics have 7d, or forever with --compact or --key-index
    #[arg(long, value_name = "DURATION", value_parser = duration_or_forever, allow_hyphen_values = true)]
    retention: Option<i64>,
    /// Size of a partition above which its oldest records may be deleted, such as 1GiB; new topics have unlimited
    #[arg(long, value_name = "SIZE", value_parser = size::size_or_unlimited, allow_hyphen_values = true)]
    retention_bytes: Option<i64>,
    /// Largest record that the topic takes, at most 1MiB; new topics have 1MiB
    #[arg(long, value_name = "SIZE", value_parser = message_size)]
    record_bytes_max: Option<i32>,
    /// Largest batch that the topic takes, packed or not, at most 8MiB; new topics have 1MiB plus 64KiB for framing
    #[arg(long, value_name = "SIZE", value_parser = message_size)]
    batch_bytes_max: Option<i32>,
    /// Keep each record until all consumer groups have passed it, and no longer; --retention then does not apply, and a
    /// partition refuses records at --retention-bytes
    #[arg(long, value_name = "true|false", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    keep_until_settled: Option<bool>,
    /// How long a repeat with an idempotency key is recognised, from 2m to 7d; new topics have 2m. A caller can send each
    /// partition 192,000 keys in this time
    #[arg(long, value_name = "DURATION", value_parser = window)]
    idempotency_window: Option<i32>,
    /// Delete the records that a later one with the same key replaces; new records need a key. --compact=false turns it off
    #[arg(long, value_name = "true|false", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    compact: Option<bool>,
    /// Serve `kelda kv`; new records need a key, and the number of partitions is fixed. --key-index=false turns it off
    #[arg(long, value_name = "true|false", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    key_index: Option<bool>,
    /// With --compact: how long a tombstone stays for readers that are behind; new topics have 1d
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>)]
    tombstone_retention: Option<i64>,
    /// With --compact: keep all records that are younger than this; new topics have 0s
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>)]
    compact_after: Option<i64>,
    /// With --compact: start a pass at the latest when a record has this age; new topics have 7d
    #[arg(long, value_name = "DURATION", value_parser = compact_within)]
    compact_within: Option<i64>,
    /// Upload records to the nodes' --tier, and keep only the newest on their disks; --retention still deletes records, in both
    /// tiers. --tiered=false stops the uploads
    #[arg(long, value_name = "true|false", value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tiered: Option<bool>,
    /// With --tiered: age at which uploaded records leave the disks, or forever; new topics have 1h
    #[arg(long, value_name = "DURATION", value_parser = duration_or_forever, allow_hyphen_values = true)]
    local_retention: Option<i64>,
    /// With --tiered: size of a replica above which its oldest uploaded records leave the disk; new topics have unlimited
    #[arg(long, value_name = "SIZE", value_parser = size::size_or_unlimited, allow_hyphen_values = true)]
    local_retention_bytes: Option<i64>,
}

/// A field of a topic's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Field {
    Retention,
    RetentionBytes,
    RecordBytesMax,
    BatchBytesMax,
    KeepUntilSettled,
    IdempotencyWindow,
    Compact,
    KeyIndex,
    TombstoneRetention,
    CompactAfter,
    CompactWithin,
    Tiered,
    LocalRetention,
    LocalRetentionBytes,
}

impl Field {
    /// Its path in an update mask.
    pub(crate) fn path(self) -> &'static str {
        match self {
            Self::Retention => "retention_ms",
            Self::RetentionBytes => "retention_bytes",
            Self::RecordBytesMax => "record_bytes_max",
            Self::BatchBytesMax => "batch_bytes_max",
            Self::KeepUntilSettled => "keep_until_settled",
            Self::IdempotencyWindow => "idempotency_window_ms",
            Self::Compact => "compact",
            Self::KeyIndex => "key_index",
            Self::TombstoneRetention => "tombstone_retention_ms",
            Self::CompactAfter => "compact_after_ms",
            Self::CompactWithin => "compact_within_ms",
            Self::Tiered => "tiered",
            Self::LocalRetention => "local_retention_ms",
            Self::LocalRetentionBytes => "local_retention_bytes",
        }
    }
}

impl ConfigOptions {
    /// The configuration with the fields that were given.
    pub(crate) fn config(&self) -> TopicConfig {
        TopicConfig {
            retention_ms: self.retention,
            retention_bytes: self.retention_bytes,
            record_bytes_max: self.record_bytes_max,
            batch_bytes_max: self.batch_bytes_max,
            keep_until_settled: self.keep_until_settled,
            idempotency_window_ms: self.idempotency_window,
            compact: self.compact,
            key_index: self.key_index,
            tombstone_retention_ms: self.tombstone_retention,
            compact_after_ms: self.compact_after,
            compact_within_ms: self.compact_within,
            tiered: self.tiered,
            local_retention_ms: self.local_retention,
            local_retention_bytes: self.local_retention_bytes,
        }
    }

    /// The fields that were given.
    pub(crate) fn fields(&self) -> Vec<Field> {
        let given = [
            (Field::Retention, self.retention.is_some()),
            (Field::RetentionBytes, self.retention_bytes.is_some()),
            (Field::RecordBytesMax, self.record_bytes_max.is_some()),
            (Field::BatchBytesMax, self.batch_bytes_max.is_some()),
            (Field::KeepUntilSettled, self.keep_until_settled.is_some()),
            (Field::IdempotencyWindow, self.idempotency_window.is_some()),
            (Field::Compact, self.compact.is_some()),
            (Field::KeyIndex, self.key_index.is_some()),
            (
                Field::TombstoneRetention,
                self.tombstone_retention.is_some(),
            ),
            (Field::CompactAfter, self.compact_after.is_some()),
            (Field::CompactWithin, self.compact_within.is_some()),
            (Field::Tiered, self.tiered.is_some()),
            (Field::LocalRetention, self.local_retention.is_some()),
            (
                Field::LocalRetentionBytes,
                self.local_retention_bytes.is_some(),
            ),
        ];
        given
            .into_iter()
            .filter_map(|(field, given)| given.then_some(field))
            .collect()
    }

    /// Points out settings that do not do what their user may expect of a table.
    pub(crate) fn note_on_table(&self, topic: &Topic) {
        let config = topic.config.unwrap_or_default();
        let times = self
            .tombstone_retention
            .or(self.compact_after)
            .or(self.compact_within);
        if times.is_some() && !config.compact() {
            write_stderr("note: the times of compaction have no effect without --compact");
        }
        if self.retention.is_some() {
            return;
        }
        let (switches, retention_ms) = ([self.compact, self.key_index], config.retention_ms());
        if switches.contains(&Some(true)) && retention_ms > 0 {
            write_stderr(&format!(
                "note: retention still deletes each key {} after its last write: --retention forever keeps it",
                human(retention_ms)
            ));
        } else if switches.contains(&Some(false)) && !config.compact() && retention_ms < 0 {
            write_stderr("note: the topic now keeps all records: --retention limits their age");
        }
    }

    /// Warns if a new topic lacks the window that was given. An older node ignores fields that it does not know.
    pub(crate) fn warn_if_ignored(&self, created: &Topic) {
        let is_long = self.idempotency_window.map(i64::from) > Some(IDEMPOTENCY_WINDOW_MS);
        if is_long
            && created
                .config
                .and_then(|it| it.idempotency_window_ms)
                .is_none()
        {
            write_stderr(
                "warning: the node is too old for --idempotency-window: upgrade all nodes, and set it with kelda topic alter",
            );
        }
    }
}

fn message_size(text: &str) -> Result<i32, String> {
    let bytes = size::size_at_least_one(text)?;
    i32::try_from(bytes).map_err(|_| "the size is too large".to_owned())
}

fn compact_within(text: &str) -> Result<i64, String> {
    match milliseconds::<i64>(text)? {
        0 => Err("the duration must be more than 0".to_owned()),
        within_ms => Ok(within_ms),
    }
}

fn window(text: &str) -> Result<i32, String> {
    let window_ms = Some(duration_or_forever(text)?);
    window_ms
        .filter(|it| (IDEMPOTENCY_WINDOW_MS..=IDEMPOTENCY_WINDOW_MS_MAX).contains(it))
        .and_then(|it| i32::try_from(it).ok())
        .ok_or_else(|| "the window must be from 2m to 7d".to_owned())
}

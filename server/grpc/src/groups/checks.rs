//! Checks the fields that requests about consumer groups have in common.

use std::ops::RangeInclusive;

use kelda_machine::{consumer_group::METADATA_BYTES_MAX, topic_config::validate_name};
use kelda_proto::{
    DEAD_LETTER_SUFFIX, GROUPS_TOPIC,
    internal::v1::GroupTerms,
    limits::{DELAY_MS_MAX, GROUP_TOPIC_NAMES_MAX},
    v1::{
        GroupMode, GroupOffset, GroupTopics, QueueConfig, QueuePriorities, SettleAction, Settlement,
    },
};

use crate::convert::{self, Checks};

/// Up to 12 hours, as in Amazon SQS.
const LEASE_MS: RangeInclusive<i64> = 100..=43_200_000;
const PRIORITIES_MAX: usize = 256;

impl Checks {
    /// A number that must be in a range if it is given.
    pub(crate) fn within(
        &mut self,
        field: impl std::fmt::Display,
        value: Option<impl Into<i64>>,
        range: RangeInclusive<i64>,
    ) {
        if value.is_some_and(|value| !range.contains(&value.into())) {
            self.fail(
                field.to_string(),
                format!("must be {} to {}", range.start(), range.end()),
            );
        }
    }

    /// Returns the terms in the one form in which they are compared.
    pub(crate) fn terms(&mut self, group: &str, mut terms: GroupTerms) -> GroupTerms {
        if GroupMode::try_from(terms.mode).is_err() {
            self.fail("mode", "must be a GroupMode");
        }
        if let Err(violation) = convert::start(terms.start) {
            self.fail("start.boundary", violation.message);
        }
        if terms.mode() == GroupMode::Log
            && terms.config.unwrap_or_default() != QueueConfig::default()
        {
            self.fail("config", "must be absent in the mode LOG");
        }
        self.topics(group, &mut terms.topics);
        self.config(terms.config);
        terms
    }

    /// Sorts the names, too.
    pub(crate) fn topics(&mut self, group: &str, topics: &mut Option<GroupTopics>) {
        let Some(GroupTopics { names, prefix }) = topics else {
            return;
        };
        if names.is_empty() && prefix.is_empty() {
            self.fail("topics", "must have names or a prefix");
        }
        if names.len() > GROUP_TOPIC_NAMES_MAX {
            self.fail(
                "topics.names",
                format!("must be at most {GROUP_TOPIC_NAMES_MAX}: use a prefix"),
            );
        }
        for (index, name) in names.iter().enumerate() {
            let is_own =
                name == GROUPS_TOPIC || name.strip_suffix(DEAD_LETTER_SUFFIX) == Some(group);
            if is_own || validate_name(name).is_err() {
                let rule = "must be the name of a topic, other than __groups and the consumer group's own dead-letter topic";
                self.fail(format!("topics.names[{index}]"), rule);
            }
        }
        if !matches!(&**prefix, "" | "." | "..") && validate_name(prefix).is_err() {
            self.fail("topics.prefix", "must match [a-zA-Z0-9._-]{0,249}");
        }
        names.sort_unstable();
        names.dedup();
    }

    pub(super) fn config(&mut self, config: Option<QueueConfig>) {
        let config = config.unwrap_or_default();
        for (field, value, range) in [
            ("lease_ms", config.lease_ms, LEASE_MS),
            ("attempts_max", config.attempts_max, 1..=1_000_000),
            ("retry_delay_ms", config.retry_delay_ms, 0..=i32::MAX.into()),
            (
                "retry_delay_ms_max",
                config.retry_delay_ms_max,
                0..=i32::MAX.into(),
            ),
            ("window_records", config.window_records, 1..=100_000),
            ("breaker_percent", config.breaker_percent, 0..=100),
        ] {
            self.within(format_args!("config.{field}"), value, range);
        }
    }

    pub(super) fn pacing(
        &mut self,
        priorities: Option<&QueuePriorities>,
        key_interval_ms: Option<i32>,
    ) {
        self.within("key_interval_ms", key_interval_ms, 0..=86_400_000);
        let topics = priorities.map_or(&[][..], |it| &it.topics);
        if topics.len() > PRIORITIES_MAX {
            return self.fail(
                "priorities.topics",
                format!("must be at most {PRIORITIES_MAX}"),
            );
        }
        for (index, it) in topics.iter().enumerate() {
            let at = format!("priorities.topics[{index}]");
            let is_repeated = topics[..index].iter().any(|other| other.topic == it.topic);
            if is_repeated || validate_name(&it.topic).is_err() {
                self.fail(
                    format!("{at}.topic"),
                    "must name a topic, and each only once",
                );
            }
            self.within(format_args!("{at}.rank"), Some(it.rank), -1000..=1000);
            self.within(format_args!("{at}.weight"), it.weight, 1..=1000);
        }
    }

    /// `at` is the path of the message that has them.
    pub(crate) fn offsets(&mut self, at: &str, offsets: &[GroupOffset]) {
        for (index, offset) in offsets.iter().enumerate() {
            if validate_name(&offset.topic).is_err() {
                self.fail(
                    format!("{at}offsets[{index}].topic"),
                    "must be the name of a topic",
                );
            }
            if offset.metadata.len() > METADATA_BYTES_MAX {
                self.fail(
                    format!("{at}offsets[{index}].metadata"),
                    format!("must have at most {METADATA_BYTES_MAX} bytes"),
                );
            }
        }
    }

    pub(crate) fn settlements(&mut self, at: &str, settlements: &[Settlement]) {
        for (index, settlement) in settlements.iter().enumerate() {
            let at = format_args!("{at}settlements[{index}]");
            if validate_name(&settlement.topic).is_err() {
                self.fail(format!("{at}.topic"), "must be the name of a topic");
            }
            let durations = match settlement.action() {
                SettleAction::Unspecified => {
                    self.fail(
                        format!("{at}.action"),
                        "must be a SettleAction other than UNSPECIFIED",
                    );
                    continue;
                }
                SettleAction::Extend => LEASE_MS,
                _ => 0..=DELAY_MS_MAX,
            };
            self.within(
                format_args!("{at}.duration_ms"),
                settlement.duration_ms,
                durations,
            );
            let mut ranges = settlement.ranges.iter();
            if let Some(wrong) =
                ranges.position(|it| !(0..it.end_offset).contains(&it.start_offset))
            {
                self.fail(
                    format!("{at}.ranges[{wrong}]"),
                    "must have 0 <= start_offset < end_offset",
                );
            }
        }
    }
}

//! The mode of a consumer group and the options that configure a queue, for `group create`, `group alter`, `consume` and `push`.

use clap::{Args, ValueEnum};
use kelda_proto::v1::{ConsumerGroup, GroupMode, QueueConfig};

use crate::{commands::options::milliseconds, parse::duration::human};

/// The name of each setting on the command line, and in the contract.
pub(super) const SETTINGS: [(&str, &str); 7] = [
    ("lease", "lease_ms"),
    ("attempts-max", "attempts_max"),
    ("retry-delay", "retry_delay_ms"),
    ("retry-delay-max", "retry_delay_ms_max"),
    ("window-records", "window_records"),
    ("breaker-percent", "breaker_percent"),
    ("filter", "filter"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// Each partition has one owner, which reads it in order
    #[value(alias = "group_mode_log")]
    Log,
    /// Any member gets any record
    #[value(alias = "group_mode_queue")]
    Queue,
    /// As queue, but the records of one key come in order, one at a time
    #[value(aliases = ["queue_by_key", "group_mode_queue_by_key"])]
    QueueByKey,
}

impl Mode {
    pub(crate) fn wire(mode: Option<Self>) -> GroupMode {
        match mode {
            None => GroupMode::Unspecified,
            Some(Self::Log) => GroupMode::Log,
            Some(Self::Queue) => GroupMode::Queue,
            Some(Self::QueueByKey) => GroupMode::QueueByKey,
        }
    }
}

/// Settings of a consumer group in a queue mode. The broker checks their bounds.
#[derive(Debug, Args)]
#[command(next_help_heading = "Settings of a queue, for all its members")]
#[group(requires = "group")]
pub(crate) struct QueueOptions {
    /// How long a member has to settle or extend a record [new queue: 30s]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    lease: Option<i32>,
    /// A record becomes a dead letter after this many failed deliveries [new queue: 5]
    #[arg(long, value_name = "N")]
    pub(crate) attempts_max: Option<i32>,
    /// Delay after the first failed delivery; it doubles with each further one [new queue: 1s]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    retry_delay: Option<i32>,
    /// Longest such delay [new queue: 5m]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    retry_delay_max: Option<i32>,
    /// Most unsettled records of a partition, without those that wait for a time or a key [new queue: 10000]
    #[arg(long, value_name = "N")]
    window_records: Option<i32>,
    /// Pause the queue when more than this many of the last 100 records became dead letters [new queue: 100, which never pauses]
    #[arg(long, value_name = "N")]
    breaker_percent: Option<i32>,
}

impl QueueOptions {
    /// The settings that are given, if any.
    pub(crate) fn config(&self) -> Option<QueueConfig> {
        let config = QueueConfig {
            lease_ms: self.lease,
            attempts_max: self.attempts_max,
            retry_delay_ms: self.retry_delay,
            retry_delay_ms_max: self.retry_delay_max,
            window_records: self.window_records,
            breaker_percent: self.breaker_percent,
        };
        (config != QueueConfig::default()).then_some(config)
    }

    /// The settings that a member with these options changes, such as `--lease from 30s to 1m`.
    pub(crate) fn changes(&self, group: &ConsumerGroup) -> Vec<String> {
        let [old, new] = [group.config, self.config()].map(|it| shown(it.unwrap_or_default()));
        let all = SETTINGS.into_iter().zip(old.into_iter().zip(new));
        let changes = all.filter_map(|((option, field), (old, new))| {
            let (old, new) = (old?, new?);
            let changes = old != new && !group.declared.iter().any(|it| it == field);
            changes.then(|| format!("--{option} from {old} to {new}"))
        });
        changes.collect()
    }
}

/// In the order of [`SETTINGS`].
pub(super) fn shown(config: QueueConfig) -> [Option<String>; 6] {
    let time = |ms: i32| human(ms.into());
    let number = |number: i32| number.to_string();
    [
        config.lease_ms.map(time),
        config.attempts_max.map(number),
        config.retry_delay_ms.map(time),
        config.retry_delay_ms_max.map(time),
        config.window_records.map(number),
        config.breaker_percent.map(number),
    ]
}

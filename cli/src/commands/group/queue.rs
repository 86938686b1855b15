//! The options that configure a queue, for `group alter` and `consume`.

use clap::Args;
use kelda_proto::v1::QueueConfig;

use crate::{commands::options::milliseconds, parse::duration::human};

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
    attempts_max: Option<i32>,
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

    /// The given settings that differ from `old`, such as `--lease from 30s to 1m`.
    pub(crate) fn changes(&self, old: QueueConfig) -> Vec<String> {
        let new = shown(self.config().unwrap_or_default());
        let both = shown(old).into_iter().zip(new);
        let changes = both.filter_map(|((option, old), (_, new))| {
            let (old, new) = (old?, new?);
            (old != new).then(|| format!("{option} from {old} to {new}"))
        });
        changes.collect()
    }
}

fn shown(config: QueueConfig) -> [(&'static str, Option<String>); 6] {
    let time = |ms: i32| human(ms.into());
    let number = |number: i32| number.to_string();
    [
        ("--lease", config.lease_ms.map(time)),
        ("--attempts-max", config.attempts_max.map(number)),
        ("--retry-delay", config.retry_delay_ms.map(time)),
        ("--retry-delay-max", config.retry_delay_ms_max.map(time)),
        ("--window-records", config.window_records.map(number)),
        ("--breaker-percent", config.breaker_percent.map(number)),
    ]
}

//! `kelda schedule set`.

use clap::{ArgGroup, Args};
use kelda_client::Schedules;
use kelda_proto::v1::{Header, LogRecord, MissedTicks, PutScheduleRequest, ScheduleConfig};

use super::{Named, missed_ticks, period};
use crate::{commands::options::milliseconds, failure::Failure, parse::header::header};

/// Create or replace a schedule, for which the broker appends one job at each tick
///
/// The ticks use your grants and quotas. Each job has the headers kelda-schedule and kelda-tick.
///
/// JSON: the schedule, as in `kelda schedule list`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("times").required(true)))]
pub(crate) struct Set {
    #[command(flatten)]
    named: Named,
    /// The value of each job; on a topic with a schema, a message in ProtoJSON [default: empty]
    #[arg(allow_negative_numbers = true)]
    value: Option<String>,
    /// Tick at each multiple of this time, such as 15m
    #[arg(long, group = "times", value_name = "DURATION", value_parser = period)]
    every: Option<i64>,
    /// Tick at these times, such as '30 2 * * MON-FRI' or @daily; a sixth field in front names the second
    #[arg(long, group = "times", value_name = "EXPRESSION")]
    cron: Option<String>,
    /// Time zone of --cron, such as Europe/Berlin [default: UTC]
    #[arg(
        long,
        alias = "timezone",
        conflicts_with = "every",
        value_name = "ZONE"
    )]
    time_zone: Option<String>,
    /// The missed ticks that get a job: latest, all, or skip for none
    #[arg(long, value_name = "POLICY", default_value = "latest", value_parser = missed_ticks)]
    missed_ticks: MissedTicks,
    /// A tick is missed if its job cannot be appended within this time [default: 1m]
    #[arg(long, value_name = "DURATION", value_parser = period)]
    grace: Option<i64>,
    /// Key of each job
    #[arg(long, short, value_name = "KEY")]
    key: Option<String>,
    /// Header of each job; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// Queues drop a job instead of delivering it, after it has waited this long
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>)]
    ttl: Option<i64>,
    /// Pause it too; without this flag, a paused schedule stays paused
    #[arg(long)]
    paused: bool,
}

impl Set {
    pub(super) async fn run(self, schedules: &Schedules) -> Result<(), Failure> {
        let config = ScheduleConfig {
            interval_ms: self.every.unwrap_or(0),
            cron: self.cron.unwrap_or_default(),
            time_zone: self.time_zone.unwrap_or_default(),
            missed_ticks: self.missed_ticks.into(),
            grace_ms: self.grace.unwrap_or(0),
            json_value: self.value.is_some(),
            record: Some(LogRecord {
                key: self.key.map(Into::into),
                value: Some(self.value.unwrap_or_default().into()),
                headers: self.headers,
                ttl_ms: self.ttl,
                ..Default::default()
            }),
        };
        let request = PutScheduleRequest {
            topic: self.named.topic.clone(),
            name: self.named.name.clone(),
            config: Some(config),
            paused: self.paused.then_some(true),
            ..Default::default()
        };
        let put = schedules.put(request).await?;
        let done = if put.created { "created" } else { "replaced" };
        self.named
            .report(done, &put.schedule.unwrap_or_default().into())
    }
}

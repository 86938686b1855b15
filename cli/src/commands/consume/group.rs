//! The options of `kelda consume --group`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use kelda_client::{Member, MemberOptions};
use kelda_proto::v1::SubscribeHello;

use crate::{
    commands::{group::Mode, options::milliseconds, worker::Membership},
    parse::duration::duration_or_forever,
};

/// Most records that are written to standard output, and then acknowledged, at once.
const PRINTED_RECORDS_MAX: u16 = 1000;

#[derive(Debug, Args)]
#[command(next_help_heading = "Consumer group")]
#[group(requires = "group", conflicts_with_all = ["partitions", "on_out_of_range", "topic_id"])]
pub(super) struct GroupOptions {
    /// Join this consumer group, and create it if there is none; --from applies only to topics that are new to it
    #[arg(long, short, value_name = "NAME")]
    pub(super) group: Option<String>,
    /// How members share the records [default: as the consumer group does; log for a new one]
    #[arg(long, value_enum, ignore_case = true)]
    mode: Option<Mode>,
    /// Run this shell command for each record, with the formatted record as its input. Its environment has RECORD_TOPIC,
    /// RECORD_PARTITION, RECORD_OFFSET, RECORD_ATTEMPT, RECORD_LAST_CAUSE and RECORD_KEY of the first record, RECORD_COUNT,
    /// RECORD_EPOCH in mode log, and TRACEPARENT and TRACESTATE of a traced record
    #[arg(long, value_name = "COMMAND")]
    pub(super) exec: Option<String>,
    /// Kill a command after this time, as a failed attempt; or forever [default: --processing-timeout if given, otherwise 1h]
    #[arg(long, value_name = "DURATION", requires = "exec", value_parser = time_limit)]
    exec_timeout: Option<Duration>,
    /// Make a record a dead letter at once if its command exits with this status, such as 65
    #[arg(long, value_name = "N", requires = "exec", value_parser = clap::value_parser!(i32).range(1..=255))]
    pub(super) reject_status: Option<i32>,
    /// When a record is done [default: after-command with --exec, otherwise auto]
    #[arg(
        long,
        value_enum,
        value_name = "WHEN",
        requires_if("after-command", "exec")
    )]
    pub(super) ack: Option<Ack>,
    /// Give a command up to this many records of one partition; after a failure, a queue retries them one by one [default: 1]
    #[arg(long, value_name = "N", requires = "exec", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    pub(super) batch: Option<u16>,
    /// Run up to this many commands at a time; the order of the mode still holds [default: 1]
    #[arg(long, value_name = "N", requires = "exec", value_parser = clap::value_parser!(u16).range(1..=256))]
    concurrency: Option<u16>,
    /// How long a running command may delay the move of its partition to another member [default: the processing timeout]
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i32>)]
    revoke_timeout: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Ack {
    /// After it is printed, or its command has ended, even with a failure; but not with status 126 or 127 (cannot run)
    Auto,
    /// After its command has exited with 0; otherwise a queue retries it, and a member in mode log fails
    AfterCommand,
}

impl GroupOptions {
    /// Adds these options to a hello.
    pub(super) fn hello(&self, hello: SubscribeHello) -> SubscribeHello {
        SubscribeHello {
            group: self.group.clone().unwrap_or_default(),
            mode: Mode::wire(self.mode).into(),
            revoke_timeout_ms: self.revoke_timeout.unwrap_or_default(),
            ..hello
        }
    }

    pub(super) fn exec_time_limit(&self, membership: &Membership) -> Duration {
        self.exec_timeout
            .or(membership.processing_timeout())
            .unwrap_or(Member::EXTENSION_LIMIT)
    }

    pub(super) fn member_options(
        &self,
        membership: &Membership,
        records_max: Option<u64>,
    ) -> MemberOptions {
        let job_records_max = match self.exec {
            Some(_) => self.batch.unwrap_or(1),
            None => PRINTED_RECORDS_MAX,
        };
        MemberOptions {
            concurrency: self.concurrency.unwrap_or(1).into(),
            job_records_max: job_records_max.into(),
            records_max,
            ..membership.options()
        }
    }
}

fn time_limit(text: &str) -> Result<Duration, String> {
    match duration_or_forever(text)? {
        0 => Err("give a duration above 0, or forever".to_owned()),
        ms => Ok(u64::try_from(ms).map_or(Duration::MAX, Duration::from_millis)),
    }
}

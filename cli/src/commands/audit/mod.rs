//! `kelda audit`: the events of the audit topic, merged by time.

mod entry;
mod partition;

use std::{collections::BTreeMap, time::Duration};

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{AuthMode, ConsumeRequest, ErrorReason, StartPosition};
use kelda_server::{
    telemetry::clock,
    types::access::{AUDIT_TOPIC, Principal},
};

use self::{entry::Entry, partition::Partition};
use crate::{
    client::ClientOptions,
    failure::Failure,
    output::{OutputOption, closed_stdout, write_stderr},
    parse::{duration::duration, start::moment},
};

/// Lines of a summary, which is kept in memory.
const SUMMARY_MAX: usize = 100_000;
/// The partitions for events beyond their caller's share, and for such changes. The first event that needs one adds it.
const OVERFLOW: i32 = 2;
const CHANGES_OVERFLOW: i32 = 3;
/// Pause between two looks for the topic, or for those partitions.
const PAUSE: Duration = Duration::from_secs(1);

/// Read the audit log: refused calls and administrative calls, oldest first
///
/// With -o json each event is one object per line: time_ms, node, outcome, principal, token_id, address, method, reason, detail
/// and count. The outcome is succeeded, failed, cancelled, refused, would_refuse, or gap for events that a node had to drop.
#[derive(Debug, Args)]
pub(crate) struct Audit {
    /// Start at this age, such as 7d, or at this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = since, default_value = "24h")]
    since: i64,
    /// Only the events of this principal; anonymous stands for callers without valid credentials
    #[arg(long, value_name = "NAME", value_parser = Principal::parse)]
    principal: Option<Principal>,
    /// Only calls that were refused, or would be without --auth report
    #[arg(long)]
    refused: bool,
    /// Only administrative calls
    #[arg(long, conflicts_with = "refused")]
    administrative: bool,
    /// Print equal events once, with their number and the time of the last
    #[arg(long, conflicts_with = "follow")]
    summary: bool,
    /// Wait for new events at the end instead of stopping
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    output: OutputOption,
}

fn since(typed: &str) -> Result<i64, String> {
    if typed.trim().parse::<u16>().is_ok() {
        return Err("give the age with its unit, such as 7d or 12h".to_owned());
    }
    let Ok(age) = duration(typed) else {
        return moment(typed).map_err(|cause| format!("{cause}; or give an age such as 7d"));
    };
    let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
    Ok(clock::now_ms().saturating_sub(age_ms).max(0))
}

impl Audit {
    pub(crate) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = if self.follow {
            options.connect_to_follow().await?
        } else {
            options.connect().await?
        };
        tokio::select! {
            read = Box::pin(self.read(&client)) => read,
            () = closed_stdout() => Ok(()),
        }
    }

    async fn read(&self, client: &Client) -> Result<(), Failure> {
        if !self.has_topic(client).await? {
            write_stderr("note: the audit log is empty");
            return Ok(());
        }
        let start = StartPosition::at_time_ms(self.since);
        let count = partition_count(client).await?;
        let overflow = |number| Partition::new(client, number, (number < count).then_some(start));
        let mut partitions = [
            Partition::new(client, 0, (!self.refused).then_some(start)),
            Partition::new(client, 1, (!self.administrative).then_some(start)),
            overflow(OVERFLOW),
            overflow(CHANGES_OVERFLOW),
        ];
        let mut summary = BTreeMap::new();
        while let Some(entry) = partition::oldest(&mut partitions).await? {
            if !self.summary {
                self.print(&entry)?;
            } else if self.selects(&entry) {
                entry.add_to(&mut summary);
            }
            if summary.len() > SUMMARY_MAX {
                let advice = "too many different events for a summary: give a later --since";
                return Err(Failure::failed(advice));
            }
        }
        summary.values().try_for_each(|it| self.print(it))?;
        if self.follow {
            let print = |it: &Entry| self.print(it);
            let [calls, refusals, overflow, changes] = partitions;
            let once_added = |known, number: i32| async move {
                let partition = if number < count {
                    known
                } else {
                    wait_for_partition(client, number).await?;
                    Partition::new(client, number, Some(start))
                };
                partition.follow(print).await
            };
            tokio::try_join!(
                calls.follow(print),
                refusals.follow(print),
                Box::pin(once_added(overflow, OVERFLOW)),
                Box::pin(once_added(changes, CHANGES_OVERFLOW))
            )?;
        }
        Ok(())
    }

    /// The first event creates the topic.
    async fn has_topic(&self, client: &Client) -> Result<bool, Failure> {
        // Not a description: a refusal must name the grant for reading.
        let request = ConsumeRequest {
            topic: AUDIT_TOPIC.to_owned(),
            start: Some(StartPosition::latest()),
            ..Default::default()
        };
        loop {
            match async { client.consume(request.clone()).await?.next().await }.await {
                Err(error) if error.reason() == Some(ErrorReason::UnknownTopic) => {}
                found => return Ok(found.map(|_| true)?),
            }
            if client.auth().who_am_i().await?.mode() == AuthMode::Off {
                let advice = "this broker keeps no audit log: start it with --secrets";
                return Err(Failure::failed(advice));
            }
            if !self.follow {
                return Ok(false);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn selects(&self, entry: &Entry) -> bool {
        let wanted = self.principal.as_ref();
        let kind = (self.refused || self.administrative).then_some(self.refused);
        entry.time_ms >= self.since
            && kind.is_none_or(|it| entry.may_be_refusal(it))
            && wanted.is_none_or(|it| entry.may_be_of(it))
    }

    fn print(&self, entry: &Entry) -> Result<(), Failure> {
        if !self.selects(entry) {
            return Ok(());
        }
        self.output.output.print_line(entry, Entry::line)
    }
}

async fn partition_count(client: &Client) -> Result<i32, Failure> {
    Ok(client.topics().get(AUDIT_TOPIC).await?.partition_count)
}

async fn wait_for_partition(client: &Client, number: i32) -> Result<(), Failure> {
    while partition_count(client).await? <= number {
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

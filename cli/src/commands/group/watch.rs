//! `kelda group watch`.

use std::time::Duration;

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::{DescribeGroupResponse, GroupCounts, GroupMode, GroupStall, GroupThrottle};
use serde::Serialize;
use tokio::time::sleep;

use super::view::age;
use crate::{
    failure::Failure,
    output::{OutputOption, closed_stdout, counted},
    parse::duration::duration,
};

/// Print a line with the members and lag of a consumer group whenever they change, until interrupted
///
/// JSON: one object per line, with epoch, member_count, lag_records, lag_ms (null if unknown), leased_records, and counts,
/// throttles, stalls and has_hidden_topics as in `kelda group describe`.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// Name of the consumer group
    group: String,
    /// Time between two looks, at least 100ms
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration)]
    interval: Duration,
    #[command(flatten)]
    output: OutputOption,
}

/// Each look asks the leaders of all partitions.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// The sums over all partitions.
#[derive(PartialEq, Serialize)]
struct Line {
    epoch: u64,
    member_count: usize,
    lag_records: i64,
    lag_ms: Option<i64>,
    leased_records: i64,
    counts: GroupCounts,
    throttles: Vec<GroupThrottle>,
    stalls: Vec<GroupStall>,
    #[serde(skip)]
    mode: GroupMode,
    has_hidden_topics: bool,
}

impl Watch {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        tokio::select! {
            // What is cut off was for nobody.
            watched = self.watch(groups) => watched,
            () = closed_stdout() => Ok(()),
        }
    }

    async fn watch(&self, groups: &Groups) -> Result<(), Failure> {
        let mut last = None;
        loop {
            let line = Line::new(groups.describe(&self.group).await?);
            if last.as_ref() != Some(&line) {
                self.output.output.print_line(&line, Line::text)?;
            }
            last = Some(line);
            sleep(self.interval.max(INTERVAL_MIN)).await;
        }
    }
}

impl Line {
    fn new(described: DescribeGroupResponse) -> Self {
        let partitions = described.partitions.iter();
        let mut positions = partitions.clone().filter_map(|it| it.position.as_ref());
        Self {
            epoch: described.epoch,
            member_count: described.members.len(),
            lag_records: positions.clone().map(|it| it.lag_records).sum(),
            lag_ms: positions.try_fold(0, |most, it| Some(it.lag_ms?.max(most))),
            leased_records: partitions.map(|it| it.leased_records).sum(),
            counts: described.counts.unwrap_or_default(),
            throttles: described.throttles,
            stalls: described.stalls,
            has_hidden_topics: described.has_hidden_topics,
            mode: described.group.unwrap_or_default().mode(),
        }
    }

    fn text(&self) -> String {
        let mut parts = vec![
            counted(self.member_count, "member"),
            format!("lag {} ({})", self.lag_records, age(self.lag_ms)),
        ];
        if self.mode == GroupMode::Log {
            parts.push(counted(self.counts.rebalances, "rebalance"));
        } else if self.has_hidden_topics {
            parts.push(format!("{} leased, totals hidden", self.leased_records));
        } else {
            parts.extend([
                format!("{} leased", self.leased_records),
                format!("{} acked", self.counts.acked),
                format!("{} redelivered", self.counts.redeliveries),
                counted(self.counts.dead_letters, "dead letter"),
            ]);
        }
        if self.counts.filtered > 0 {
            parts.push(format!("{} filtered", self.counts.filtered));
        }
        if self.counts.skipped > 0 {
            parts.push(format!("{} lost", self.counts.skipped));
        }
        let stalls = self.stalls.iter();
        parts.extend(stalls.map(|it| format!("stalled ({})", it.reason())));
        parts.extend(self.throttles.iter().map(|it| it.message.clone()));
        parts.join(", ")
    }
}

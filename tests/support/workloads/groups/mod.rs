//! Members of a consumer group of each mode. They write a journal, which `checker` judges.

pub mod checker;
mod hooks;
mod journal;
mod member;
mod of_members;
mod rebalance;
mod stage;

pub use member::serve_as_member;
pub(super) use rebalance::Crowd;
pub(super) use stage::Stage;

use std::{net::SocketAddr, time::Duration};

use kelda_proto::v1::{
    DescribeGroupRequest, GroupMode, GroupPartition, group_service_client::GroupServiceClient,
};
use tokio::time::{sleep, timeout};

use crate::{cluster::channel, faults::Outcome, wait::soon};
use checker::{Log, Mode};
use journal::Journal;

const TOPIC: &str = "deliveries";
pub(super) const QUEUES: [Mode; 2] = [Mode::Queue, Mode::QueueByKey];

impl From<Mode> for GroupMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Log => Self::Log,
            Mode::Queue => Self::Queue,
            Mode::QueueByKey => Self::QueueByKey,
        }
    }
}

/// Judges a journal, and keeps it if anything is wrong.
fn judge(journal: &mut Journal, modes: &[Mode], log: &Log, outcome: &mut Outcome) {
    assert!(!log.is_empty(), "there is nothing to judge");
    let report = checker::check(modes, journal.entries(), log);
    outcome.add("records", log.len());
    outcome.add("processed", report.processed);
    outcome.add("allowed_duplicates", report.duplicates);
    outcome.add("refused_settlements", report.refused);
    outcome.broken(&report.violations);
    if !report.violations.is_empty() {
        journal.keep();
    }
}

/// A name in partition 0 of `__groups`, so that one node coordinates all modes.
fn group_name(mode: Mode) -> String {
    super::name_in(&format!("{mode:?}"), 0, 16)
}

/// Waits until the partitions of a consumer group are as they should be, and returns them.
async fn described(
    nodes: &[SocketAddr],
    mode: Mode,
    what: &str,
    are: impl Fn(&[GroupPartition]) -> bool,
) -> Vec<GroupPartition> {
    let mut nodes: Vec<_> = nodes.iter().copied().map(channel).collect();
    soon(&format!("{mode:?}: {what}"), async {
        loop {
            let mut service = GroupServiceClient::new(nodes[0].clone());
            let call = service.describe_group(DescribeGroupRequest {
                group: group_name(mode),
            });
            match timeout(Duration::from_secs(10), call).await {
                Ok(Ok(group)) if are(&group.get_ref().partitions) => {
                    return group.into_inner().partitions;
                }
                Ok(Ok(_)) => {}
                _ => nodes.rotate_left(1),
            }
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await
}

/// The first offset of a partition that a consumer group is not done with.
fn position(partitions: &[GroupPartition], partition: i32) -> i64 {
    let mut positions = partitions.iter().filter_map(|it| it.position.as_ref());
    positions
        .find(|it| it.partition == partition)
        .map_or(0, |it| it.offset)
}

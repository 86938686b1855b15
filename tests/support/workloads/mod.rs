//! Clients with their checkers and special faults. Each workload has topics of its own, so any of them run together.

pub mod groups;
mod jobs;
pub mod log;
pub(crate) mod operations;
pub mod tables;
pub(crate) mod tiering;
pub mod transactions;

use std::hash::{BuildHasher as _, RandomState};

use kelda_proto::partitioner::partition_for_key;
use serde::Deserialize;
use tokio::task::JoinSet;

use crate::{
    cluster::Cluster,
    faults::{Hit, Kind, Outcome, Plan},
};

/// Only faults move leaders and replicas.
pub(crate) const NO_BALANCE: &str = "--rebalance-interval=1h";

/// The name of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Load {
    Log,
    Kafka,
    Tiering,
    Groups,
    Tables,
    Transactions,
    Jobs,
    Moves,
    Partitions,
    Backups,
}

/// A workload's part in a run, in the order of the calls. A hook panics if its clients do not get on.
#[tonic::async_trait(?Send)]
pub(crate) trait Hooks {
    /// The first topic that it creates.
    fn topic(&self) -> &'static str;
    /// The topic whose partition 0 its coordinator leads.
    fn coordinated_in(&self) -> Option<&'static str> {
        None
    }
    /// A round begins. Leaders may still move.
    async fn prepare(&mut self, _: &Cluster, _: Kind) {}
    /// The victim is chosen.
    async fn before(&mut self, _: &Cluster, _: Hit) {}
    /// The fault begins now.
    fn mark(&mut self) {}
    /// Injects one of its own faults, and ends it.
    async fn special(&mut self, _: &mut Cluster, _: Hit) {}
    /// A majority runs, and the victim may not. A fault with several phases calls this in each.
    async fn during(&mut self, _: &Cluster, _: Hit) {}
    /// The fault has ended.
    async fn after(&mut self, _: &Cluster, _: Hit) {}
    /// All rounds have ended, or one has failed.
    async fn stop(&mut self) {}
    async fn judge(self: Box<Self>, _: &Cluster, _: &mut Outcome) {}
}

impl Load {
    pub(crate) async fn start(self, cluster: &Cluster, plan: &Plan) -> Box<dyn Hooks> {
        let has_crowd = plan.has(|it| it == Kind::RebalanceMembers);
        match self {
            Self::Log | Self::Kafka | Self::Tiering => {
                Box::new(log::Log::start(self, cluster, plan).await)
            }
            Self::Groups if has_crowd => Box::new(groups::Crowd::start(cluster, plan).await),
            Self::Groups => Box::new(groups::Stage::start(cluster, plan).await),
            Self::Tables => Box::new(tables::Tables::start(cluster).await),
            Self::Transactions => Box::new(transactions::Trial::start(cluster, plan).await),
            Self::Jobs => Box::new(jobs::Jobs::start(cluster, plan).await),
            Self::Moves => Box::new(operations::Moves),
            Self::Partitions => Box::new(operations::Partitions::new(plan)),
            Self::Backups => Box::new(operations::Backups::start(cluster, plan).await),
        }
    }

    /// The flags of its nodes. With a short retention interval, a wrong purge comes soon.
    pub(crate) fn flags(self) -> &'static [&'static str] {
        match self {
            Self::Tiering => &tiering::FLAGS,
            Self::Tables => &[
                // So passes last.
                "--compaction-bytes-per-second=2MiB",
                "--retention-interval=100ms",
                "--volume-bytes=4MiB",
                NO_BALANCE,
            ],
            Self::Transactions => &["--retention-interval=500ms", NO_BALANCE],
            Self::Jobs => &["--retention-interval=200ms"],
            Self::Moves => &["--log=info,openraft::raft::api=info", NO_BALANCE],
            _ => &[],
        }
    }
}

/// Ends clients that run for ever, and passes their panics on.
async fn abort(tasks: &mut JoinSet<()>) {
    tasks.abort_all();
    while let Some(ended) = tasks.join_next().await {
        if let Err(error) = ended {
            assert!(error.is_cancelled(), "{error}");
        }
    }
}

/// A key, or the name of a consumer group, that belongs to a partition.
pub(crate) fn name_in(prefix: &str, partition: u32, count: u32) -> String {
    let mut names = (0..u32::MAX).map(|number| format!("{prefix}-{number}"));
    let found = names.find(|name| partition_for_key(name.as_bytes(), count) == partition);
    found.expect("keys reach all partitions")
}

fn random() -> usize {
    RandomState::new().hash_one(()) as usize
}

//! What consumer groups must survive: one list of faults, for the short run in the tests and for the long run of `make chaos`.
//!
//! [`Kind`] is the list, and [`run`] injects one kind into a cluster of its own. Members write a journal, which `checker` judges.

pub mod checker;
mod journal;
mod member;
mod of_members;
mod of_nodes;
mod rebalance;
mod retention;
mod stage;

pub use member::serve_as_member;

use std::time::Duration;

use kelda_proto::{
    partitioner::partition_for_key,
    v1::{
        DescribeGroupRequest, GroupMode, GroupPartition, group_service_client::GroupServiceClient,
    },
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::{
    cluster::{Cluster, channel},
    wait::soon,
};
use checker::{Log, Mode, Report};
use journal::Journal;
use stage::Stage;

const TOPIC: &str = "orders";
const NODES: usize = 3;

/// Most violations of one rule that a message lists.
const EXAMPLES_MAX: usize = 3;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A member joins, and the oldest leaves or is killed with -9.
    ChurnMembers,
    /// The coordinator is killed with -9, and started again.
    KillCoordinator,
    /// The same with another node, which members have called.
    KillGateway,
    /// A member gives no credit.
    StallMember,
    /// A member is stopped until others have its records. Then it acks and commits them.
    FreezeMember,
    /// A member's node and the coordinator do not hear each other.
    CutGateway,
    /// The coordinator's clock jumps to an hour ahead, to an hour behind, and to what it was.
    JumpCoordinatorClock,
    /// Ten of 50 members of 100 partitions leave, and ten join.
    RebalanceMembers,
    /// Retention and resets back meet scheduled and nacked records, while a node is killed with -9.
    OvertakeQueues,
    /// The nodes run the latest release. In each round one is killed with -9, and started as this build. Not in [`Kind::ALL`],
    /// since it needs that release.
    Upgrade,
}

/// How much of a fault.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub rounds: u32,
    /// From the start of one round to that of the next, at least. Zero in the short run, which measures nothing.
    pub pace: Duration,
}

/// What has become of a run.
#[derive(Debug, Default)]
pub struct Outcome {
    pub records: usize,
    pub report: Report,
    /// What broke a promise, for people.
    pub found: Vec<String>,
    /// How long the slowest consumer group took to get over each fault.
    pub recoveries_ms: Vec<u64>,
    /// Of each rebalance: the longest time without a record for a member whose partitions did not move.
    pub gaps_ms: Vec<u64>,
}

impl Kind {
    pub const ALL: [Self; 9] = [
        Self::ChurnMembers,
        Self::KillCoordinator,
        Self::KillGateway,
        Self::StallMember,
        Self::FreezeMember,
        Self::CutGateway,
        Self::JumpCoordinatorClock,
        Self::RebalanceMembers,
        Self::OvertakeQueues,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::ChurnMembers => "churn-members",
            Self::KillCoordinator => "kill-coordinator",
            Self::KillGateway => "kill-gateway",
            Self::StallMember => "stall-member",
            Self::FreezeMember => "freeze-member",
            Self::CutGateway => "cut-gateway",
            Self::JumpCoordinatorClock => "jump-coordinator-clock",
            Self::RebalanceMembers => "rebalance-members",
            Self::OvertakeQueues => "overtake-queues",
            Self::Upgrade => "upgrade",
        }
    }

    /// The long run, times a factor.
    pub fn plan(self, scale: f64) -> Plan {
        let (rounds, seconds) = match self {
            Self::ChurnMembers => (500.0, 600.0),
            Self::KillCoordinator | Self::KillGateway => (50.0, 600.0),
            Self::StallMember => (1.0, 600.0),
            Self::FreezeMember | Self::JumpCoordinatorClock => (20.0, 600.0),
            Self::CutGateway => (16.0, 600.0),
            Self::RebalanceMembers => (5.0, 10.0),
            Self::OvertakeQueues => (30.0, 600.0),
            Self::Upgrade => (3.0, 10.0),
        };
        let rounds = ((scale * rounds).round() as u32).max(1);
        Plan {
            rounds,
            pace: Duration::from_secs_f64(scale * seconds) / rounds,
        }
    }
}

impl Plan {
    fn is_short(self) -> bool {
        self.pace.is_zero()
    }
}

impl Outcome {
    /// Judges a journal, and keeps the evidence if anything is wrong.
    fn judge(
        mut self,
        cluster: &mut Cluster,
        journal: &mut Journal,
        modes: &[Mode],
        log: &Log,
    ) -> Self {
        assert!(!log.is_empty(), "there is nothing to judge");
        self.records = log.len();
        self.report = checker::check(modes, journal.entries(), log);
        let outcome = self.conclude(cluster);
        if !outcome.found.is_empty() {
            journal.keep();
        }
        outcome
    }

    /// Lists the violations of its report and the nodes that have failed, and keeps the cluster's files if there are any.
    fn conclude(mut self, cluster: &mut Cluster) -> Self {
        for same in self
            .report
            .violations
            .chunk_by(|one, other| one.0 == other.0)
        {
            for (rule, evidence) in same.iter().take(EXAMPLES_MAX) {
                self.found
                    .push(format!("{rule:?}, one of {}: {evidence}", same.len()));
            }
        }
        for node in cluster.nodes() {
            if !node.runs() || node.log().contains("panicked") {
                self.found
                    .push(format!("{} has ended or panicked", node.options.name));
            }
        }
        if !self.found.is_empty() {
            cluster.keep();
        }
        self
    }
}

impl From<Mode> for GroupMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Log => Self::Log,
            Mode::Queue => Self::Queue,
            Mode::QueueByKey => Self::QueueByKey,
        }
    }
}

/// Injects a fault; nothing if this machine cannot make the networks or clocks for it. Panics if something does not recover.
pub async fn run(kind: Kind, plan: Plan) -> Option<Outcome> {
    let mut stage = match kind {
        Kind::RebalanceMembers => return Some(Box::pin(rebalance::run(plan)).await),
        Kind::OvertakeQueues => return Some(Box::pin(retention::run(plan)).await),
        _ => Stage::start(kind, plan).await?,
    };
    let started = Instant::now();
    for round in 0..plan.rounds {
        sleep_until(started + plan.pace * round).await;
        let stage = &mut stage;
        match kind {
            Kind::ChurnMembers => of_members::churn(stage, round).await,
            Kind::KillCoordinator => of_nodes::kill_coordinator(stage).await,
            Kind::KillGateway => of_nodes::kill_gateway(stage).await,
            Kind::StallMember => of_members::stall(stage, plan.pace).await,
            Kind::FreezeMember => of_members::freeze(stage).await,
            Kind::CutGateway => of_nodes::cut_gateway(stage, round).await,
            Kind::JumpCoordinatorClock => of_nodes::jump_clock(stage).await,
            Kind::Upgrade => of_nodes::upgrade(stage, round as usize % NODES).await,
            Kind::RebalanceMembers | Kind::OvertakeQueues => unreachable!("it needs no stage"),
        }
    }
    Some(stage.finish().await)
}

/// A name in partition 0 of `__groups`, so that one node coordinates all modes.
fn group_name(mode: Mode) -> String {
    let mut names = (0..1000).map(|number| format!("{mode:?}-{number}"));
    names
        .find(|name| partition_for_key(name.as_bytes(), 16) == 0)
        .expect("every 16th is")
}

/// Waits until the partitions of a consumer group are as they should be, and returns them.
async fn described(
    cluster: &Cluster,
    mode: Mode,
    what: &str,
    are: impl Fn(&[GroupPartition]) -> bool,
) -> Vec<GroupPartition> {
    let mut nodes: Vec<_> = cluster.addresses().into_iter().map(channel).collect();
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

//! Rebalances of 50 members over 100 partitions.
//!
//! The members are tasks of this process. They read a backlog, one record for each tick, so a longer gap is never the producer's.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use futures::StreamExt as _;
use kelda_proto::{
    payload,
    v1::{ProduceRequest, produce_service_client::ProduceServiceClient},
};
use tokio::{sync::watch, task::JoinSet};

use super::{
    TOPIC,
    checker::{Entry, Event, Log, Mode},
    described,
    journal::{Journal, now_ms},
    judge,
    member::{self, Order, Profile},
    position,
};
use crate::{
    cluster::{Cluster, channel},
    faults::{Hit, Outcome, Plan},
    record,
    wait::{eventually, soon},
    workloads::Hooks,
};

const PARTITIONS: usize = 100;
const MEMBERS: usize = 50;
/// Members that leave or join at once.
const CHANGING: usize = 10;
/// Partitions that must move then.
const MOVING: usize = CHANGING * PARTITIONS / MEMBERS;
const VALUE: &str = "backlog";

/// The partitions of each member, with their epochs.
type Owners = BTreeMap<u32, BTreeSet<(i32, u64)>>;

pub(crate) struct Crowd {
    tasks: JoinSet<()>,
    members: BTreeMap<u32, watch::Sender<Order>>,
    nodes: Vec<SocketAddr>,
    journal: Journal,
    tick: Duration,
    /// After the last rebalance.
    owners: Owners,
    recoveries_ms: Vec<u64>,
    /// Of each rebalance: the longest time without a record for a member whose partitions did not move.
    gaps_ms: Vec<u64>,
}

#[tonic::async_trait(?Send)]
impl Hooks for Crowd {
    fn topic(&self) -> &'static str {
        TOPIC
    }

    async fn special(&mut self, _: &mut Cluster, _: Hit) {
        let kept = self.members.len() * PARTITIONS / MEMBERS;
        self.measure(MEMBERS, PARTITIONS - kept).await;
        self.measure(MEMBERS - CHANGING, MOVING).await;
    }

    /// Judges the part of the backlog that is committed.
    async fn judge(mut self: Box<Self>, _: &Cluster, outcome: &mut Outcome) {
        self.flow_while_revoking().await;
        self.resize(0);
        soon("all members leave", self.tasks.join_all()).await;
        let partitions = described(&self.nodes, Mode::Log, "it is described", |_| true).await;
        let mut log = Log::new();
        for partition in 0..PARTITIONS as i32 {
            let offsets = 0..position(&partitions, partition);
            log.extend(offsets.map(|offset| ((partition, offset), VALUE.to_owned())));
        }
        outcome.sample("recoveries_ms", &self.recoveries_ms);
        outcome.sample("unmoved_gaps_ms", &self.gaps_ms);
        judge(&mut self.journal, &[Mode::Log], &log, outcome);
    }
}

/// Adds a batch to each partition.
async fn fill(cluster: &Cluster) {
    let service = &ProduceServiceClient::new(channel(cluster[0].address()));
    let produce = |partition| {
        eventually("the backlog is written", move || async move {
            let request = ProduceRequest {
                topic: TOPIC.to_owned(),
                partition: Some(partition),
                payload: payload::records(vec![record(VALUE); 200]),
                ..Default::default()
            };
            service.clone().produce(request).await.ok().map(drop)
        })
    };
    futures::stream::iter(0..PARTITIONS as i32)
        .for_each_concurrent(20, produce)
        .await;
}

impl Crowd {
    pub(crate) async fn start(cluster: &Cluster, plan: &Plan) -> Self {
        let (replicas, tick_ms, batches) = match plan.is_long {
            true => (3, 50, 2 + plan.faults.len()),
            false => (1, 500, 1),
        };
        cluster
            .create_topic(TOPIC, PARTITIONS as i32, replicas)
            .await;
        for _ in 0..batches {
            fill(cluster).await;
        }
        let mut crowd = Self {
            tasks: JoinSet::new(),
            members: BTreeMap::new(),
            nodes: cluster.addresses(),
            journal: Journal::new(),
            tick: Duration::from_millis(tick_ms),
            owners: Owners::new(),
            recoveries_ms: Vec::new(),
            gaps_ms: Vec::new(),
        };
        // The first also creates `__groups`, which is no part of a rebalance.
        crowd.resize(1);
        crowd.balanced(0).await;
        crowd
    }

    /// Lets members join, or the oldest leave.
    fn resize(&mut self, size: usize) {
        while self.members.len() > size {
            let (id, orders) = self.members.pop_first().expect("there are some");
            orders.send_replace(Order::Leave);
            self.owners.remove(&id);
        }
        while self.members.len() < size {
            let id = self.members.last_key_value().map_or(0, |(id, _)| id + 1);
            let profile = Profile::new(id, self.journal.path(), self.nodes.clone(), id as usize);
            let profile = Profile {
                window: 1,
                tick: self.tick,
                settle_ticks: 20,
                ..profile
            };
            let (sender, orders) = watch::channel(Order::Work);
            self.tasks.spawn(member::run(profile, Mode::Log, orders));
            self.members.insert(id, sender);
        }
    }

    /// Waits until the members know of an even assignment of all partitions. Returns when that was, and how many partitions
    /// have a new owner or epoch.
    async fn balanced(&mut self, mark: usize) -> (u64, usize) {
        let before: BTreeSet<_> = self.owners.values().flatten().copied().collect();
        let size = self.members.len();
        let shares = PARTITIONS / size..=PARTITIONS.div_ceil(size);
        let last = self
            .journal
            .find("the partitions are spread evenly", mark, |entry| {
                let (Event::Assigned(starts), true) =
                    (&entry.event, self.members.contains_key(&entry.member))
                else {
                    return false;
                };
                self.owners.insert(
                    entry.member,
                    starts.iter().map(|it| (it.partition, it.grant)).collect(),
                );
                let mut owned: Vec<_> = self.owners.values().flatten().map(|it| it.0).collect();
                owned.sort_unstable();
                let even = self.owners.values().filter(|it| shares.contains(&it.len()));
                even.count() == size && owned.into_iter().eq(0..PARTITIONS as i32)
            });
        let time_ms = last.await.time_ms;
        (
            time_ms,
            self.owners
                .values()
                .flatten()
                .filter(|it| !before.contains(*it))
                .count(),
        )
    }

    async fn measure(&mut self, size: usize, moving: usize) {
        let (before, mark, start_ms) = (self.owners.clone(), self.journal.mark(), now_ms());
        self.resize(size);
        let (end_ms, moved) = self.balanced(mark).await;
        assert_eq!(moved, moving, "from {before:?} to {:?}", self.owners);
        self.recoveries_ms.push(end_ms - start_ms);
        let mut waiting: BTreeSet<_> = self.members.keys().collect();
        let all_flow = self
            .journal
            .find("each member gets a record", mark, |entry| {
                if entry.time_ms > end_ms && matches!(entry.event, Event::Delivered { .. }) {
                    waiting.remove(&entry.member);
                }
                waiting.is_empty()
            });
        all_flow.await;
        let unmoved = before
            .iter()
            .filter(|(id, owned)| self.owners.get(*id) == Some(*owned));
        let entries = self.journal.entries();
        let gaps = unmoved.map(|(id, _)| longest_gap_ms(entries, *id, start_ms, end_ms));
        self.gaps_ms.extend(gaps.max());
    }

    /// Keeps a rebalance open until each partition that stays has delivered a record in its old epoch.
    async fn flow_while_revoking(&mut self) {
        let mark = self.journal.mark();
        self.order(Order::Cling).await;
        self.resize(MEMBERS);
        let partitions = described(
            &self.nodes,
            Mode::Log,
            "the surplus is revoked",
            |partitions| partitions.iter().filter(|it| it.revoking).count() == MOVING,
        );
        let staying = partitions.await.into_iter().filter(|it| !it.revoking);
        let mut waiting: BTreeSet<_> = staying
            .map(|it| (it.position.unwrap_or_default().partition, it.epoch))
            .collect();
        let revoking = self.journal.mark();
        let all_flow = self
            .journal
            .find("each partition that stays flows", revoking, |entry| {
                if let Event::Delivered { ticket, .. } = entry.event {
                    waiting.remove(&(ticket.partition, ticket.grant));
                }
                waiting.is_empty()
            });
        all_flow.await;
        self.order(Order::Work).await;
        assert_eq!(self.balanced(mark).await.1, MOVING);
    }

    async fn order(&mut self, order: Order) {
        let (mark, mut left) = (self.journal.mark(), self.members.len());
        for orders in self.members.values() {
            orders.send_replace(order);
        }
        let obeyed = self.journal.find("all members obey", mark, |entry| {
            left -= usize::from(entry.event == Event::Obeyed);
            left == 0
        });
        obeyed.await;
    }
}

/// The longest time between two records of a member that overlaps a period.
fn longest_gap_ms(entries: &[Entry], member: u32, start_ms: u64, end_ms: u64) -> u64 {
    let records = entries
        .iter()
        .filter(|it| it.member == member && matches!(it.event, Event::Delivered { .. }));
    let times: Vec<u64> = records.map(|it| it.time_ms).collect();
    let gaps = times
        .windows(2)
        .filter(|pair| pair[0] <= end_ms && pair[1] >= start_ms);
    gaps.map(|pair| pair[1] - pair[0])
        .max()
        .expect("it had records before and after")
}

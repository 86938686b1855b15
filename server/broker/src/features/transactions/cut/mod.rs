//! Cuts: ends of logs and states of consumer groups that have each transaction whole or not at all (ADR 0060).
//!
//! The node that a client calls sends each step to all nodes, which carry it out for all that they lead (`steps.rs`). So a pause
//! lasts for four round trips, however many topics there are. The cut counts if no home has published or changed its tenure meanwhile.

mod steps;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, join_all},
};
use kelda_consensus::Groups;
use kelda_machine::{catalog::Topic, protocol::FOURTH};
use kelda_proto::{
    DEAD_LETTER_SUFFIX, GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    internal::v1::{CutRequest, CutResponse, cut_request::Step},
    v1::{CutPartition, HoldCutRequest, TakeCutRequest, TakeCutResponse},
};
use kelda_types::{NodeId, PartitionNumber};
use tokio::{
    sync::{Mutex, Notify},
    time::{sleep, timeout},
};

use super::{Homes, home::Host};
use crate::{
    ConsumerGroups, Error, Proof, directory::lookup::TopicLookup, log::holds::Holds, may,
    peer::peer_client, random, readiness::Readiness,
};

/// A node that takes longer for a step is left out. It may have to confirm the leaders of many thousand partitions.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);

const BUSY: Error = Error::Overloaded {
    limit: "commits of transactions during a cut",
};

type Answers = BTreeMap<NodeId, CutResponse>;

/// Takes and holds cuts.
pub struct Cuts {
    pub(crate) lookup: Arc<TopicLookup>,
    pub(crate) raft_groups: Groups,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) homes: Arc<Homes>,
    pub(crate) host: Arc<Host>,
    pub(crate) consumer_groups: Arc<ConsumerGroups>,
    /// Two cuts at a time would only spoil each other's pause.
    pub(crate) turn: Mutex<()>,
    pub(crate) unconfirmed: Holds<Arc<steps::Ends>>,
    /// Notified when this node keeps a snapshot or ends.
    pub(crate) kept: Notify,
}

impl Cuts {
    /// Makes one attempt. If it is dropped, the pause and the holds lapse.
    pub async fn take(
        &self,
        _: &Proof<may::Backup>,
        request: TakeCutRequest,
    ) -> Result<TakeCutResponse, Error> {
        self.readiness.check()?;
        match self.homes.exists(false).await {
            Ok(false) | Err(Error::NotUpgraded { .. }) => return Ok(TakeCutResponse::default()),
            exists => exists?,
        };
        self.lookup.require_protocol(FOURTH).await?;
        let (cut_id, _turn) = (random()?, self.turn.lock().await);
        let cut = self.attempt(cut_id, request).boxed().await;
        if cut.is_err() {
            let nothing = Step::Hold(HoldCutRequest::default());
            self.send(&self.nodes(), cut_id, nothing).await;
        }
        cut.map(|partitions| TakeCutResponse { cut_id, partitions })
    }

    /// Tells all nodes, since any replica may lead next.
    pub async fn hold(&self, _: &Proof<may::Backup>, request: HoldCutRequest) -> Result<(), Error> {
        self.readiness.check()?;
        if request.cut_id == 0 {
            return Err(Error::invalid("cut_id", "must be given"));
        }
        self.lookup.require_protocol(FOURTH).await?;
        self.send(&self.nodes(), request.cut_id, Step::Hold(request))
            .await;
        Ok(())
    }

    async fn attempt(&self, id: u64, request: TakeCutRequest) -> Result<Vec<CutPartition>, Error> {
        // Nobody is paused for a cut that lacks a leader.
        let mut found = self
            .send(&self.nodes(), id, Step::Survey(request.clone()))
            .await;
        self.gather(&request, [&found; 3])?;
        found.retain(|_, it| it.homes.len() + it.coordinators.len() + it.partitions.len() > 0);
        let rest_ms = found.values().map(|it| it.rest_ms).max();
        sleep(Duration::from_millis(rest_ms.unwrap_or(0))).await;

        let nodes = Vec::from_iter(found.into_keys());
        let paused = self.send(&nodes, id, Step::Pause(true)).await;
        if paused.values().any(|it| it.publishes.is_none()) {
            self.send(&nodes, id, Step::Resume(true)).await;
            return Err(BUSY);
        }
        // Plain acks and produces go on. In this order, the cut has the outputs of all its acks.
        let groups = self.send(&nodes, id, Step::Snapshot(true)).await;
        let read = self.send(&nodes, id, Step::Ends(request.clone())).await;
        let ends = self.send(&nodes, id, Step::Resume(true)).await;
        let is_unchanged = paused.iter().all(|(node, before)| {
            ends.get(node)
                .is_some_and(|it| it.homes == before.homes && it.publishes == before.publishes)
        });
        // A node that has not answered may have taken its step after the others had resumed.
        if !is_unchanged || groups.len().min(read.len()) < nodes.len() {
            return Err(BUSY);
        }
        // A transaction of the cut may have written to a topic that this node has not heard of.
        self.lookup.catch_up_soon().await?;
        self.gather(&request, [&paused, &groups, &ends])
    }

    /// The partitions of the cut. Fails unless every home, coordinator and partition has had a leader among the nodes.
    fn gather(
        &self,
        request: &TakeCutRequest,
        [homes, groups, ends]: [&Answers; 3],
    ) -> Result<Vec<CutPartition>, Error> {
        let homes = BTreeSet::from_iter(homes.values().flat_map(|it| it.homes.keys()));
        let groups = BTreeSet::from_iter(groups.values().flat_map(|it| &it.coordinators));
        let ends = by_place(ends.values().flat_map(|it| &it.partitions));
        let (is_wanted, mut partitions) = (wanted_by(request), Vec::new());
        for handle in self.lookup.directory().topics() {
            let (topic, mut numbers) = (&handle.topic, 0..handle.partition_count().cast_signed());
            let missing = match topic.name.as_str() {
                _ if is_wanted(topic) => numbers.find(|number| {
                    let found = ends.get(&(topic.id.0, *number));
                    partitions.extend(found.copied());
                    found.is_none()
                }),
                TRANSACTIONS_TOPIC => numbers.find(|it| !homes.contains(it)),
                GROUPS_TOPIC if !topic.has_records() => numbers.find(|it| !groups.contains(it)),
                _ => None,
            };
            if let Some(partition) = missing.map(PartitionNumber) {
                let topic = topic.name.clone();
                return Err(Error::NoLeader { topic, partition });
            }
        }
        Ok(partitions)
    }

    fn nodes(&self) -> Vec<NodeId> {
        let (catalog, own) = (self.lookup.catalog(), self.raft_groups.node());
        let all = catalog.present_nodes().map(|it| it.id);
        all.filter(|it| *it == own || !self.raft_groups.is_lost(*it))
            .collect()
    }

    /// The answers of the nodes that give one.
    fn send<'a>(&'a self, nodes: &'a [NodeId], cut_id: u64, step: Step) -> BoxFuture<'a, Answers> {
        let step = Some(step);
        let asking = nodes.iter().map(|&node| {
            let asking = self.ask(
                node,
                CutRequest {
                    cut_id,
                    step: step.clone(),
                },
            );
            async move { Some((node, timeout(STEP_TIMEOUT, asking).await.ok()??)) }
        });
        join_all(asking)
            .map(|all| all.into_iter().flatten().collect())
            .boxed()
    }

    async fn ask(&self, node: NodeId, request: CutRequest) -> Option<CutResponse> {
        if node == self.raft_groups.node() {
            return Some(self.step_here(request).await);
        }
        let mut client = peer_client(&self.raft_groups, node).ok()?;
        // Both may be dropped: a step leaves only what lapses.
        tokio::select! {
            response = client.cut(request) => Some(response.ok()?.into_inner()),
            () = self.raft_groups.lose(node) => None,
        }
    }
}

fn wanted_by(request: &TakeCutRequest) -> impl Fn(&Topic) -> bool {
    let names = BTreeSet::from_iter(&request.topics);
    move |topic| {
        let is_named = names.is_empty() || names.contains(&topic.name);
        topic.takes_records()
            && topic.is_open()
            && (is_named || topic.name.ends_with(DEAD_LETTER_SUFFIX))
    }
}

fn by_place<'a>(all: impl Iterator<Item = &'a CutPartition>) -> HashMap<(u64, i32), CutPartition> {
    all.map(|it| ((it.topic_id, it.partition), *it)).collect()
}

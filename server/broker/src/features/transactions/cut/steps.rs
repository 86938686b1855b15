//! Carries out the steps of a cut for the homes, coordinators and logs that this node leads.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::future::join_all;
use kelda_machine::table::Table;
use kelda_proto::{
    internal::v1::{CutRequest, CutResponse, cut_request::Step},
    v1::{CutPartition, HoldCutRequest, TakeCutRequest},
};
use tokio::time::sleep;

use super::{Cuts, by_place, wanted_by};
use crate::{
    consumer_groups::coordinated_tables,
    directory::{TopicHandle, logs},
    log::Log,
    transactions::home::held_tenures,
};

/// The first is shorter, so that abandoned cuts are displaced before those that are being copied.
const FIRST_LEASE: Duration = Duration::from_secs(15);
const LEASE: Duration = Duration::from_secs(30);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The offsets of each partition, with the term in which they were read.
pub(crate) type Ends = BTreeMap<(u64, i32), (u64, CutPartition)>;

impl Cuts {
    /// Answers the node that takes or holds a cut.
    pub async fn step_here(&self, CutRequest { cut_id, step }: CutRequest) -> CutResponse {
        let (gate, mut response) = (&self.host.gate, CutResponse::default());
        match step {
            Some(Step::Survey(request)) => {
                response.partitions = self.confirm(&self.ends(cut_id, &request)).await;
                response.homes = self.tenures().await;
                response.coordinators = self.tables().await.into_keys().collect();
                response.rest_ms = gate.rest().as_micros().div_ceil(1000) as u64;
            }
            // The tenures come first in both. One that is held has its passes for all that it has resumed.
            Some(Step::Pause(_)) => {
                response.homes = self.tenures().await;
                response.publishes = gate.pause(cut_id).await;
            }
            Some(Step::Resume(_)) => {
                response.homes = self.tenures().await;
                response.publishes = gate.resume(cut_id);
                let ends = self.unconfirmed.get(cut_id).unwrap_or_default();
                self.unconfirmed.set(cut_id, None, FIRST_LEASE);
                response.partitions = self.confirm(&ends).await;
            }
            Some(Step::Snapshot(_)) => {
                let tables = self.tables().await;
                response.coordinators = tables.keys().copied().collect();
                let snapshots = self.consumer_groups.snapshots();
                snapshots.set(cut_id, Some(Arc::new(tables)), FIRST_LEASE);
                self.kept.notify_one();
            }
            // Each quiet Raft group needs a heartbeat to confirm its leader, so that waits until the pause is over.
            Some(Step::Ends(request)) => {
                let ends = Arc::new(self.ends(cut_id, &request));
                self.unconfirmed.set(cut_id, Some(ends), FIRST_LEASE);
                self.kept.notify_one();
            }
            Some(Step::Hold(request)) => self.renew(cut_id, &request),
            None => {}
        }
        response
    }

    /// Frees the snapshots and ends that have lapsed. Without any, it sets no timer.
    pub(crate) async fn sweep(self: Arc<Self>) {
        loop {
            self.kept.notified().await;
            let snapshots = self.consumer_groups.snapshots();
            while snapshots.current().len() + self.unconfirmed.current().len() > 0 {
                sleep(SWEEP_INTERVAL).await;
            }
        }
    }

    async fn tenures(&self) -> BTreeMap<i32, u64> {
        let held = Vec::from_iter(held_tenures(&self.lookup.directory()));
        let confirming = held
            .into_iter()
            .map(|it| async move { it.confirm().await.ok().map(|()| (it.number().0, it.id)) });
        join_all(confirming).await.into_iter().flatten().collect()
    }

    async fn tables(&self) -> BTreeMap<i32, Table> {
        let held = coordinated_tables(&self.lookup).into_iter();
        let confirming = held.map(|(number, _, table)| async move {
            let leads = table.group().confirm_lead().await;
            leads.then(|| (number.0, table.table().clone()))
        });
        join_all(confirming).await.into_iter().flatten().collect()
    }

    fn ends(&self, cut_id: u64, request: &TakeCutRequest) -> Ends {
        let (directory, is_wanted) = (self.lookup.directory(), wanted_by(request));
        let mut ends = Ends::new();
        for topic in directory.topics().filter(|it| is_wanted(&it.topic)) {
            for log in logs(topic) {
                let term = log.raft_group.group().term();
                if log.may_lead() {
                    let end = end_of(log, cut_id, is_held(topic));
                    ends.insert((end.topic_id, end.partition), (term, end));
                }
            }
        }
        ends
    }

    /// The ends of the logs that this node still leads in the same term. So nobody else led them when they were read.
    async fn confirm(&self, ends: &Ends) -> Vec<CutPartition> {
        let (directory, mut confirming) = (self.lookup.directory(), Vec::new());
        for topic in directory.topics() {
            for log in logs(topic) {
                if let Some(&(term, end)) = ends.get(&(log.topic_id.0, log.number.0)) {
                    let group = log.raft_group.group();
                    confirming.push(async move {
                        (group.confirm_lead().await && group.term() == term).then_some(end)
                    });
                }
            }
        }
        join_all(confirming).await.into_iter().flatten().collect()
    }

    fn renew(&self, cut_id: u64, request: &HoldCutRequest) {
        let snapshots = self.consumer_groups.snapshots();
        let tables = snapshots.get(cut_id).filter(|_| request.keep_groups);
        snapshots.set(cut_id, tables, LEASE);
        let (directory, named) = (self.lookup.directory(), by_place(request.partitions.iter()));
        for log in directory
            .topics()
            .filter(|it| is_held(it))
            .flat_map(|it| logs(it))
        {
            let found = named.get(&(log.topic_id.0, log.number.0));
            let offsets = found.map(|it| it.log_start_offset..it.end_offset);
            log.holds().set(cut_id, offsets, LEASE);
        }
    }
}

/// Whether the topic may have passes, or removes records because of later acks.
fn is_held(TopicHandle { config, .. }: &TopicHandle) -> bool {
    config.has_passes() || config.keep_until_settled
}

fn end_of(log: &Log, cut_id: u64, is_held: bool) -> CutPartition {
    let offsets = || {
        let bounds = log.bounds();
        i64::from(bounds.log_start)..i64::from(bounds.end)
    };
    // First: a pass that has not seen the hold then ends no later than the cut.
    if is_held {
        log.holds().set(cut_id, Some(offsets()), FIRST_LEASE);
    }
    let offsets = offsets();
    CutPartition {
        topic_id: log.topic_id.0,
        partition: log.number.0,
        log_start_offset: offsets.start,
        end_offset: offsets.end,
    }
}

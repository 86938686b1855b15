//! Asks the homes about stages that stay open. An abort may be lost, or overtaken by its stage, and a home may fail before it
//! decides. Only the home's answer drops a stage: no clock does.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use kelda_consensus::Groups;
use kelda_proto::internal::v1::TransactionId;
use kelda_telemetry::Instruments;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::Participants;
use crate::{log::Log, timing::ROUTE_TIMEOUT, transactions::Homes};

/// A home is asked about the stages that two scans in a row have found.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// The logs in which each transaction has a stage.
type Stages = BTreeMap<TransactionId, Vec<Arc<Log>>>;

impl Participants {
    /// Runs as long as the node, and sleeps while no replica here has a stage.
    pub(crate) async fn keep_asking(self: Arc<Self>, homes: Arc<Homes>, raft_groups: Groups) {
        self.register_gauge(raft_groups.peers().metrics().instruments());
        let mut directories = self.lookup.watch();
        // One task for each home, so that a home without a leader delays no other.
        let (mut tasks, mut busy_homes) = (JoinSet::new(), BTreeSet::new());
        let mut seen = BTreeSet::new();
        loop {
            while let Some(Ok(home)) = tasks.try_join_next() {
                busy_homes.remove(&home);
            }
            let pause = directories.borrow_and_update().pause();
            for (home, stages) in self.lasting_stages(&mut seen) {
                if busy_homes.insert(home) {
                    let (participants, homes) = (Arc::clone(&self), Arc::clone(&homes));
                    tasks.spawn(async move {
                        participants.drop_aborted(&homes, stages).await;
                        home
                    });
                }
            }
            if seen.is_empty() {
                tokio::select! {
                    () = raft_groups.stage_begun() => {}
                    // A replica may have been opened with stages.
                    changed = directories.changed() => if changed.is_err() {
                        return;
                    },
                }
            }
            sleep(SCAN_INTERVAL.max(pause)).await;
        }
    }

    fn staging_logs(&self) -> Vec<Arc<Log>> {
        let directory = self.lookup.directory();
        let logs = directory
            .partitions()
            .filter_map(|it| it.machine::<Arc<Log>>());
        logs.filter(|it| it.raft_group.view().stages.open > 0)
            .cloned()
            .collect()
    }

    /// The stages of the logs led here whose transactions were `seen` before, by home. Replaces `seen`.
    fn lasting_stages(&self, seen: &mut BTreeSet<TransactionId>) -> BTreeMap<u32, Stages> {
        let (before, mut lasting) = (std::mem::take(seen), BTreeMap::<u32, Stages>::new());
        for log in self.staging_logs() {
            let ids: Vec<_> = log
                .raft_group
                .with_state(|state| state.stages().map(|it| it.transaction).collect());
            // Those of a follower count too, since it may be elected at any time.
            seen.extend(&ids);
            let leads = log.may_lead();
            for id in ids.into_iter().filter(|id| leads && before.contains(id)) {
                let stages = lasting.entry(id.home).or_default();
                stages.entry(id).or_default().push(Arc::clone(&log));
            }
        }
        lasting
    }

    async fn drop_aborted(&self, homes: &Homes, stages: Stages) {
        let ids: Vec<_> = stages.keys().copied().collect();
        let mut drops = Vec::new();
        for id in homes.ask(&ids).await {
            for log in stages.get(&id).into_iter().flatten() {
                drops.push(self.producer.discard(log, id));
            }
        }
        // The next scan finds the stages whose drop has failed.
        let _ = timeout(ROUTE_TIMEOUT, join_all(drops)).await;
    }

    fn register_gauge(self: &Arc<Self>, instruments: &Instruments) {
        let participants = Arc::downgrade(self);
        instruments.observe_gauge(
            "kelda.partition.stages",
            "Number of shares of transactions in this node's replicas that are neither published nor dropped.",
            move || {
                let logs = participants.upgrade()?.staging_logs();
                let counts = logs.iter().map(|it| it.raft_group.view().stages.open);
                i64::try_from(counts.sum::<usize>()).ok()
            },
        );
    }
}

//! The coordinator's side of transactions. A drop may get lost, and a stage may arrive after its transaction has ended. So one
//! task asks the homes about all stages that linger. It reads the tables, and loads a consumer group only to drop a stage.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{
    FutureExt as _, StreamExt as _,
    stream::{self, FuturesUnordered},
};
use kelda_machine::consumer_group::staged_transactions;
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{GroupFindStaged, GroupFoundStaged, GroupResolve, GroupStage, TransactionId},
};
use tokio::{sync::watch, time::sleep};

use super::{Coordinator, Tenure, calls::ConsumerGroupCall, running::Running, survey::tenures};
use crate::{ConsumerGroups, Error, consumer_groups::wire::Header, directory::lookup::TopicLookup};

/// Pause between two searches for stages. A stage that both find lingers.
const SEARCH_INTERVAL: Duration = Duration::from_millis(750);
/// Stages that are dropped at a time.
const DROPS_AT_ONCE: usize = 256;

impl ConsumerGroupCall for GroupStage {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        let (Some(id), Some(share)) = (self.transaction, &self.share) else {
            return Err(Error::invalid(
                "stage",
                "must have a transaction and a share",
            ));
        };
        running.wait_for_catalog(header).await?;
        running
            .call(|group, catalog| group.stage(id, share, catalog))
            .await
    }
}

impl ConsumerGroupCall for GroupResolve {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        let id = self.transaction.unwrap_or_default();
        let resolving = running.call(|group, _| {
            group.check_exists()?;
            match self.publish {
                Some(number) => group.publish(id, number, self.job),
                None => group.discard(id),
            }
            Ok(())
        });
        resolving.await
    }
}

impl ConsumerGroupCall for GroupFindStaged {
    async fn apply(&self, running: &Running, _: Header<'_>) -> Result<Self::Response, Error> {
        let finding = running.call(|group, _| {
            let (number, topics) = match self.transaction {
                Some(id) => (group.stage_number(id), Vec::new()),
                None => (group.inherited_stage(), group.pinned_partitions()),
            };
            Ok(GroupFoundStaged {
                number,
                topics,
                last_recovered_number: group.last_recovered_stage(),
            })
        });
        finding.await
    }
}

impl ConsumerGroups {
    /// See the module. Without stages, it sets no timer.
    pub(in crate::consumer_groups) async fn drop_abandoned_stages(self: Arc<Self>) {
        let lookup = Arc::downgrade(&self.lookup);
        self.metrics.instruments().observe_gauge(
            "kelda.coordinator.stages",
            "Stages of transactions in the consumer groups that this node coordinates.",
            move || Some(find_stages(&*lookup.upgrade()?).len() as i64),
        );
        let (mut directory, mut before) = (self.lookup.watch(), BTreeSet::new());
        loop {
            // Before the search, so that no new tenure is missed.
            directory.mark_unchanged();
            let tenures = watch_tenures(&self.lookup);
            let stages = find_stages(&self.lookup);
            self.ask_about(stages.intersection(&before).cloned().collect())
                .boxed()
                .await;
            if stages.is_empty() {
                // All only wait.
                tokio::select! {
                    () = self.coordinators.staged.notified() => {}
                    Ok(()) = directory.changed() => {}
                    true = any_change(tenures) => {}
                }
            }
            before = stages;
            sleep(SEARCH_INTERVAL).await;
        }
    }

    async fn ask_about(&self, mut stages: Vec<(TransactionId, String)>) {
        if stages.is_empty() {
            return;
        }
        let mut ids = Vec::from_iter(stages.iter().map(|it| it.0));
        ids.dedup();
        let ended = BTreeSet::from_iter(self.homes.ask(&ids).await);
        stages.retain(|it| ended.contains(&it.0));
        let dropping = stream::iter(stages).for_each_concurrent(DROPS_AT_ONCE, |(id, group)| async move {
            if let Err(error) = self.discard(id, &group).await {
                tracing::debug!(consumer_group = group, %error, "cannot drop the stage of an aborted transaction yet");
            }
        });
        dropping.await;
    }
}

/// Transaction and consumer group of each stage in the tables that this node coordinates.
fn find_stages(lookup: &TopicLookup) -> BTreeSet<(TransactionId, String)> {
    let mut stages = BTreeSet::new();
    for (_, tenure) in tenures(lookup) {
        for (name, rows) in tenure.table.table().groups("", "") {
            stages.extend(staged_transactions(rows).map(|id| (id, name.clone())));
        }
    }
    stages
}

fn watch_tenures(lookup: &TopicLookup) -> Vec<watch::Receiver<Option<Arc<Tenure>>>> {
    let directory = lookup.directory();
    let slots = directory
        .topic(GROUPS_TOPIC)
        .map(|it| it.slots())
        .unwrap_or_default();
    let watches = slots.iter().flatten().filter_map(|partition| {
        let mut tenure = partition.machine::<Coordinator>()?.tenure.clone();
        tenure.mark_unchanged();
        Some(tenure)
    });
    watches.collect()
}

/// False if all these coordinators have stopped.
async fn any_change(tenures: Vec<watch::Receiver<Option<Arc<Tenure>>>>) -> bool {
    let changes = tenures
        .into_iter()
        .map(|mut it| async move { it.changed().await.is_ok() });
    FuturesUnordered::from_iter(changes)
        .any(std::future::ready)
        .await
}

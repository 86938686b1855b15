//! The catalog's leader deletes the objects of deleted topics.
//!
//! A put may arrive after the deletion, and a node that is cut off goes on uploading. So the folder is emptied several times,
//! and the catalog forgets the topic only after all nodes have been in touch for a while.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kelda_consensus::Groups;
use kelda_proto::internal::v1::catalog_command::Command;
use kelda_tier::{Store, StoreError, names, notes};
use tokio::time::{Instant, sleep};

use super::{NAMES_AT_ONCE, Tier};

/// Least time between two rounds, however much changes.
const INTERVAL: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_secs(5);
/// It is longer than a put takes.
const LAST_PAUSE: Duration = Duration::from_secs(120);
/// Pauses between the passes over a folder.
const PAUSES: [Duration; 3] = [Duration::from_secs(2), Duration::from_secs(10), LAST_PAUSE];

/// The next pass over a topic's folder.
#[derive(Clone, Copy)]
struct Pass {
    number: usize,
    since: Instant,
    pause: Duration,
}

impl Pass {
    fn after(pause: Duration, number: usize) -> Self {
        Self {
            number,
            since: Instant::now(),
            pause,
        }
    }

    fn due_in(&self) -> Duration {
        self.pause.saturating_sub(self.since.elapsed())
    }
}

/// Runs until the broker ends.
pub(crate) async fn run(tier: Arc<Tier>, raft_groups: Groups, delay: Duration) {
    let (mut catalog, mut silent) = (tier.catalog.watch(), raft_groups.silent());
    let (mut leaders, mut probes) = (raft_groups.changes(), tier.changes());
    let mut passes = BTreeMap::<u64, Pass>::new();
    while catalog
        .wait_for(|it| !it.tier().deleted_topics.is_empty())
        .await
        .is_ok()
    {
        let first = Pass::after(delay, 0);
        passes = (tier.catalog.view().tier().deleted_topics.iter())
            .map(|id| (*id, passes.get(id).copied().unwrap_or(first)))
            .collect();
        // A node may have been silent while this task slept.
        let was_silent = silent.borrow_and_update().has_changed();
        for (topic, pass) in &mut passes {
            if pass.number == PAUSES.len() && (was_silent || !silent.borrow().is_empty()) {
                *pass = Pass::after(LAST_PAUSE, pass.number);
            } else if pass.due_in().is_zero()
                && tier.may_delete()
                && tier.catalog.group().may_lead()
            {
                *pass = run_pass(&tier, *topic, pass.number).await;
            }
        }
        sleep(INTERVAL).await;
        // `may_lead` can become true without a notification, and `led` cannot.
        let deletes = tier.catalog.group().led().is_some() && tier.may_delete();
        let next = passes.values().map(Pass::due_in).min().unwrap_or_default();
        // All only watch.
        tokio::select! {
            changed = catalog.changed() => if changed.is_err() { return; },
            _ = leaders.changed() => {}
            _ = probes.changed() => {}
            () = sleep(next), if deletes => {}
        }
    }
}

/// Returns the next pass, in case that the catalog keeps the topic.
async fn run_pass(tier: &Tier, topic: u64, number: usize) -> Pass {
    let folder = names::topic(&tier.catalog.view().tier().root, topic);
    let emptying = async {
        tier.check_no_conflict().await?;
        tier.with_store(|store| empty(store, folder)).await
    };
    if let Err(error) = emptying.await {
        tracing::warn!(topic_id = topic, %error, "cannot delete the objects of a deleted topic yet");
        // The next topic would most likely fail too.
        sleep(RETRY).await;
        return Pass::after(Duration::ZERO, number);
    }
    if let Some(pause) = PAUSES.get(number) {
        return Pass::after(*pause, number + 1);
    }
    // A directory that is not mounted looks empty too.
    if tier.confirm_store().await {
        tier.commit(Command::ForgetTieredTopic(topic)).await;
    }
    Pass::after(RETRY, number)
}

/// Deletes all objects in a folder. It spares foreign files, and the note that keeps an old disk from bringing the topic back.
async fn empty(store: Arc<dyn Store>, folder: String) -> Result<(), StoreError> {
    let mut after: Option<String> = None;
    loop {
        let listed = store.list(&folder, after.as_deref(), NAMES_AT_ONCE).await?;
        after = listed.get(NAMES_AT_ONCE - 1).map(|it| it.name.clone());
        let mut objects: Vec<_> = listed.into_iter().map(|it| it.name).collect();
        let is_note =
            |name: &str| notes::parse(name).is_some_and(|it| it.0 != notes::Kind::Deleted);
        objects.retain(|name| names::parse(name).is_some() || is_note(name));
        if !objects.is_empty() {
            store.delete(&objects).await?;
        }
        if after.is_none() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use kelda_consensus::peers::Peers;
    use kelda_proto::internal::v1::catalog_command::{DeleteTopic, ReportTier};
    use kelda_storage::{Config, Hooks, Storage};
    use kelda_types::NodeId;
    use tokio::time::timeout;

    use super::*;
    use crate::testing::{TOPIC, broker, commit, create, on};

    #[tokio::test]
    async fn a_node_that_may_not_delete_sleeps_while_objects_wait() {
        let (broker, mut tasks) = broker().await;
        tasks.shutdown().await;
        let report = Command::ReportTier(ReportTier {
            node: 1,
            origin: 1,
            marker: 7,
            ..ReportTier::default()
        });
        let mut creation = create(on(1));
        if let Command::CreateTopic(it) = &mut creation {
            it.config.get_or_insert_default().tiered = Some(true);
        }
        let deletion = Command::DeleteTopic(DeleteTopic {
            name: TOPIC.to_owned(),
            topic_id: 1,
            only_unopened: false,
            deleter: 0,
        });
        for command in [report, Command::PinTier(7), creation, deletion] {
            commit(&broker.catalog, command).await;
        }
        let tier = Arc::new(Tier::off(broker.catalog.clone(), NodeId(1)));
        let storage = Storage::open(Config::in_memory(), Hooks::default()).unwrap();
        let raft_groups = Groups::new(storage, Peers::alone());
        let mut task = Box::pin(run(tier, raft_groups, Duration::ZERO));
        let mut polls = 0;
        let counted = poll_fn(|context| {
            polls += 1;
            task.as_mut().poll(context)
        });
        assert!(timeout(INTERVAL * 6, counted).await.is_err());
        assert_eq!(broker.catalog.view().tier().deleted_topics, [1]);
        // The start, the first pause and the timeout take one each.
        assert!(polls <= 4, "{polls}");
    }
}

//! Says why a node does not serve: in its log, and to clients, whose calls would otherwise hang.

use std::time::Duration;

use tokio::{sync::watch, time::timeout};

use crate::consensus::{CatalogGroup, Groups};

pub(super) const ADMISSION: &str =
    "the node waits for a cluster to admit it: start the other nodes, or see its log";
pub(super) const CATALOG: &str =
    "the node waits for the catalog, which needs a majority of its voters: start the other nodes";
pub(super) const COPY: &str = "the node runs on a copy of its data directory, and waits until all other nodes have accepted that: start them, or see its log";
pub(super) const FOUNDERS: &str =
    "the node waits until as many nodes have joined as --bootstrap-expect says: start them";

/// Calls wait for a step of the start that is shorter than this.
pub(super) const BRIEF: Duration = Duration::from_secs(2);
/// How long a node is not ready before it warns, and before it warns again.
const WARN_AFTER: Duration = Duration::from_secs(10);
const WARN_AGAIN: Duration = Duration::from_secs(300);

/// The reason of the last step of the start that took long.
#[derive(Default)]
pub(super) struct Waiting(watch::Sender<&'static str>);

impl Waiting {
    pub(super) fn reason(&self) -> watch::Receiver<&'static str> {
        self.0.subscribe()
    }

    pub(super) fn is_refusing(&self) -> bool {
        !self.0.borrow().is_empty()
    }

    pub(super) fn refuse(&self, reason: &'static str) {
        tracing::info!(reason, "refusing calls until this node has started");
        self.0.send_replace(reason);
    }

    /// Runs a step of the start that needs other nodes. All other steps end by themselves, and calls wait for them.
    pub(super) async fn during<T>(&self, reason: &'static str, step: impl Future<Output = T>) -> T {
        let mut step = Box::pin(step);
        if let Ok(done) = timeout(BRIEF, &mut step).await {
            return done;
        }
        self.refuse(reason);
        step.await
    }
}

/// Warns while a node that has started lacks the majority of its cluster.
pub(super) async fn warn_of_minority(
    mut ready: watch::Receiver<bool>,
    catalog: CatalogGroup,
    groups: Groups,
) {
    while ready.wait_for(|ready| !ready).await.is_ok() {
        let mut patience = WARN_AFTER;
        while timeout(patience, ready.wait_for(|ready| *ready))
            .await
            .is_err()
        {
            let raft_group = catalog.group();
            // A removed node hears nobody either, but its cluster needs no recovery.
            let is_removed = groups.seems_removed() || catalog.view().node(groups.node()).is_none();
            if is_removed || raft_group.has_quorum() {
                continue;
            }
            let voters = raft_group.members().voters.into_iter();
            let silent = voters.filter(|node| groups.is_lost(*node));
            let silent: Vec<_> = silent.map(|node| raft_group.node_name(node).name).collect();
            tracing::warn!(
                silent = silent.join(", "),
                "this node is not ready, since it hears no majority of the catalog's voters: start them, or check the network; if they are lost for good, see `kelda cluster recover --help`"
            );
            patience = WARN_AGAIN;
        }
        if ready.has_changed().is_err() {
            return;
        }
    }
}

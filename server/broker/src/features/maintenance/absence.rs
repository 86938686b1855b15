//! Gets the current catalog whenever this node was away. Writes wait for it: see `consensus/quiet/absence.rs`.

use std::{sync::Arc, time::Duration};

use kelda_consensus::{CatalogGroup, Groups};
use tokio::time::{Instant, sleep};

use crate::directory::lookup::TopicLookup;

/// How long writes wait while most voters of the catalog are silent.
const SILENT_PATIENCE: Duration = Duration::from_secs(2);
/// How long they wait for voters that are heard, but elect nobody.
const ELECTION_PATIENCE: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the broker ends.
pub(crate) async fn catch_up(lookup: Arc<TopicLookup>, catalog: CatalogGroup, raft_groups: Groups) {
    loop {
        let absence = raft_groups.next_absence().await;
        // Both only watch.
        tokio::select! {
            () = lookup.catch_up() => {}
            () = out_of_reach(&catalog, &raft_groups) => tracing::info!(
                "this node reaches no leader of the catalog, and serves its partitions as it knew them"
            ),
        }
        raft_groups.end_absence(absence);
    }
}

/// Ends when no catalog is to be expected: partitions that have their own majority must work without it.
async fn out_of_reach(catalog: &CatalogGroup, raft_groups: &Groups) {
    let (began, silent) = (Instant::now(), raft_groups.silent());
    let mut heard = began;
    while raft_groups.seems_removed()
        || (heard.elapsed() < SILENT_PATIENCE && began.elapsed() < ELECTION_PATIENCE)
    {
        sleep(CHECK_INTERVAL).await;
        if catalog.group().has_quorum_without(&silent.borrow()) {
            heard = Instant::now();
        }
    }
}

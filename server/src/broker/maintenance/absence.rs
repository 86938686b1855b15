//! Gets the current catalog whenever this node was away. Writes wait for it: see `consensus/quiet/absence.rs`.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;

use crate::{broker::directory::lookup::TopicLookup, consensus::Groups};

const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Runs until the broker ends.
pub(in crate::broker) async fn catch_up(lookup: Arc<TopicLookup>, raft_groups: Groups) {
    loop {
        let absence = raft_groups.next_absence().await;
        let mut caught_up = lookup.catch_up();
        while timeout(WARN_INTERVAL, &mut caught_up).await.is_err() {
            tracing::warn!(
                "this node was away, and takes no writes until it reaches a leader of the catalog: start the other nodes"
            );
        }
        raft_groups.end_absence(absence);
    }
}

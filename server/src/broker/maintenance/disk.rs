//! The free-space floor: with less room no records are taken, because a full disk would stop the node.

use std::time::Duration;

use tokio::time::sleep_until;

use crate::{consensus::Groups, storage::Storage};

/// How often the disk is looked at though no records come: others may fill it, and make room.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while there is no room.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the other nodes told whether there is room here.
pub(in crate::broker) async fn watch(storage: Storage, raft_groups: Groups) {
    let mut is_short = storage.is_short();
    loop {
        // One that has failed ends the process, or the node stops.
        let _ = storage.room();
        let short = *is_short.borrow_and_update();
        raft_groups.peers().rooms().note(raft_groups.node(), short);
        let interval = if short { SHORT_INTERVAL } else { INTERVAL };
        // Both only watch.
        tokio::select! {
            _ = is_short.changed() => {}
            () = sleep_until(raft_groups.beat().next(interval)) => {}
        }
    }
}

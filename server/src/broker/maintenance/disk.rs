//! The free-space floor: with less free space no records are taken, because a full disk would stop the node.

use std::time::Duration;

use tokio::time::sleep_until;

use crate::{consensus::Groups, storage::Storage};

/// The disk is checked even if no records come, because other programs may fill it or free space.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while space is short.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);

/// Tells the other nodes whether this disk has free space.
pub(in crate::broker) async fn watch(storage: Storage, raft_groups: Groups) {
    let mut is_short = storage.is_short();
    loop {
        // One that has failed ends the process, or the node stops.
        let _ = storage.free_space();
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

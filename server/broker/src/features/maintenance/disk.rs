//! The free-space floor: with less free space no records are taken, so that trims and deletions still have room.

use std::{sync::Arc, time::Duration};

use kelda_consensus::Groups;
use kelda_storage::Storage;
use tokio::{sync::watch::Receiver, time::sleep_until};

use crate::directory::{self, Directory};

/// The disk is checked even if no records come, because other programs may fill it or free space.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while space is short.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);

/// Tells the other nodes whether this disk has free space, and purges at once while it has not.
pub(crate) async fn watch(
    storage: Storage,
    raft_groups: Groups,
    directory: Receiver<Arc<Directory>>,
) {
    let mut is_short = storage.is_short();
    loop {
        let is_full = raft_groups.full_disk().is_some();
        let short = *is_short.borrow_and_update();
        let rooms = raft_groups.peers().rooms();
        rooms.note(raft_groups.node(), short);
        rooms.note_full(raft_groups.node(), is_full);
        if short {
            let directory = Arc::clone(&directory.borrow());
            for log in directory.topics().flat_map(|it| directory::logs(it)) {
                log.check_purged();
            }
        }
        let interval = if short { SHORT_INTERVAL } else { INTERVAL };
        // Both only watch.
        tokio::select! {
            _ = is_short.changed() => {}
            () = sleep_until(raft_groups.beat().next(interval)) => {}
        }
    }
}

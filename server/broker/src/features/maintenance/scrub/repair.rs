//! What a node can do about damage without other replicas, whoever has found it.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::{Replica, Scrubber, StorageEnded};

/// Pause before a replica is read again after an error. It also gathers the news of many replicas into one look at them all.
const PAUSE: Duration = Duration::from_secs(1);
/// When a replica is tried again that still counts as damaged.
const RETRY: Duration = Duration::from_secs(30);

impl Scrubber {
    /// Replaces a damaged log of the catalog or of a table by a snapshot from memory. After a restart, a table would be lost.
    pub(super) async fn replace_damaged_logs(&self) {
        let is_in_memory = |it: &Replica| it.offsets().is_none();
        let mut damages = self.storage.damages();
        loop {
            let damaged = self.damaged(is_in_memory);
            join_all(damaged.iter().map(replace_log)).await;
            let retry = if damaged.is_empty() {
                Duration::MAX
            } else {
                RETRY
            };
            drop(damaged);
            let pause = self.directory.borrow().pause();
            sleep(pause).await;
            let _ = timeout(retry, damages.changed()).await;
        }
    }

    /// Scrubs a sole replica out of turn after a failed read. Either the error has passed, or the scrub finds out which
    /// records are damaged.
    pub(super) async fn confirm_damage(&self) -> Result<(), StorageEnded> {
        let is_due = |it: &Replica| {
            let raft_group = it.raft_group();
            raft_group.store().is_damage_unconfirmed() && raft_group.members().voters.len() == 1
        };
        let (mut damages, mut pace) = (self.storage.damages(), self.pace());
        loop {
            sleep(PAUSE).await;
            let mut retry = Duration::MAX;
            for replica in self.damaged(is_due) {
                self.storage.close_sealed();
                let mut walk = replica.walk(None);
                while walk.step(&self.metrics, &mut pace).await? {
                    pace.rest().await;
                }
                retry = RETRY;
            }
            let _ = timeout(retry, damages.changed()).await;
        }
    }

    /// The running replicas that count as damaged, and are `meant`.
    fn damaged(&self, meant: impl Fn(&Replica) -> bool) -> Vec<Replica> {
        let all = self.running().into_iter().filter_map(|id| self.replica(id));
        all.filter(|it| it.raft_group().store().damage().is_some() && meant(it))
            .collect()
    }
}

async fn replace_log(replica: &Replica) {
    let ((topic, partition), raft_group) = (replica.name(), replica.raft_group());
    match raft_group.replace_log().await {
        // The damaged entry is not applied yet.
        Ok(()) if raft_group.store().damage().is_some() => {}
        Ok(()) => {
            tracing::warn!(topic, partition, raft_group = %raft_group.id(), "damaged log was replaced by a snapshot: nothing is lost");
        }
        Err(error) => {
            tracing::warn!(topic, partition, raft_group = %raft_group.id(), %error, "cannot replace a damaged log by a snapshot yet");
        }
    }
}

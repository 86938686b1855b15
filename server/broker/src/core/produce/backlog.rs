//! Refuses produces to a full partition of a topic that keeps its records until they are settled.

use std::time::Duration;

use kelda_proto::internal::v1::SessionStamp;
use kelda_types::lock::Locked as _;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use crate::{Error, log::Log};

/// A refusal rests on a check that is no older, and a produce waits no longer for one.
const FRESH: Duration = Duration::from_secs(2);

/// Connects produces with the task in `retention/deleting.rs` that frees space for them.
#[derive(Default)]
pub(crate) struct BacklogGate {
    /// A log is filling up.
    pub(crate) wanted: Notify,
    /// The task has checked all such logs.
    pub(crate) checked: Notify,
}

/// Whether settled records should go now, and not at the next regular check.
pub(crate) fn is_filling(log: &Log, limit_bytes: u64) -> bool {
    bytes(log) >= limit_bytes / 2
}

fn bytes(log: &Log) -> u64 {
    // A publish cannot be refused, so a stage takes its room at once.
    log.raft_group.view().stages.bytes + unsettled_bytes(log)
}

/// Whether open transactions have most of a backlog that would not be full without them.
fn is_mostly_staged(log: &Log, limit_bytes: u64) -> bool {
    unsettled_bytes(log) < limit_bytes.min(log.raft_group.view().stages.bytes)
}

fn unsettled_bytes(log: &Log) -> u64 {
    let (view, start_bytes) = (log.raft_group.view(), log.backlog.locked().start_bytes);
    if view.log_start == view.end {
        return 0;
    }
    // A replica that is behind delays the purge, and must not stop the producers.
    let stored = log.retained_bytes();
    stored.min(view.end_bytes.saturating_sub(start_bytes))
}

impl BacklogGate {
    /// Fails if one of these logs is full.
    pub(super) async fn admit(
        &self,
        mut logs: Vec<&Log>,
        limit_bytes: u64,
        is_held: bool,
        session: Option<&SessionStamp>,
    ) -> Result<(), Error> {
        if let Some(session) = session {
            // A repeat adds no record, and its producer must learn that the first time has succeeded.
            logs.retain(|log| match session.records {
                Some(_) => log.raft_group.first_append(session).is_none(),
                None => {
                    log.raft_group.last_sequence(&session.id, session.epoch)
                        < Some(session.sequence)
                }
            });
        }
        let deadline = Instant::now() + FRESH;
        loop {
            let checked = self.checked.notified();
            if logs.iter().any(|log| is_filling(log, limit_bytes)) {
                self.wanted.notify_one();
            }
            let Some(log) = logs.iter().find(|log| bytes(log) >= limit_bytes) else {
                return Ok(());
            };
            let is_fresh = log
                .backlog
                .locked()
                .checked
                .is_some_and(|it| it.elapsed() < FRESH);
            if is_fresh || timeout_at(deadline, checked).await.is_err() {
                let is_staged = is_mostly_staged(log, limit_bytes);
                let mut backlog = log.backlog.locked();
                if !is_fresh {
                    // The produces behind this one must not wait as long each.
                    backlog.checked = Some(Instant::now());
                }
                return Err(Error::BacklogFull {
                    topic: log.topic.clone(),
                    partition: log.number,
                    limit_bytes,
                    group: backlog.group.clone().filter(|_| !is_staged),
                    is_held,
                    is_staged,
                });
            }
        }
    }
}

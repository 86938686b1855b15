//! Takes expired idempotency keys out of a partition's snapshot. Otherwise they would stay until retention moves on.

use std::{io, ops::ControlFlow, sync::Arc};

use kelda_machine::partition::shedding::{NeededKeys, Trial};
use kelda_storage::EntryKind;
use kelda_types::LogIndex;
use tokio::sync::OwnedSemaphorePermit;

use crate::{
    LogId, PartitionGroup, encode,
    machines::{Extent, RetentionPoint},
    purge::command_of,
};

/// Entries that a trial reads in one purge. A window of days can have millions, and the next purge must not wait for them.
pub(crate) const SLICE_ENTRIES: u64 = if cfg!(test) { 32 } else { 32_768 };
/// Trials of a node that go on over several purges. Each holds two copies of its partition's keys meanwhile.
pub(crate) const LONG_TRIALS_AT_ONCE: usize = 2;

/// How far a partition is with its snapshot.
#[derive(Debug, Default)]
pub(crate) struct Shedding {
    /// The last retention point that has shed the keys that it can.
    done_at: Option<LogId>,
    paused: Option<Attempt>,
}

#[derive(Debug)]
struct Attempt {
    /// The retention point that it began at.
    point: Option<LogId>,
    /// The last entry that the trial has applied.
    at: Option<LogId>,
    trial: Trial,
    /// The first trial finds the keys that the second must keep.
    is_second: bool,
    permit: Option<OwnedSemaphorePermit>,
}

impl Attempt {
    fn new(point: &RetentionPoint, needed: NeededKeys) -> Result<Self, io::Error> {
        Ok(Self {
            point: point.at,
            at: point.at,
            trial: Trial::new(point.partition()?, needed),
            is_second: false,
            permit: None,
        })
    }
}

/// The index of the last entry of the slice after an entry.
fn slice_end(after: Option<LogId>) -> u64 {
    after.map_or(0, |it| it.index) + SLICE_ENTRIES
}

impl PartitionGroup {
    /// Does so once for each retention point, when the partition has forgotten all its keys. Returns false if the next purge
    /// has to go on with it.
    pub(super) async fn shed_keys(
        &self,
        now: &Extent,
        shedding: &mut Shedding,
    ) -> Result<bool, io::Error> {
        let point = self.point();
        let paused = shedding.paused.take().filter(|it| it.point == point.at);
        let is_stored = self.group().purged() == point.at.map(|id| LogIndex(id.index));
        let is_due = point.key_bytes() > 0
            && is_stored
            && shedding.done_at != point.at
            && (self.machine().partition()).has_forgotten_keys(point.keys_due_ms);
        let Some(LogIndex(last)) = now.applied.filter(|_| is_due || paused.is_some()) else {
            return Ok(true);
        };
        let mut attempt = match paused {
            Some(attempt) => attempt,
            None if last <= slice_end(point.at) => Attempt::new(&point, NeededKeys::default())?,
            None => match Arc::clone(&self.long_trials).try_acquire_owned() {
                Ok(permit) => Attempt {
                    permit: Some(permit),
                    ..Attempt::new(&point, NeededKeys::default())?
                },
                Err(_) => return Ok(false),
            },
        };
        while self.apply_slice(&mut attempt, last).await? {
            if !attempt.trial.is_over() {
                // At `last`, the entry that forgot the last key was applied after `now`.
                shedding.paused = Some(attempt).filter(|it| it.permit.is_some());
                return Ok(false);
            }
            attempt = match attempt.trial.finish() {
                Ok(lean) => {
                    let membership = point.membership.clone();
                    let lean = RetentionPoint::new(point.at, membership, &lean);
                    self.replace_snapshot(lean).await?;
                    break;
                }
                Err(_) if attempt.is_second => break,
                Err(needed) => Attempt {
                    is_second: true,
                    permit: attempt.permit,
                    ..Attempt::new(&point, needed)?
                },
            };
        }
        shedding.done_at = point.at;
        Ok(true)
    }

    /// Applies the next entries, until the trial is over. Returns false if it stops at damage.
    async fn apply_slice(&self, attempt: &mut Attempt, last: u64) -> Result<bool, io::Error> {
        let Attempt { at, trial, .. } = attempt;
        let (after, last) = (*at, last.min(slice_end(*at)));
        let walking = self.walk(after, last, |head| {
            if head.kind == EntryKind::Command {
                let (command, part_bytes) = command_of(head)?;
                trial.apply(head.id.index, &command, &part_bytes);
            }
            *at = Some(encode::log_id(head.id)?);
            Ok(match trial.is_over() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            })
        });
        walking.await
    }

    async fn replace_snapshot(&self, point: RetentionPoint) -> Result<(), io::Error> {
        // No snapshot is installed meanwhile.
        let raft = &self.group().raft;
        let replacing =
            raft.with_state_machine(move |applying| Box::pin(applying.replace_snapshot(point)));
        replacing.await.map_err(io::Error::other)?
    }
}

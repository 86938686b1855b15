//! Takes expired idempotency keys out of a partition's snapshot. Otherwise they would stay until retention moves on.

use std::{io, ops::ControlFlow};

use kelda_machine::partition::shedding::{NeededKeys, Trial};
use kelda_storage::EntryKind;
use kelda_types::LogIndex;

use crate::{
    LogId, PartitionGroup,
    machines::{Extent, RetentionPoint},
    purge::command_of,
};

impl PartitionGroup {
    /// Does so once for each retention point, when the partition has forgotten all its keys. `shed_at` is the last such point.
    pub(super) async fn shed_keys(
        &self,
        now: &Extent,
        shed_at: &mut Option<LogId>,
    ) -> Result<(), io::Error> {
        let point = self.machine().retention_point().clone();
        let is_stored = self.group().purged() == point.at.map(|id| LogIndex(id.index));
        let is_due = point.key_bytes() > 0
            && is_stored
            && *shed_at != point.at
            && (self.machine().partition()).has_forgotten_keys(point.keys_due_ms);
        let Some(last) = now.applied.filter(|_| is_due) else {
            return Ok(());
        };
        let mut needed = NeededKeys::default();
        // The first trial finds the keys that the second must keep.
        for _ in 0..2 {
            let mut trial = Trial::new(point.partition()?, needed);
            let walking = self.walk(point.at, last.0, |head| {
                if head.kind == EntryKind::Command {
                    let (command, part_bytes) = command_of(head)?;
                    trial.apply(head.id.index, &command, &part_bytes);
                }
                Ok(match trial.is_over() {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                })
            });
            if !walking.await? {
                break;
            }
            if !trial.is_over() {
                // The entry that forgot the last key was applied after `now`.
                return Ok(());
            }
            needed = match trial.finish() {
                Ok(lean) => {
                    let membership = point.membership.clone();
                    let lean = RetentionPoint::new(point.at, membership, &lean);
                    self.replace_snapshot(lean).await?;
                    break;
                }
                Err(needed) => needed,
            };
        }
        *shed_at = point.at;
        Ok(())
    }

    async fn replace_snapshot(&self, point: RetentionPoint) -> Result<(), io::Error> {
        // No snapshot is installed meanwhile.
        let raft = &self.group().raft;
        let replacing =
            raft.with_state_machine(move |applying| Box::pin(applying.replace_snapshot(point)));
        replacing.await.map_err(io::Error::other)?
    }
}

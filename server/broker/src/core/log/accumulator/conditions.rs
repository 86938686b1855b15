//! Checks the conditions of writes to keys, while no entry of the partition is on its way (ADR 0057).
//!
//! A write that passes names the end of the log that it was checked against, and the machine rejects it if the log has moved on.
//! A write that fails is a read, so it needs the lease. Its refusal goes through the log only if an earlier attempt could
//! still pass.

use std::collections::HashSet;

use kelda_machine::{key_index::holds, partition::Outcome};
use kelda_proto::batch::{Records, Rules, queue_fields, value_of};
use kelda_types::Offset;

use super::{Inner, queue::Taken};
use crate::{
    Error, TableError,
    log::{
        keys::KeyHasher,
        pending::{Failure, Pending, placed},
    },
};

/// What the one record of a write does to its key.
struct Change {
    hash: u128,
    deletes: bool,
}

impl Inner {
    /// Answers the writes whose condition fails. Those that pass go first in the entry, so its other batches cannot change their
    /// keys before them. The lead must have been confirmed just now.
    pub(super) async fn check_conditions(&self, taken: &mut Taken) {
        let batches = std::mem::take(&mut taken.batches).into_iter();
        let (writes, others): (Vec<_>, Vec<_>) = batches.partition(Pending::is_conditional);
        let index = self.index();
        let changes: Vec<_> = writes.iter().map(|it| change(it, index.hasher())).collect();
        let hashes: Vec<_> = changes.iter().map(|it| it.hash).collect();
        let (end, revisions) = match index.revisions(&hashes).await {
            Ok(found) => found,
            Err(error) => {
                let failure = Failure::Broker(Box::new(error));
                writes.into_iter().for_each(|it| it.fail(failure.clone()));
                taken.batches = others;
                return;
            }
        };
        let (mut written, mut deleted, mut deferred) = (HashSet::new(), HashSet::new(), Vec::new());
        for ((write, change), revision) in writes.into_iter().zip(changes).zip(revisions) {
            let revision = match revision {
                Ok(revision) => revision,
                Err(error) => {
                    write.fail(Failure::Broker(Box::new(error)));
                    continue;
                }
            };
            let condition = write.key_condition.unwrap_or_default();
            // A present key stays so, whichever of the puts before this write are stored.
            let survives_puts = condition.is_present && condition.revision.is_none();
            if !holds(condition, revision) {
                taken
                    .refused
                    .extend(self.answer_mismatch(write, revision, end));
            } else if written.insert(change.hash)
                || (survives_puts && !deleted.contains(&change.hash))
            {
                deleted.extend(change.deletes.then_some(change.hash));
                taken.batches.push(write);
            } else {
                // The write before it may still be rejected.
                deferred.push(write);
            }
        }
        taken.checked_end = Some(end);
        taken.batches.extend(others);
        self.queue().put_back(deferred, taken.term);
    }

    /// The key may have been changed by an earlier attempt of the same write. Returns a write whose answer must wait for an entry.
    fn answer_mismatch(
        &self,
        write: Pending,
        revision: Option<Offset>,
        end: Offset,
    ) -> Option<(Pending, Option<Offset>)> {
        let first = match (&write.session, &write.idempotency) {
            (Some(session), _) => self
                .raft_group
                .first_append(session)
                .map(Outcome::duplicate),
            (_, Some(stamp)) => self.raft_group.known_outcome(stamp, 1),
            (None, None) => None,
        };
        let topic_id = self.key.topic_id;
        let mismatch = Error::Table(TableError::RevisionMismatch { revision, topic_id });
        // No key returns to a revision that the log has passed.
        let wanted = write.key_condition.and_then(|it| it.revision);
        let may_hold_later = wanted.is_none_or(|it| it >= i64::from(end));
        match first {
            Some(outcome) => write.respond(placed(outcome, 0)),
            None if may_hold_later && write.may_repeat() && self.raft_group.notes_refusals() => {
                return Some((write, revision));
            }
            None => write.fail(Failure::Broker(Box::new(mismatch))),
        }
        None
    }
}

fn change(write: &Pending, hasher: &KeyHasher) -> Change {
    let batch = &write.batch;
    let mut records = Records::new(batch.compression, &batch.records, &Rules::default()).ok();
    let record = records.as_mut().and_then(|it| it.next_record().ok()?);
    let encoded = record.map(|(encoded, _)| encoded).unwrap_or_default();
    Change {
        hash: hasher.hash(queue_fields(encoded).key.unwrap_or_default()),
        deletes: value_of(encoded).is_none(),
    }
}

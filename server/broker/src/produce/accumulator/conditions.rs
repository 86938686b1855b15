//! Checks the conditions of writes to keys, while no entry of the partition is on its way (ADR 0057).
//!
//! A write that passes names the end of the log that it was checked against, and the machine rejects it if the log has moved on.
//! A write that fails is a read, so it needs the lease and no entry.

use std::collections::HashSet;

use kelda_machine::{key_index::holds, partition::Outcome};
use kelda_proto::batch::{Records, Rules, queue_fields};
use kelda_types::Offset;

use super::{Inner, queue::Taken};
use crate::{
    Error, TableError,
    produce::pending::{Failure, Pending, placed},
    tables::hash::KeyHasher,
};

impl Inner {
    /// Answers the writes whose condition fails. Those that pass go first in the entry, so its other batches cannot change their
    /// keys before them. The lead must have been confirmed just now.
    pub(super) async fn check_conditions(&self, taken: &mut Taken) {
        let batches = std::mem::take(&mut taken.batches).into_iter();
        let (writes, others): (Vec<_>, Vec<_>) = batches.partition(Pending::is_conditional);
        let index = self.index();
        let hashes: Vec<_> = writes.iter().map(|it| hash(it, &index.hasher)).collect();
        let looking = index.current_soon(|loaded| {
            let revisions = hashes.iter().map(|hash| loaded.keys.revision(*hash));
            (loaded.end, revisions.collect::<Vec<_>>())
        });
        let (end, revisions) = match looking.await {
            Ok(found) => found,
            Err(error) => {
                let failure = Failure::Broker(Box::new(error));
                writes.into_iter().for_each(|it| it.fail(failure.clone()));
                taken.batches = others;
                return;
            }
        };
        let (mut written, mut deferred) = (HashSet::new(), Vec::new());
        for (write, (hash, revision)) in writes.into_iter().zip(hashes.into_iter().zip(revisions)) {
            if write.key_condition.is_some_and(|it| !holds(it, revision)) {
                self.answer_mismatch(write, revision);
            } else if written.insert(hash) {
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

    /// The key may have been changed by an earlier attempt of the same write.
    fn answer_mismatch(&self, write: Pending, revision: Option<Offset>) {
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
        match first {
            Some(outcome) => write.respond(placed(outcome, 0)),
            None => write.fail(Failure::Broker(Box::new(mismatch))),
        }
    }
}

/// The hash of the key of its one record.
fn hash(write: &Pending, hasher: &KeyHasher) -> u128 {
    let batch = &write.batch;
    let mut records = Records::new(batch.compression, &batch.records, &Rules::default()).ok();
    let record = records.as_mut().and_then(|it| it.next_record().ok()?);
    let key = record.and_then(|(encoded, _)| queue_fields(encoded).key);
    hasher.hash(key.unwrap_or_default())
}

//! Unique jobs: an unsettled record of a queue may hold a key, which no other job of its topic gets meanwhile (ADR 0061).
//!
//! Whether a key is held follows from the state of its record, so no way of settling has to know of keys. The row of a key goes
//! with the write that settles its record.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;
use kelda_proto::internal::v1::{JobClaim, UniqueJob};

use super::{
    ConsumerGroup, Key, PartitionId, Refusal,
    queue::{At, CHUNK_RECORDS, State},
    rows::is_counter,
};
use crate::{Invalid, ensure};

/// About the size of a key's row in the table.
const ROW_BYTES: usize = 112;

/// The id of a topic and the hash of a key. So the producers of one topic cannot block or probe the keys of another.
pub(super) type UniqueKey = (u64, Bytes);

fn key_of(claim: &JobClaim) -> UniqueKey {
    (claim.topic_id, claim.key_hash.clone())
}

/// The keys of one queue, as hashes.
#[derive(Clone, Debug, Default)]
pub(super) struct UniqueKeys {
    holders: BTreeMap<UniqueKey, At>,
    by_record: BTreeMap<At, Bytes>,
    /// Holders that the queue has not read. It can pass these without a change of their chunk.
    unread: BTreeSet<At>,
}

impl UniqueKeys {
    fn insert(&mut self, hash: &Bytes, at: At) {
        // A slice would keep its whole message in memory.
        let hash = Bytes::copy_from_slice(hash);
        self.holders.insert((at.0.topic.0, hash.clone()), at);
        self.by_record.insert(at, hash);
        self.unread.insert(at);
    }

    fn holders_in(&self, id: PartitionId, offsets: Range<i64>) -> impl Iterator<Item = At> {
        let range = (id, offsets.start)..(id, offsets.end);
        self.by_record.range(range).map(|(at, _)| *at)
    }

    pub(super) fn row(&self, key: &UniqueKey) -> Option<UniqueJob> {
        let (id, offset) = *self.holders.get(key)?;
        Some(UniqueJob {
            claim: Some(JobClaim {
                topic_id: id.topic.0,
                key_hash: key.1.clone(),
            }),
            partition: id.number.0,
            offset,
        })
    }

    pub(super) fn restore(&mut self, job: UniqueJob) -> Result<Key, Invalid> {
        let claim = job.claim.unwrap_or_default();
        let at = (PartitionId::new(claim.topic_id, job.partition), job.offset);
        let is_sound = is_counter(job.offset) && !self.by_record.contains_key(&at);
        ensure(is_sound, "a unique key has no record of its own")?;
        self.insert(&claim.key_hash, at);
        Ok(Key::UniqueJob(key_of(&claim)))
    }
}

impl ConsumerGroup {
    /// Fails unless a new job may take this key.
    pub(super) fn check_claim(&self, claim: &JobClaim) -> Result<(), Refusal> {
        self.check_exists()?;
        if !self.is_queue() {
            return Err(Refusal::OtherMode(self.settings.mode()));
        }
        let first = PartitionId::new(claim.topic_id, 0);
        if !self.partitions.contains_key(&first) {
            return Err(Refusal::NotRead);
        }
        let holders = &self.unique.holders;
        if let Some(&(id, offset)) = holders.get(&key_of(claim))
            && self.is_job_pending((id, offset))
        {
            let partition = id.number.0;
            return Err(Refusal::DuplicateJob { partition, offset });
        }
        // Not the budget of the records: keys that filled it would keep the queue from reading their jobs.
        let limit = self.budget_for(holders.len() * ROW_BYTES) / ROW_BYTES;
        if holders.len() >= limit {
            let what = "unsettled unique jobs";
            return Err(Refusal::Limit { what, limit });
        }
        Ok(())
    }

    /// Gives the key to the job at this offset, unless a worker has settled that already.
    pub(super) fn hold_claim(&mut self, claim: &JobClaim, partition: i32, offset: i64) {
        let at = (PartitionId::new(claim.topic_id, partition), offset);
        if !is_counter(offset) || !self.is_job_pending(at) {
            return;
        }
        if let Some(settled) = self.unique.holders.get(&key_of(claim)) {
            self.free_unique_key(*settled);
        }
        // After a forced recovery, a log may use the offset of a lost job again.
        self.free_unique_key(at);
        self.unique.insert(&claim.key_hash, at);
        self.changed.insert(Key::UniqueJob(key_of(claim)));
        // The next coordinator frees the keys of a deleted topic only in the partitions that have a row.
        self.changed.insert(Key::Position(at.0));
    }

    /// Frees the keys of the jobs that the unwritten changes have settled.
    pub(super) fn free_unique_keys(&mut self) {
        let unique = &self.unique;
        if unique.holders.is_empty() {
            return;
        }
        let mut touched = Vec::new();
        for &(id, first) in &self.queue.changed {
            touched.extend(unique.holders_in(id, first..first + CHUNK_RECORDS));
        }
        for key in &self.changed {
            let &Key::Position(id) = key else { continue };
            match self.partitions.get(&id).map(|it| it.next().unwrap_or(0)) {
                Some(next) => touched.extend(unique.unread.range((id, 0)..(id, next))),
                None => touched.extend(unique.holders_in(id, 0..i64::MAX)),
            }
        }
        for at in touched {
            if !self.is_job_pending(at) {
                self.free_unique_key(at);
            } else if self.queue.state(at).is_some() {
                self.unique.unread.remove(&at);
            } else {
                self.unique.unread.insert(at);
            }
        }
    }

    fn free_unique_key(&mut self, at: At) {
        if let Some(hash) = self.unique.by_record.remove(&at) {
            let key = (at.0.topic.0, hash);
            self.unique.holders.remove(&key);
            self.unique.unread.remove(&at);
            self.changed.insert(Key::UniqueJob(key));
        }
    }

    /// Whether a record waits or runs.
    fn is_job_pending(&self, at: At) -> bool {
        match (self.partitions.get(&at.0), self.queue.state(at)) {
            // The jobs of a restored topic are judged when it opens.
            (None, _) => self.staged.has(at.0),
            (_, Some(State::Cancelled)) => false,
            (_, Some(_)) => true,
            (Some(partition), None) => partition.next() <= Some(at.1),
        }
    }
}

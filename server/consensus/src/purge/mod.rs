//! Deleting the front of a group's log once no reader needs it (ADR 0036). [`Partition::keep_from`] says how far it may go.
//!
//! Crash order: the trim is committed first, so readers no longer see the records; then the snapshot at the retention
//! point and the purge go to disk in one transaction; the rows go last. A crash in between is finished by the next run.

use std::{io, ops::ControlFlow, sync::Arc, time::Duration};

use kelda_machine::partition::Partition;
use kelda_proto::internal::v1::PartitionCommand;
use kelda_storage::{self as storage, EntryHead, EntryKind, Search};
use kelda_types::{LogIndex, Offset};
use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use super::{
    Group, LogId, PartitionGroup, StoredMembership,
    encode::{self, Invalid},
    machines::{Extent, RetentionPoint},
};

/// Entry heads that one step reads. A head describes up to some thousand batches.
const STEP_ENTRIES: usize = 64;
/// Fewer entries before a partition's first record stay. Every new partition has two, and a commit for each of thousands of
/// partitions keeps a core busy for half a minute.
const FIRST_ENTRIES_KEPT: u64 = 16;
/// Trimmed entries after the last saved state stay while they are at most this part of the retained bytes.
const REMAINDER_PART: u64 = 16;
/// A snapshot has all idempotency keys. So trimmed entries also stay while there are this many keys for each of them,
const KEYS_PER_ENTRY: u64 = 64;
/// and while their batches have at most so many bytes for each key.
const BYTES_PER_KEY: u64 = 4;
/// Reads of all purges of a node at a time: thousands of partitions may be trimmed together.
pub(super) const READS_AT_ONCE: usize = 8;
/// How long a snapshot and a purge may take.
const PURGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The trimmed front of a log, as far as its offset rows can be read.
#[derive(Default)]
struct Trimmed {
    /// Index of an entry that holds no visible record and has none in front of it.
    last: Option<u64>,
    bytes: u64,
}

impl PartitionGroup {
    /// Deletes entries in front of the first one that holds a visible record. Returns whether it has deleted any.
    ///
    /// Storage is not asked again as long as nothing was applied since: most partitions are idle most of the time.
    pub async fn purge(&self) -> Result<bool, io::Error> {
        let mut purged = self.machine().purging.lock().await;
        let now = self.extent();
        if purged.done_at == Some(now) {
            return Ok(false);
        }
        let mut trimmed = self.trimmed(&now).await?;
        trimmed.last = trimmed.last.min(now.view.keep_from.index.0.checked_sub(1));
        self.move_point(&now, &trimmed).await?;
        let point = self.point();
        let at = point.at;
        let (upto, start_bytes) = if self.machine().may_purge(point.position()) {
            (at.map(|id| id.index), trimmed.bytes.max(point.end_bytes))
        } else {
            (trimmed.last, trimmed.bytes)
        };
        let upto = upto.filter(|upto| self.group().purged() < Some(LogIndex(*upto)));
        if let (Some(at), Some(upto)) = (at, upto) {
            self.group().purge_with(at, upto).await?;
        }
        self.machine()
            .note_purge(at.filter(|_| upto.is_some()), start_bytes);
        let is_done = self.shed_keys(&now, &mut purged.shedding).await?;
        self.machine().count_keys();
        // For a new snapshot, and for the purge of an earlier call that was dropped.
        self.group().wait_for_purge().await?;
        purged.done_at = is_done.then_some(now);
        Ok(upto.is_some())
    }

    /// Whether [`PartitionGroup::purge`] has anything to check; `None` while it runs.
    pub fn is_purge_due(&self) -> Option<bool> {
        let purged = self.machine().purging.try_lock().ok()?;
        Some(purged.done_at != Some(self.extent()))
    }

    /// Where the log is now.
    fn extent(&self) -> Extent {
        let data = self.group().raft.data_metrics();
        let applied = data.borrow_watched().last_applied;
        // The view is read last, so it has all records up to `applied`.
        Extent {
            applied: applied.map(|id| LogIndex(id.index)),
            view: self.view(),
            // A new replica could not copy a damaged entry, trimmed or not.
            is_urgent: self.group().peers.rooms().lacks_here() || self.store().damage().is_some(),
        }
    }

    pub(super) fn point(&self) -> RetentionPoint {
        self.machine().retention_point().clone()
    }

    /// By the appended records alone.
    async fn trimmed(&self, now: &Extent) -> Result<Trimmed, storage::Error> {
        let start = now.view.keep_from.offset;
        if start == now.view.end {
            let last = now.applied.map(|index| index.0);
            return Ok(Trimmed {
                last: last.filter(|last| start > Offset(0) || *last >= FIRST_ENTRIES_KEPT),
                bytes: now.view.end_bytes,
            });
        }
        if start == Offset(0) {
            return Ok(Trimmed::default());
        }
        let _reading = self.purge_reads.acquire().await;
        let rows = self.store().bracket(Search::Contains(start)).await?;
        // If the row of the first visible batch is lost, that batch may be in the same entry as the one before.
        let first = rows
            .after
            .filter(|row| row.base_offset <= start)
            .or(rows.before);
        // Without a row before, nothing was trimmed since the last purge.
        let known = self
            .machine()
            .start_bytes()
            .min(rows.after.map_or(u64::MAX, |row| row.end_bytes));
        Ok(Trimmed {
            last: first.and_then(|row| row.index.0.checked_sub(1)),
            bytes: rows.before.map_or(known, |row| row.end_bytes),
        })
    }

    /// Moves the retention point to the last saved state that the log may be purged to, and further if that would free too little.
    async fn move_point(&self, now: &Extent, trimmed: &Trimmed) -> Result<(), io::Error> {
        let (machine, keep_from) = (self.machine(), now.view.keep_from);
        machine.advance(machine.saved_before(keep_from).unwrap_or_default());
        let RetentionPoint {
            at,
            end_bytes,
            carried_bytes,
            ..
        } = self.point();
        let Some(last) = trimmed
            .last
            .filter(|last| at.map(|id| id.index) < Some(*last))
        else {
            return Ok(());
        };
        let obsolete = machine.partition().obsolete_carried_bytes();
        let remainder = trimmed
            .bytes
            .saturating_sub(end_bytes)
            .saturating_add(obsolete.saturating_sub(carried_bytes));
        let keys = machine.partition().key_count();
        let entries = last - at.map_or(0, |id| id.index);
        if !now.is_urgent && entries < keys / KEYS_PER_ENTRY && remainder <= keys * BYTES_PER_KEY {
            return Ok(());
        }
        let has_no_record = now.view.log_start == now.view.end
            || keep_from.offset.min(now.view.tier.uploaded_end) == now.view.end;
        if has_no_record && machine.advance(self.newest_state().await?) {
            return Ok(());
        }
        let retained = now.view.end_bytes.saturating_sub(trimmed.bytes);
        let may_stay = !now.is_urgent && remainder <= retained / REMAINDER_PART;
        // Twice, since a read error may pass, and the way around damage holds up new replicas.
        if may_stay || self.replay(last).await? || self.replay(last).await? {
            return Ok(());
        }
        // One of several replicas is replaced instead, so that it can always give another a snapshot.
        if self
            .group()
            .members()
            .voters
            .iter()
            .eq([&self.group().seat.node()])
        {
            machine.advance_unchecked(match machine.saved_after(keep_from) {
                Some(saved) => saved,
                None => self.newest_state().await?,
            });
        }
        Ok(())
    }

    async fn newest_state(&self) -> Result<RetentionPoint, io::Error> {
        let machine = Arc::clone(&self.machine);
        // Nothing is applied meanwhile.
        let taking = self.group().raft.with_state_machine(move |applying| {
            let (at, membership) = applying.position();
            let point = RetentionPoint::new(at, membership, &machine.partition());
            Box::pin(async move { point })
        });
        taking.await.map_err(io::Error::other)
    }

    /// Moves the retention point to an entry, by applying the heads in between again. Returns false if it stops at damage.
    async fn replay(&self, last: u64) -> Result<bool, io::Error> {
        let point = self.point();
        let mut partition = point.partition()?;
        let (mut at, mut membership) = (point.at, point.membership);
        let walking = self.walk(point.at, last, |head| {
            let id = encode::log_id(head.id)?;
            replay_entry(&mut partition, &mut membership, id, head)?;
            at = Some(id);
            Ok(ControlFlow::Continue(()))
        });
        let is_whole = walking.await?;
        let point = RetentionPoint::new(at, membership, &partition);
        self.machine().advance(point);
        Ok(is_whole)
    }

    /// Visits the heads of the entries after one, up to and with `last`. Returns false if it stops at damage.
    pub(super) async fn walk(
        &self,
        after: Option<LogId>,
        last: u64,
        mut visit: impl FnMut(&EntryHead) -> Result<ControlFlow<()>, Invalid>,
    ) -> Result<bool, io::Error> {
        let mut next = after.map_or(0, |at| at.index + 1);
        while next <= last {
            let _reading = self.purge_reads.acquire().await;
            let heads = self
                .store()
                .read_heads(LogIndex(next), LogIndex(last + 1), STEP_ENTRIES);
            let heads = match heads.await {
                Err(error) if error.is_corrupt() => return Ok(false),
                heads => heads?,
            };
            if heads.is_empty() {
                return Err(Invalid::new("log in front of the retention point").into());
            }
            for head in &heads {
                if visit(head)?.is_break() {
                    return Ok(true);
                }
            }
            next += heads.len() as u64;
            tokio::task::yield_now().await;
        }
        Ok(true)
    }
}

fn replay_entry(
    partition: &mut Partition,
    membership: &mut StoredMembership,
    id: LogId,
    head: &EntryHead,
) -> Result<(), Invalid> {
    match head.kind {
        EntryKind::Blank => {}
        EntryKind::Membership => {
            let members = encode::decode_membership(&head.header)?;
            *membership = StoredMembership::new(Some(id), members);
        }
        EntryKind::Command => {
            let (command, part_bytes) = command_of(head)?;
            partition.apply(head.id.index, &command, &part_bytes);
        }
    }
    Ok(())
}

/// The command of an entry, and the sizes of its parts.
pub(super) fn command_of(head: &EntryHead) -> Result<(PartitionCommand, Vec<u64>), Invalid> {
    let part_bytes = head.part_lengths.iter().copied().map(u64::from);
    let command = encode::whole(&head.header, "command")?;
    Ok((command, part_bytes.collect()))
}

impl Group {
    pub(super) fn purged(&self) -> Option<LogIndex> {
        let data = self.raft.data_metrics();
        let purged = data.borrow_watched().purged;
        purged.map(|id| LogIndex(id.index))
    }

    /// Purges the log up to and with an entry that the next snapshot stands for.
    pub(super) async fn purge(&self, upto: LogId) -> Result<(), io::Error> {
        self.purge_with(upto, upto.index).await
    }

    /// The same with a snapshot that may be of a later entry.
    async fn purge_with(&self, snapshot: LogId, upto: u64) -> Result<(), io::Error> {
        self.raft
            .trigger()
            .snapshot()
            .await
            .map_err(io::Error::other)?;
        let wait = self.raft.wait(Some(PURGE_TIMEOUT));
        wait.metrics(
            |metrics| metrics.snapshot >= Some(snapshot),
            "the snapshot is taken",
        )
        .await
        .map_err(io::Error::other)?;
        self.raft
            .trigger()
            .purge_log(upto)
            .await
            .map_err(io::Error::other)?;
        wait.metrics(
            |metrics| metrics.purged.map(|id| id.index) >= Some(upto),
            "the log is purged",
        )
        .await
        .map_err(io::Error::other)?;
        self.wait_for_purge().await
    }

    /// Waits until the purges that Raft has begun are durable. A failure ends the group: Raft would notice it only at its next write.
    async fn wait_for_purge(&self) -> Result<(), io::Error> {
        let purged = timeout(PURGE_TIMEOUT, self.store.wait_for_purge()).await?;
        if purged.as_ref().is_err_and(storage::Error::spares_others) {
            self.life.end();
        }
        Ok(purged?)
    }
}

#[cfg(test)]
mod tests;

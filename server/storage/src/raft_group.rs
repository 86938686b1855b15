//! One group's log and state.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_types::{LogIndex, Offset, OffsetRow, RaftGroupId};

use super::backend::Read;
use super::codec::{self, ENTRY_BYTES_MAX};
use super::handle::Handle;
use super::queue::Change;
use super::tail::{Batches, RaftGroup, Source, weight};
use super::types::{
    Applied, BatchRead, Bracket, Done, Entry, EntryHead, EntryId, RaftGroupState, Search,
};
use super::{Error, reader};

/// Bytes read from the disk in one go: the writer waits for the reads under way before it seals or deletes a volume.
pub(super) const STEP_BYTES: usize = 4 << 20;

/// The log and the state of one group. Cheap to clone.
#[derive(Clone)]
pub struct RaftGroupStore {
    handle: Arc<Handle>,
    pub(super) group: Arc<RaftGroup>,
}

impl RaftGroupStore {
    pub(super) fn new(handle: Arc<Handle>, group: Arc<RaftGroup>) -> RaftGroupStore {
        RaftGroupStore { handle, group }
    }

    /// The group.
    pub fn id(&self) -> RaftGroupId {
        self.group.id
    }

    /// What is durable of the group, everything submitted before included. To be called before anything else.
    pub async fn load(&self) -> Result<RaftGroupState, Error> {
        self.wait_until_durable().await?;
        let place = self.group.place;
        let state = self.view(move |view| reader::state(view, place)).await?;
        let end = state.last.map_or(0, |last| last.index.0 + 1);
        let purged = state.purged.map(|purged| purged.index);
        self.group.with(|tail| tail.loaded(purged, LogIndex(end)));
        Ok(state)
    }

    /// The last entry of each leader but the newest, ascending; the first may be the one that was purged last. Everything
    /// submitted before is included. Reads no entry.
    pub async fn leader_ends(&self) -> Result<Vec<EntryId>, Error> {
        self.wait_until_durable().await?;
        let place = self.group.place;
        self.view(move |view| reader::leader_ends(view, place))
            .await
    }

    /// Waits for what was submitted of this group. If there is nothing, other groups' lazy operations need no commit for it.
    pub async fn wait_until_durable(&self) -> Result<(), Error> {
        self.check()?;
        if !self.group.with(|tail| tail.is_durable()) {
            self.handle.flush_group(Some(self.group.id)).boxed().await?;
        }
        Ok(())
    }

    /// Appends consecutive entries. They are readable when this returns. Storage calls `done` when they are durable, or
    /// with the error if this fails.
    pub async fn append(&self, entries: Vec<Entry>, done: Done) -> Result<(), Error> {
        let entries: Vec<Arc<Entry>> = entries.into_iter().map(Arc::new).collect();
        if let Err(error) = self.check_append(&entries) {
            done(Err(error.clone()));
            return Err(error);
        }
        let bytes = entries.iter().map(|entry| weight(entry)).sum();
        let id = self.group.id;
        let change = Change::Append(entries);
        let appended = self.submit(change, bytes, Some(done), |tail, change, sequence| {
            if let Change::Append(entries) = change
                && let Some(first) = entries.first()
            {
                tail.continues(id, first.id.index)?;
                tail.append(entries, sequence);
            }
            Ok(())
        });
        appended.await
    }

    fn check_append(&self, entries: &[Arc<Entry>]) -> Result<(), Error> {
        self.check()?;
        let group = self.group.id;
        let Some(first) = entries.first() else {
            return Ok(());
        };
        for (entry, expected) in entries.iter().zip(first.id.index.0..) {
            if entry.id.index.0 != expected {
                return Err(Error::NotContiguous {
                    group,
                    expected: LogIndex(expected),
                    got: entry.id.index,
                });
            }
            if codec::encoded_bytes(entry).is_none() {
                return Err(Error::EntryTooLarge {
                    group,
                    bytes_max: ENTRY_BYTES_MAX,
                });
            }
        }
        Ok(())
    }

    /// Saves the vote. Durable on return.
    pub async fn save_vote(&self, vote: Bytes) -> Result<(), Error> {
        self.change(Change::Vote(vote), |_| {}).await
    }

    /// Deletes the entries from `from` on. Durable on return, and in effect for reads at once.
    pub async fn truncate(&self, from: LogIndex) -> Result<(), Error> {
        self.change(Change::Truncate(from), move |tail| tail.truncate(from))
            .await
    }

    /// Deletes the entries up to and with `upto`, and their offset rows, and saves the snapshot that stands for them.
    /// If the log ends before `upto`, it continues behind it. The purge is durable on return and affects reads at once.
    /// Storage frees the disk space step by step.
    pub async fn purge(&self, upto: EntryId, snapshot: Bytes) -> Result<(), Error> {
        let change = Change::Purge {
            upto,
            snapshot,
            is_deferred: false,
        };
        self.change(change, move |tail| tail.purge(upto.index))
            .await
    }

    /// As [`RaftGroupStore::purge`] of entries that are applied. Neither the caller nor later writes wait until it is durable,
    /// so a crash may keep those and bring the entries back.
    pub async fn start_purge(&self, upto: EntryId, snapshot: Bytes) -> Result<(), Error> {
        self.check()?;
        if upto.index.0 >= self.group.with(|tail| tail.indexes().end) {
            // It moves the end of the log, which later entries need.
            return self.purge(upto, snapshot).boxed().await;
        }
        let change = Change::Purge {
            upto,
            snapshot,
            is_deferred: true,
        };
        let submitted = self.submit(change, 0, None, |tail, _, sequence| {
            tail.purge(upto.index);
            tail.defer(sequence);
            Ok(())
        });
        submitted.await
    }

    /// Waits until the purges that were started are durable. After one that has failed, the group takes no more writes.
    pub async fn wait_for_purge(&self) -> Result<(), Error> {
        if !self.group.with(|tail| tail.has_deferred()) {
            return Ok(());
        }
        self.wait_until_durable().await?;
        self.group.refusal().cloned().map_or(Ok(()), Err)
    }

    /// Takes over a snapshot of the state behind `upto`: what applying would have changed, and the purge of the log that it
    /// stands for, in one transaction. Durable on return.
    pub async fn install(
        &self,
        applied: Applied,
        upto: EntryId,
        snapshot: Bytes,
    ) -> Result<(), Error> {
        let change = Change::Install {
            applied: Box::new(applied),
            upto,
            snapshot,
        };
        self.change(change, move |tail| tail.purge(upto.index))
            .await
    }

    async fn change(
        &self,
        change: Change,
        prepare: impl FnOnce(&mut super::tail::Tail),
    ) -> Result<(), Error> {
        self.check()?;
        let bytes = match &change {
            Change::Install {
                applied, snapshot, ..
            } => applied.bytes() + snapshot.len(),
            Change::Purge { snapshot, .. } => snapshot.len(),
            _ => 0,
        };
        let target = (self.group.clone(), change);
        let submitted = self.handle.submit_durable(target, bytes, |tail, _, _| {
            prepare(tail);
            Ok(())
        });
        submitted.await
    }

    /// Saves what applying entries changed, with the next transaction of anybody, or alone after some 100 ms. Offset
    /// rows are readable when this returns.
    pub async fn apply(&self, applied: Applied) -> Result<(), Error> {
        self.save_applied(Box::new(applied), false).await
    }

    /// As [`RaftGroupStore::apply`]. If it `may_be_held`, appends can overtake it meanwhile, and it is written together with the
    /// next ones. That is for a group whose stored state need not show which entries are committed.
    pub async fn save_applied(
        &self,
        applied: Box<Applied>,
        may_be_held: bool,
    ) -> Result<(), Error> {
        self.check()?;
        if !applied.rows.is_empty() {
            self.handle.shared.common.background.note_append();
        }
        let bytes = applied.bytes();
        let applied = Change::Apply {
            applied,
            may_be_held,
        };
        let submitted = self.submit(applied, bytes, None, |tail, change, sequence| {
            if let Change::Apply { applied, .. } = change {
                tail.apply(&applied.rows, sequence);
            }
            Ok(())
        });
        submitted.await
    }

    fn submit(
        &self,
        change: Change,
        bytes: usize,
        done: Option<Done>,
        prepare: impl FnOnce(&mut super::tail::Tail, &Change, u64) -> Result<(), Error>,
    ) -> impl Future<Output = Result<(), Error>> {
        let target = (self.group.clone(), change);
        self.handle.submit(target, bytes, done, prepare)
    }

    /// Consecutive entries of `[from, to)`, at least one if `from` is in the log, else none; at most about `bytes_max`.
    /// They end in front of one that is damaged.
    pub async fn read(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, Error> {
        self.check()?;
        let place = self.group.place;
        let mut found: Vec<Entry> = Vec::new();
        let mut next = from;
        let mut left = bytes_max;
        loop {
            let (source, held) = self.group.with(|tail| {
                let source = tail.source(next, to);
                let mut held = Vec::new();
                if let Source::Memory(to) = source {
                    for entry in tail.range(next, to) {
                        let bytes = weight(entry);
                        if bytes > left && !(held.is_empty() && found.is_empty()) {
                            break;
                        }
                        left = left.saturating_sub(bytes);
                        held.push(entry.clone());
                    }
                }
                (source, held)
            });
            let Source::Disk(end) = source else {
                found.extend(held.iter().map(|entry| Entry::clone(entry)));
                return Ok(found);
            };
            let step = left.min(STEP_BYTES);
            let entries = self.view(move |view| reader::entries(view, place, next, end, step));
            let entries = unless_found(&found, entries.await)?;
            let Some(last) = entries.last() else {
                return Ok(found);
            };
            next = LogIndex(last.id.index.0 + 1);
            for entry in entries {
                let bytes = weight(&entry);
                if bytes > left && !found.is_empty() {
                    return Ok(found);
                }
                left = left.saturating_sub(bytes);
                found.push(entry);
            }
            if step < STEP_BYTES && next < end {
                // The step ended because the caller's limit was reached.
                return Ok(found);
            }
        }
    }

    /// Heads of consecutive entries of `[from, to)`, as [`RaftGroupStore::read`], at most `entries_max`. Does not read
    /// the parts.
    pub async fn read_heads(
        &self,
        from: LogIndex,
        to: LogIndex,
        entries_max: usize,
    ) -> Result<Vec<EntryHead>, Error> {
        self.check()?;
        let place = self.group.place;
        let mut found: Vec<EntryHead> = Vec::new();
        let mut next = from;
        while found.len() < entries_max {
            let left = entries_max - found.len();
            let (source, held) = self.group.with(|tail| {
                let source = tail.source(next, to);
                let held: Vec<_> = match source {
                    Source::Memory(to) => tail.range(next, to).take(left).cloned().collect(),
                    Source::Disk(_) | Source::Nowhere => Vec::new(),
                };
                (source, held)
            });
            let Source::Disk(end) = source else {
                found.extend(held.iter().map(|entry| EntryHead::of(entry)));
                break;
            };
            let heads = self.view(move |view| reader::heads(view, place, next, end, left));
            let heads = unless_found(&found, heads.await)?;
            let Some(last) = heads.last() else { break };
            next = LogIndex(last.id.index.0 + 1);
            found.extend(heads);
        }
        Ok(found)
    }

    /// Batches from the one that contains `from`, or the first behind it, with base offsets below `to`; at least one
    /// if there is one, at most about `bytes_max`. Between those returned no offset is missing, even if a purge comes
    /// in between.
    pub async fn read_batches(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<BatchRead>, Error> {
        self.check()?;
        let place = self.group.place;
        let mut found: Vec<BatchRead> = Vec::new();
        let mut next = from;
        let mut left = bytes_max;
        while next < to && (left > 0 || found.is_empty()) {
            let step = left.min(STEP_BYTES);
            let source = self.group.with(|tail| tail.batches(next, to, left));
            // A step on disk that may use all remaining bytes is the last one: another step would read a batch only to
            // find that it does not fit.
            let last_step = left <= STEP_BYTES && !matches!(source, Batches::Memory(_));
            let batches = match source {
                Batches::Memory(batches) => batches,
                Batches::Rows(rows) => {
                    let read = move |view: &dyn Read| {
                        reader::batches_of(view, place, &rows, step).map(reader::detached)
                    };
                    unless_found(&found, self.view(read).await)?
                }
                Batches::Disk => {
                    let read = move |view: &dyn Read| {
                        reader::batches(view, place, next, to, step).map(reader::detached)
                    };
                    let batches = unless_found(&found, self.view(read).await)?;
                    // Nothing on disk at or behind `next`: perhaps all of it is only in memory yet.
                    match self.group.with(|tail| tail.first_base()) {
                        Some(base) if batches.is_empty() && next < base => {
                            next = base;
                            continue;
                        }
                        _ => batches,
                    }
                }
            };
            let Some(last) = batches.last() else { break };
            next = last.row.end_offset();
            for batch in batches {
                let bytes = batch.bytes_after(found.last());
                let follows = found
                    .last()
                    .is_none_or(|last| last.row.end_offset() == batch.row.base_offset);
                if !follows || bytes > left && !found.is_empty() {
                    return Ok(found);
                }
                left = left.saturating_sub(bytes);
                found.push(batch);
            }
            if last_step {
                break;
            }
        }
        Ok(found)
    }

    /// The readable offset rows around the first that matches, everything submitted before included. Damage in a volume does
    /// not make it fail.
    pub async fn bracket(&self, search: Search) -> Result<Bracket, Error> {
        self.wait_until_durable().await?;
        let place = self.group.place;
        self.view(move |view| reader::bracket(view, place, search))
            .await
    }

    /// The first offset row that matches. Fails if that may be a lost one.
    pub async fn find(&self, search: Search) -> Result<Option<OffsetRow>, Error> {
        self.check()?;
        let place = self.group.place;
        let (held, certain) = self.group.with(|tail| tail.find(search));
        if certain {
            return Ok(held);
        }
        let stored = self
            .view(move |view| reader::find(view, place, search))
            .await?;
        Ok(stored.or(held))
    }

    /// Drops from memory what is on disk, as if other Raft groups had taken the memory.
    #[cfg(test)]
    pub(super) fn forget(&self) {
        self.group.with(|tail| tail.evict(usize::MAX));
    }

    /// What of it was found damaged since the start, first of all: the disk cannot read it, or has other bytes than were
    /// written. What else there is can be read, and mostly be written to. It ends when the damaged entries are
    /// purged, a [`Scrub`](super::Scrub) finds none, or the group is deleted.
    pub fn damage(&self) -> Option<Error> {
        self.group.damage_now()
    }

    /// Notes damage that only a reader could see: the batches of the log do not fit together.
    pub fn blame(&self) {
        self.group.note(&Error::CorruptRow {
            group: self.group.id,
            row: "a batch",
        });
    }

    pub(super) fn check(&self) -> Result<(), Error> {
        self.handle.check_open()?;
        self.group.with(|tail| tail.check(self.group.id))
    }

    /// Reads from the database on a thread that may block, and notes the damage that it meets.
    pub(super) async fn view<T: Send + 'static>(
        &self,
        work: impl Fn(&dyn Read) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let found = self.view_without_note(work).await;
        found.inspect_err(|error| self.group.note(error))
    }

    pub(super) async fn view_without_note<T: Send + 'static>(
        &self,
        work: impl Fn(&dyn Read) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let shared = self.handle.shared.clone();
        let stepped = shared.stepped;
        let read = move || match shared.backend.read(work) {
            // The writer closed the files after a failure.
            Err(Error::Closed) => Err(shared.failure.get().cloned().unwrap_or(Error::Closed)),
            read => read,
        };
        let found = if stepped {
            tokio::task::yield_now().await;
            read()
        } else {
            // It fails only when the runtime shuts down.
            let read = kelda_task::spawn_blocking(read);
            read.await.unwrap_or(Err(Error::Closed))
        };
        let shared = &self.handle.shared;
        if shared.backend.take_new_damage() {
            shared.backend.set_reclaims(true);
            shared.queue.nudge();
        }
        found
    }
}

/// What was read next, or nothing if that is damaged: what was `found` in front of it is whole.
pub(super) fn unless_found<T>(found: &[T], next: Result<Vec<T>, Error>) -> Result<Vec<T>, Error> {
    match next {
        Err(error) if error.is_corrupt() && !found.is_empty() => Ok(Vec::new()),
        next => next,
    }
}

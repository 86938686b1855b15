//! Reads the log of a replica into its key index. Followers do so too, so that a new leader serves keys at once.

use std::{ops::Range, sync::Arc, time::Duration};

use kelda_machine::{compaction::Source, key_index::KeyIndex};
use kelda_proto::{
    batch::{self, queue_fields, value_of},
    internal::v1::compaction_state::Base,
    partitioner::partition_for_key,
    v1::Compression,
};
use kelda_storage::Damage;
use kelda_types::{Offset, PartitionNumber};
use tokio::{task::yield_now, time::sleep};

use super::{
    entry::expire_time_ms,
    expiry::Moment,
    index::{Budget, Index, Loaded, State},
};
use crate::{
    Error, Reader,
    contract::offset,
    log::{Log, keys::KeyHasher},
};

const READ_BYTES: usize = 512 << 10;
/// A read yields about so many records at most, however well they are compressed.
const RECORDS_MAX: usize = 64 << 10;
/// Records that go into the index between two turns of the thread's other tasks.
const RECORDS_AT_ONCE: usize = 1024;
/// Fewer plain bytes are decoded faster than they get to another thread and back.
const INLINE_BYTES_MAX: usize = 64 << 10;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The settings of a topic that its indexes depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) partition_count: u32,
    pub(super) has_history: bool,
}

pub(super) struct Indexer<'a> {
    pub(super) log: &'a Arc<Log>,
    pub(super) index: &'a Index,
    pub(super) reader: &'a Reader,
    pub(super) budget: &'a Arc<Budget>,
    pub(super) owner: u64,
    pub(super) settings: Settings,
    /// When the restore of the topic began; 0: there was none.
    pub(super) restore_time_ms: i64,
}

/// The meaning of a record for the index.
enum Change {
    Put(u128, Option<i64>),
    Delete(u128),
    Keyless,
    Misplaced,
    /// The records from this offset on.
    Lost(Offset),
}

impl Indexer<'_> {
    /// Never ends.
    pub(super) async fn run(&self) {
        loop {
            let keys = KeyIndex::new(self.settings.has_history);
            let loaded = Some(Loaded::new(keys, Arc::clone(self.budget), self.owner));
            let failure = None;
            self.index.change(|it| *it = State { loaded, failure });
            // Both may end anywhere, since the index is discarded.
            tokio::select! {
                () = self.follow() => {}
                () = self.damage_passes() => {}
            }
        }
    }

    /// Ends when the index must be built again.
    async fn follow(&self) {
        let mut views = self.log.raft_group.watch();
        let first_horizon = views.borrow().tombstone_horizon;
        let first_base = self.base();
        loop {
            let view = *views.borrow_and_update();
            // A pass may have removed the damage, or records that were still sound when the index read them.
            let (base, is_damaged) = (self.base(), self.index.peek(|it| it.damaged.is_some()));
            if base != first_base && (is_damaged.unwrap_or(false) || base.1.accepts_loss) {
                return;
            }
            let from = self.trim(view.log_start).await;
            let changes = self.read(from).await;
            let is_outdated = self.index.peek(|loaded| {
                let now = self.log.raft_group.view();
                // The log start of a replica falls when it gets a base after a snapshot.
                now.log_start < loaded.keys.log_start()
                    || now.tombstone_horizon > first_horizon.max(from)
            });
            if is_outdated.unwrap_or(true) {
                return;
            }
            match changes {
                Ok(changes) if changes.is_empty() => {
                    if views.changed().await.is_err() {
                        return std::future::pending().await;
                    }
                }
                Ok(changes) => {
                    if self.apply(&changes).await && self.budget.is_far_exceeded() {
                        return self.unload().await;
                    }
                }
                // Retention has overtaken the read.
                Err(Error::OffsetOutOfRange { .. }) => yield_now().await,
                Err(error) if let Some(offsets) = error.damaged() => {
                    let may_replace = !self.has_unique_keys(&offsets) || self.base() != first_base;
                    self.update(|it| {
                        it.unreadable = Some(offsets.clone());
                        it.skip(offsets, may_replace);
                    });
                }
                Err(error) => {
                    self.index.change(|it| it.failure = Some(error));
                    sleep(RETRY_INTERVAL).await;
                    self.index.change(|it| it.failure = None);
                }
            }
        }
    }

    /// Tells bases apart. The view shows a new one a moment after the state does.
    fn base(&self) -> (Offset, Base) {
        let base = self.log.raft_group.with_state(|it| it.compaction()?.base);
        (self.log.base_version().end, base.unwrap_or_default())
    }

    /// Whether these offsets are carries of an ordinary pass, which has left no earlier record of their keys.
    fn has_unique_keys(&self, offsets: &Range<i64>) -> bool {
        let (state, raft_group) = (self.log.raft_group.compaction(), &self.log.raft_group);
        // While a pass is open, the base may still be a restored one.
        let base = state
            .base
            .filter(|_| state.pass_count > 0 && state.pass.is_none());
        let (start, end) = (offset(offsets.start).0, offset(offsets.end).0);
        base.is_some_and(|it| {
            it.keeps_from.is_none() && !it.accepts_loss && offsets.end <= it.end_offset
        }) && raft_group.with_carries(|rows| {
            let mut within = rows
                .iter()
                .filter(|it| it.end_offset > start && it.start_offset < end);
            within.all(|it| it.record_count > 0)
        })
    }

    /// Ends when damaged records can be read again, as after a passing fault of the disk. It waits as long as none are damaged.
    async fn damage_passes(&self) {
        loop {
            let changed = self.index.changed();
            let Ok(Some(damaged)) = self.index.peek(|it| it.unreadable.clone()) else {
                changed.await;
                continue;
            };
            sleep(RETRY_INTERVAL).await;
            let local = self.reader.local_reader(self.log);
            let from = offset(damaged.start).max(self.log.bounds().log_start);
            if local.sources(from, 0).await.is_ok() {
                return;
            }
        }
    }

    /// Returns the offset to continue at.
    async fn trim(&self, log_start: Offset) -> Offset {
        loop {
            let (end, has_more) = self.update(|loaded| {
                loaded.trim(log_start);
                (loaded.end, loaded.keys.sweep())
            });
            if !has_more {
                return end;
            }
            yield_now().await;
        }
    }

    async fn read(&self, from: Offset) -> Result<Vec<(Offset, Change)>, Error> {
        let local = self.reader.local_reader(self.log);
        let sources = local.sources(from, READ_BYTES).await?;
        let (hasher, is_quick) = (self.index.hasher.clone(), is_quick(&sources));
        let place = (self.log.number, self.settings.partition_count);
        let time = Moment::new(self.log.raft_group.group().now_ms(), self.restore_time_ms);
        let decode = move || changes(&sources, from, &hasher, place, time);
        let decoded = match is_quick {
            true => decode(),
            false => self.reader.decompress(decode).await?,
        };
        decoded.map_err(|_| self.log.corrupt(Damage::Changed))
    }

    /// Returns whether the index has grown.
    async fn apply(&self, changes: &[(Offset, Change)]) -> bool {
        let bytes = || self.index.peek(|it| it.keys.bytes()).ok();
        let before = bytes();
        for some in changes.chunks(RECORDS_AT_ONCE) {
            self.update(|loaded| some.iter().for_each(|it| apply(loaded, it)));
            yield_now().await;
        }
        bytes() > before
    }

    fn update<T>(&self, update: impl FnOnce(&mut Loaded) -> T) -> T {
        self.index.change(|state| {
            let loaded = state.loaded.as_mut();
            update(loaded.expect("only this task unloads the index"))
        })
    }

    /// Leaders refuse keys at the budget. But a topic may have more keys when it gets its index, and a follower cannot refuse any.
    /// Gives the index up, and waits until the log or the other indexes have become smaller.
    async fn unload(&self) {
        let (topic, partition) = (&self.log.topic, self.log.number.0);
        tracing::error!(
            topic,
            partition,
            "the key index does not fit into --key-index-bytes"
        );
        let (loaded, failure) = (None, Some(self.index.full(self.budget)));
        self.index.change(|it| *it = State { loaded, failure });
        let starts = || {
            let view = self.log.raft_group.view();
            (view.log_start, view.keep_from.offset)
        };
        let (first_starts, others) = (starts(), self.budget.bytes());
        while starts() == first_starts && self.budget.bytes() >= others - others / 8 {
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Whether a serving thread may decode these records.
pub(super) fn is_quick(sources: &[Source]) -> bool {
    let plain_bytes = sources.iter().map(|source| match source {
        Source::Batch { batch, .. } if batch.compression() == Compression::None => {
            Some(batch.records.len())
        }
        _ => None,
    });
    let bytes: Option<usize> = plain_bytes.sum();
    bytes.is_some_and(|it| it <= INLINE_BYTES_MAX)
}

fn changes(
    sources: &[Source],
    from: Offset,
    hasher: &KeyHasher,
    (partition, partition_count): (PartitionNumber, u32),
    time: Moment,
) -> Result<Vec<(Offset, Change)>, batch::Error> {
    let is_here = |key: &[u8]| partition_for_key(key, partition_count).cast_signed() == partition.0;
    let mut changes = Vec::new();
    for source in sources {
        if let Source::Lost(offsets) = source {
            changes.push((Offset(offsets.end.0 - 1), Change::Lost(offsets.start)));
        }
        source.for_each(|record| {
            let fields = queue_fields(record.encoded);
            let change = match fields.key {
                _ if record.offset < from => return,
                None => Change::Keyless,
                Some(key) if !is_here(key) => Change::Misplaced,
                Some(key) if value_of(record.encoded).is_none() => Change::Delete(hasher.hash(key)),
                Some(key) => {
                    let expiry = expire_time_ms(&fields, record.append_time_ms);
                    let expiry = expiry.map(|it| time.expiry(it, record.append_time_ms));
                    Change::Put(hasher.hash(key), expiry)
                }
            };
            changes.push((record.offset, change));
        })?;
        if changes.len() >= RECORDS_MAX {
            break;
        }
    }
    Ok(changes)
}

fn apply(loaded: &mut Loaded, (offset, change): &(Offset, Change)) {
    let end = Offset(offset.0 + 1);
    match *change {
        Change::Put(hash, expire_time_ms) => loaded.keys.put(hash, *offset, expire_time_ms),
        Change::Delete(hash) => loaded.delete(hash),
        Change::Keyless => {}
        Change::Misplaced => loaded.misplaced_records += 1,
        Change::Lost(start) => loaded.skip(start.into()..end.into(), true),
    }
    loaded.end = loaded.end.max(end);
}

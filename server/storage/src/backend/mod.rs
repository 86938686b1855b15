//! Ordered tables of bytes with atomic, durable transactions and snapshot reads, at a cost that does not grow with them.
//!
//! The logs are in *volumes*: redb files of bounded size, of which one is *active* and the others are *sealed*. The
//! *metadata database* has everything else, and the *extents* that say where each stretch of a log is. A transaction is one
//! commit of the active volume: its chunks go into their table, and all other rows into the *journal* and the *memtable*. A
//! *checkpoint* moves those rows to their tables; a change of the catalog may be just that. [`Engine`] writes, [`Backend`]
//! reads. See ADR 0027.

mod census;
mod engine;
mod extents;
mod journal;
mod memtable;
mod redb;
mod sealed;
mod single_file;
mod transaction;
mod view;
mod volumes;

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};

pub(super) use engine::{COMMIT_MARKER_FILE, Engine, METADATA_FILE, Pressure};
pub(super) use extents::check_extents;
pub(super) use redb::guarded;
pub(super) use single_file::SingleFile;
pub(super) use transaction::Transaction;

use super::keys::Table;
use super::{Error, Statistics};
use kelda_types::lock::{Locked as _, Shared as _};
use redb::Databases;
use view::View;
use volumes::VolumeId;

/// Direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// From the lowest key.
    Ascending,
    /// From the highest key.
    Descending,
}

/// Takes rows one by one until it breaks.
pub(super) type Visit<'v> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'v;

/// A consistent view of all tables.
pub(super) trait Read {
    /// Calls `visit` with the value under `key`, if there is one, and says whether there is.
    fn get(&self, table: Table, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, Error>;

    /// Calls `visit` with every row whose key is in `[from, to)`, until it breaks. In the tables of the logs the range
    /// lies within one place, and for chunks within one entry. There, purged rows may still come.
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error>;
}

/// What any thread may read of the tables.
pub(super) struct Backend {
    databases: Arc<Databases>,
    /// Shared by the reads under way. The writer takes it alone before it closes or deletes a file that they may use.
    gate: RwLock<()>,
    /// What was committed last; `None` once closed.
    view: Mutex<Option<Arc<View>>>,
    commit_sequence: AtomicU64,
    space: Mutex<Space>,
    /// Whether the writer has still to look for space that can be freed, or is freeing some.
    reclaims: AtomicBool,
}

/// The volumes, as the writer saw them last.
#[derive(Clone, Debug, Default)]
struct Space {
    volumes: u64,
    sealed_bytes: u64,
    dead_bytes: u64,
    /// Those that still grow.
    open: Vec<VolumeId>,
}

impl Backend {
    /// Runs `work` on a snapshot. Any number at once, beside the writer. Blocks; `work` must be short.
    pub(super) fn read<T>(
        &self,
        work: impl FnOnce(&dyn Read) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let _gate = self.gate.reading();
        let view = self.view.locked().clone().ok_or(Error::Closed)?;
        guarded(|| work(&*view))
    }

    /// Number of transactions that are durable, of all processes that ever wrote here. Never waits.
    pub(super) fn commit_sequence(&self) -> u64 {
        self.commit_sequence.load(Ordering::Acquire)
    }

    /// Bytes of the disk that all files take, and an estimate of the part that deleted rows take.
    pub(super) fn used_and_dead_bytes(&self) -> (u64, u64) {
        let space = self.space.locked().clone();
        let open = space.open.iter().map(|volume| volume.file());
        let growing = open.chain([METADATA_FILE.to_owned()]);
        let growing: u64 = growing.map(|file| self.databases.size(&file)).sum();
        let used = space.sealed_bytes + growing;
        (used, space.dead_bytes.min(used))
    }

    pub(super) fn statistics(&self) -> Statistics {
        let (cache_hits, cache_misses) = self.databases.cache_reads();
        Statistics {
            volumes: self.space.locked().volumes,
            metadata_bytes: self.databases.size(METADATA_FILE),
            cache_hits,
            cache_misses,
        }
    }

    pub(super) fn reclaims(&self) -> bool {
        self.reclaims.load(Ordering::Acquire)
    }

    pub(super) fn set_reclaims(&self, reclaims: bool) {
        self.reclaims.store(reclaims, Ordering::Release);
    }
}

/// The value under `key` as owned bytes.
pub(super) fn get(
    view: &(impl Read + ?Sized),
    table: Table,
    key: &[u8],
) -> Result<Option<Vec<u8>>, Error> {
    let mut found = None;
    view.get(table, key, &mut |value| found = Some(value.to_vec()))?;
    Ok(found)
}

/// A key and its value.
pub(super) type Row = (Vec<u8>, Vec<u8>);

/// The first row of `[from, to)` in this order.
fn first(
    view: &(impl Read + ?Sized),
    table: Table,
    from: &[u8],
    to: &[u8],
    order: Order,
) -> Result<Option<Row>, Error> {
    let mut found = None;
    view.scan(table, from, to, order, &mut |key, value| {
        found = Some((key.to_vec(), value.to_vec()));
        ControlFlow::Break(())
    })?;
    Ok(found)
}

/// All rows of `[from, to)`, ascending.
pub(super) fn all(
    view: &(impl Read + ?Sized),
    table: Table,
    from: &[u8],
    to: &[u8],
) -> Result<Vec<Row>, Error> {
    let mut found = Vec::new();
    view.scan(table, from, to, Order::Ascending, &mut |key, value| {
        found.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })?;
    Ok(found)
}

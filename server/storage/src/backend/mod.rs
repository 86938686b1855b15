//! Ordered tables of bytes with atomic, durable transactions and snapshot reads, at a cost that does not grow with them.
//!
//! The logs are in *volumes*: redb files of bounded size, of which one is *active* and the others are *sealed*. The
//! *metadata database* has everything else, and the *extents* that say where each stretch of a log is. A transaction is one
//! frame of the *write-ahead log*, and readers find its rows in the *memtable*. A *checkpoint* moves those rows to their tables.
//! Large entries go straight to the active volume. [`Engine`] and [`Committer`] write, [`Backend`] reads.
//! See ADRs 0027, 0035 and 0048.

mod census;
mod engine;
mod extents;
mod label;
mod leaves;
mod memtable;
mod redb;
mod sealed;
mod single_file;
mod transaction;
mod view;
mod volume_scan;
mod volumes;
mod wal;

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};

pub(super) use engine::{
    COMMIT_MARKER_FILE, Committer, Engine, METADATA_FILE, MIRROR_FILE, Start, Urgency,
};
pub(super) use extents::check_extents;
pub(super) use label::storage_of;
pub(super) use leaves::Leaves;
pub use redb::RedbFile;
pub(super) use redb::{guarded, take_sync_time};
pub(super) use single_file::SingleFile;
pub(super) use transaction::Transaction;
pub(super) use wal::{WAL_FILE, large_bytes, wal_bytes};

use super::keys::Table;
use super::{Config, Error, Finding, Problem, Statistics};
use kelda_types::lock::{Locked as _, Shared as _};
use redb::Databases;
use sealed::Sealed;
use view::View;
use volumes::{Usage, VolumeId};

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
    fn get(&self, table: Table, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        get_by_scan(self, table, key, visit)
    }

    /// Calls `visit` with every row whose key is in `[from, to)`, until it breaks. In the tables of the logs the range
    /// lies within one place, and purged rows may still come. A scan of chunks begins with the first of an entry, and
    /// breaks with its last at the latest. An ascending scan of offset rows does not begin within a row.
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error>;

    /// As [`Read::scan`], but passes over entries and offset rows that a volume has lost.
    fn scan_readable(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.scan(table, from, to, order, visit)
    }
}

fn get_by_scan(
    view: &(impl Read + ?Sized),
    table: Table,
    key: &[u8],
    visit: &mut dyn FnMut(&[u8]),
) -> Result<bool, Error> {
    let row = first(view, table, key, &[key, &[0]].concat(), Order::Ascending)?;
    Ok(row.map(|(_, value)| visit(&value)).is_some())
}

/// What any thread may read of the tables.
pub(super) struct Backend {
    databases: Arc<Databases>,
    sealed: Arc<Sealed>,
    /// What the start found.
    findings: Vec<Finding>,
    /// Shared by the reads under way. The writer takes it alone before it closes or deletes a file that they may use.
    gate: RwLock<()>,
    /// What was committed last; `None` once closed.
    view: Mutex<Option<Arc<View>>>,
    commit_sequence: AtomicU64,
    /// Bytes of the disk that the next checkpoint may take.
    checkpoint_bytes: AtomicU64,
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

/// What the metadata say about the volumes, by the names of their files.
pub(super) struct KnownVolumes {
    /// The id in their labels.
    pub(super) storage: Option<u64>,
    /// Those that were sealed at the last checkpoint. No later transaction has written to them.
    pub(super) sealed: Vec<String>,
    /// The one that was made last.
    pub(super) newest: String,
}

impl Backend {
    fn new(databases: Arc<Databases>, sealed: Arc<Sealed>, findings: Vec<Finding>) -> Self {
        Self {
            databases,
            sealed,
            findings,
            gate: RwLock::default(),
            view: Mutex::default(),
            commit_sequence: AtomicU64::default(),
            checkpoint_bytes: AtomicU64::default(),
            space: Mutex::default(),
            reclaims: true.into(),
        }
    }

    /// See [`Storage::findings`](super::Storage::findings).
    pub(super) fn findings(&self, config: &Config) -> Vec<Finding> {
        let volumes = self
            .sealed
            .damaged()
            .into_iter()
            .map(|(id, error)| Finding {
                path: config.data_dir.clone().unwrap_or_default().join(id.file()),
                problem: Problem::Repairable(format!(
                    "its other pages are read without its tree; {error}"
                )),
            });
        self.findings.iter().cloned().chain(volumes).collect()
    }

    pub(super) fn known_volumes(&self) -> Result<KnownVolumes, Error> {
        let _gate = self.gate.reading();
        let view = self.view.locked().clone().ok_or(Error::Closed)?;
        guarded(|| {
            let volumes = Usage::of_all(&*view.metadata)?.into_iter();
            let sealed = volumes.filter(|(_, usage)| usage.is_sealed());
            Ok(KnownVolumes {
                storage: self.sealed.storage(),
                sealed: sealed.map(|(id, _)| id.file()).collect(),
                newest: VolumeId::newest(&*view)?.file(),
            })
        })
    }

    /// Whether a read has found a volume to rewrite since this was last asked.
    pub(super) fn take_new_damage(&self) -> bool {
        self.sealed.take_new_damage()
    }

    /// Gives back the file descriptors and the caches of the sealed volumes.
    pub(super) fn close_sealed(&self) {
        self.sealed.close(|_| true);
    }

    /// See [`Storage::is_full`](super::Storage::is_full).
    pub(super) fn is_full(&self) -> bool {
        let checkpoint_bytes = self.checkpoint_bytes.load(Ordering::Acquire);
        self.databases.reserve.is_used_up_by(checkpoint_bytes)
    }

    /// See [`Storage::room_bytes`](super::Storage::room_bytes).
    pub(super) fn room_bytes(&self) -> u64 {
        let checkpoint_bytes = self.checkpoint_bytes.load(Ordering::Acquire);
        self.databases
            .reserve
            .room()
            .saturating_sub(checkpoint_bytes)
    }

    /// Lets writes fail that wait for disk space, now or later.
    pub(super) fn stop_waiting(&self) {
        self.databases.reserve.forbid_waiting();
    }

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
        let growing = open.chain([METADATA_FILE, MIRROR_FILE, WAL_FILE].map(str::to_owned));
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

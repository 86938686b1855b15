//! The types of the public interface of storage.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelda_types::{LogIndex, NodeId, Offset, OffsetRow, Since};

use super::Error;

/// Id of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryId {
    /// Term of the leader that proposed it.
    pub term: u64,
    /// That leader.
    pub leader: NodeId,
    /// Index.
    pub index: LogIndex,
}

/// What an entry means to Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// Nothing: a new leader's first entry.
    Blank,
    /// A change of members, in the header.
    Membership,
    /// A command of the group's state machine: header and parts.
    Command,
}

/// A piece of an entry's payload with its checksum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The bytes.
    pub bytes: Bytes,
    /// CRC-32C of `bytes`, computed by whoever first had them: it is stored, and checked at every read.
    pub crc32c: u32,
}

/// One entry of a group's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Id.
    pub id: EntryId,
    /// Kind.
    pub kind: EntryKind,
    /// Small, structured front of the payload, opaque here.
    pub header: Bytes,
    /// The payload's bulk, opaque here.
    pub parts: Vec<Part>,
}

/// What applying committed entries changed. Written with a later commit, never synced for its own sake: after a
/// crash Raft applies the entries behind `state` again.
#[derive(Clone, Debug, Default)]
pub struct Applied {
    /// Replaces the group's applied state (encoded `AppliedState`).
    pub state: Bytes,
    /// Batches that became readable, in ascending order.
    pub rows: Vec<OffsetRow>,
    /// Rows of the state machine to set, or with `None` to delete.
    pub state_rows: Vec<(Bytes, Option<Bytes>)>,
    /// Applied entries that have parts, but no offset rows. The copies of their heads would otherwise stay until the purge.
    pub entries_without_rows: Vec<LogIndex>,
}

impl Applied {
    /// Adds what later entries have changed.
    pub(super) fn extend(&mut self, later: Applied) {
        self.state = later.state;
        self.rows.extend(later.rows);
        self.state_rows.extend(later.state_rows);
        self.entries_without_rows.extend(later.entries_without_rows);
    }

    /// Bytes to write, about.
    pub(super) fn bytes(&self) -> usize {
        let values = self
            .state_rows
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, |value| value.len()));
        self.state.len() + self.rows.len() * size_of::<OffsetRow>() + values.sum::<usize>()
    }
}

/// What a group left on disk.
#[derive(Clone, Debug, Default)]
pub struct RaftGroupState {
    /// Last saved vote (encoded `Vote`).
    pub vote: Option<Bytes>,
    /// Last entry of the log, or the last purged one if the log is empty.
    pub last: Option<EntryId>,
    /// Last purged entry.
    pub purged: Option<EntryId>,
    /// Snapshot as of the last purge (encoded `Snapshot`).
    pub snapshot: Option<Bytes>,
    /// Applied state.
    pub applied: Option<Bytes>,
    /// Rows of the state machine in ascending order of key.
    pub state_rows: Vec<(Bytes, Bytes)>,
}

/// How and where to store.
#[derive(Clone, Debug)]
pub struct Config {
    /// Directory of the data, or `None` to keep everything in memory.
    pub data_dir: Option<PathBuf>,
    /// Below so many free bytes, [`Storage::takes_records`](super::Storage::takes_records) returns false.
    pub free_floor_bytes: u64,
    /// Memory for recently appended entries, over all groups.
    pub tail_bytes: usize,
    /// Memory for pages that redb keeps.
    pub cache_bytes: usize,
    /// Bytes of entries after which a volume is sealed. It is less on a small disk, and in memory.
    pub volume_bytes: u64,
    /// Whether to open although a file is missing, unreadable or foreign. What it holds then counts as damaged.
    pub allows_damage: bool,
}

impl Config {
    /// Little memory and no files, for tests.
    pub fn in_memory() -> Self {
        Self {
            data_dir: None,
            free_floor_bytes: 0,
            tail_bytes: 1 << 20,
            cache_bytes: 1 << 20,
            volume_bytes: 16 << 20,
            allows_damage: false,
        }
    }
}

/// A batch as it is read back.
#[derive(Clone, Debug)]
pub struct BatchRead {
    /// Where it is.
    pub row: OffsetRow,
    /// Header of its entry.
    pub header: Bytes,
    /// Its bytes, checksum verified.
    pub part: Part,
    /// Size of the buffer that `part` is a slice of; `None` for a recent batch, which is still in that of its request.
    pub buffer_bytes: Option<usize>,
}

impl BatchRead {
    /// What it counts for in a read, after the batch `before`. An empty part may stand for bytes in another entry, which only the
    /// rows show.
    pub(super) fn bytes_after(&self, before: Option<&Self>) -> usize {
        match before.filter(|_| self.part.bytes.is_empty()) {
            Some(before) => self.row.end_bytes.saturating_sub(before.row.end_bytes) as usize,
            None => self.part.bytes.len(),
        }
    }
}

/// An entry without its bulk: what is needed to apply or to skip it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryHead {
    /// Id.
    pub id: EntryId,
    /// Kind.
    pub kind: EntryKind,
    /// The entry's header.
    pub header: Bytes,
    /// Bytes of each part, in order.
    pub part_lengths: Vec<u32>,
}

impl EntryHead {
    pub(super) fn of(entry: &Entry) -> EntryHead {
        // An entry with a longer part was refused at append.
        let length = |part: &Part| u32::try_from(part.bytes.len()).unwrap_or(u32::MAX);
        EntryHead {
            id: entry.id,
            kind: entry.kind,
            header: entry.header.clone(),
            part_lengths: entry.parts.iter().map(length).collect(),
        }
    }
}

/// What to find among a group's offset rows. What is named here never falls from row to row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// The first row whose end offset lies above this one: the row that contains it, or the first behind it.
    Contains(Offset),
    /// The first row appended at or after this time.
    AppendTimeFrom(Since),
    /// The first row with which the highest record timestamp reaches this one.
    TimestampFrom(Since),
    /// The first row with which the bytes of the partition exceed this number.
    EndBytesAbove(u64),
    /// The first row of this part of this entry, or behind it.
    Part {
        /// The entry.
        index: LogIndex,
        /// Its part.
        part: u32,
    },
}

impl Search {
    /// Whether `row` and every row behind it match.
    pub fn matches(self, row: &OffsetRow) -> bool {
        match self {
            Search::Contains(offset) => row.end_offset() > offset,
            Search::AppendTimeFrom(since) => since.matches(row.base_offset, row.append_time_ms),
            Search::TimestampFrom(since) => since.matches(row.base_offset, row.max_timestamp_ms),
            Search::EndBytesAbove(bytes) => row.end_bytes > bytes,
            Search::Part { index, part } => (row.index, row.part) >= (index, part),
        }
    }
}

/// The readable offset rows around the answer to a [`Search`]. The rows between them, if there were any, are lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bracket {
    /// The last one that does not match, or is purged.
    pub before: Option<OffsetRow>,
    /// The first one that matches.
    pub after: Option<OffsetRow>,
}

/// Called once when an operation is durable, or failed. Runs on the writer thread: it must not block.
pub type Done = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// The files, for the metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Statistics {
    /// Number of volumes.
    pub volumes: u64,
    /// Bytes of the disk that the metadata database takes.
    pub metadata_bytes: u64,
    /// Reads of pages that were in a cache, since the start.
    pub cache_hits: u64,
    /// Reads of pages that were not.
    pub cache_misses: u64,
}

/// One commit, for the metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitReport {
    /// From the first change of the transaction until it was durable.
    pub duration: Duration,
    /// The part of that in fsync.
    pub sync_duration: Duration,
    /// Encoded bytes of the entries in it.
    pub bytes: u64,
    /// Entries in it.
    pub entries: u64,
    /// Operations in it, entries or not.
    pub operations: u64,
    /// Transactions that were ever durable, this one included.
    pub commit_sequence: u64,
}

/// Callbacks by which storage notifies the server. They run on the writer's threads.
#[derive(Clone)]
pub struct Hooks {
    /// Runs after every commit, before the callbacks of its operations.
    pub on_commit: Arc<dyn Fn(CommitReport) + Send + Sync>,
    /// Asked with each transaction for notes to write beside it, if they have changed: see
    /// [`Storage::notes`](super::Storage::notes).
    pub notes: Arc<dyn Fn() -> Option<Vec<u8>> + Send + Sync>,
    /// After a write, commit or sync failed. Nothing is acknowledged from here on, and a retried sync would lie: the
    /// process has to end.
    pub on_fatal: Arc<dyn Fn(&Error) + Send + Sync>,
}

/// Exit code of a process whose storage failed (`EX_IOERR`).
const EXIT_STORAGE_FAILED: i32 = 74;

impl Hooks {
    /// Hooks that only end the process after a fatal error. They call `flush_log` first, so that the log has the cause.
    pub fn exiting(flush_log: fn()) -> Self {
        Hooks {
            on_commit: Arc::new(|_| {}),
            notes: Arc::new(|| None),
            on_fatal: Arc::new(move |error| {
                tracing::error!(%error, "storage failed: this process ends");
                flush_log();
                std::process::exit(EXIT_STORAGE_FAILED);
            }),
        }
    }
}

impl Default for Hooks {
    fn default() -> Self {
        Self::exiting(|| {})
    }
}

impl fmt::Debug for Hooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hooks").finish_non_exhaustive()
    }
}

/// The used and the free space of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    /// Bytes that the data occupies.
    pub used_bytes: u64,
    /// Bytes free on its disk.
    pub free_bytes: u64,
    /// Estimates how many of `used_bytes` deleted rows take. Storage frees them when the disk is short of space.
    pub reusable_bytes: u64,
    /// See [`Config::free_floor_bytes`].
    pub floor_bytes: u64,
}

impl Status {
    /// The free bytes; `None` for data in memory, where they are counted down from `u64::MAX`.
    pub fn free_on_disk(&self) -> Option<i64> {
        i64::try_from(self.free_bytes).ok()
    }

    /// What is left once so many bytes are written.
    pub(super) fn without(self, bytes: u64) -> Self {
        Self {
            free_bytes: self.free_bytes.saturating_sub(bytes),
            ..self
        }
    }

    /// Whether the disk has free space for more records.
    pub fn writable(&self) -> bool {
        self.has_free_space(self.floor_bytes)
    }

    /// Whether the disk has free space for records that another node has accepted. This needs less space, so that
    /// leaders stop before their followers. It needs more than half of the floor, or deleting records could not free
    /// space again.
    pub fn replicable(&self) -> bool {
        self.has_free_space(self.floor_bytes / 4 * 3)
    }

    /// Half of the floor must be free on the disk itself: a volume is copied before its space is freed, and a full
    /// disk stops all writing.
    fn has_free_space(&self, bytes: u64) -> bool {
        self.free_bytes >= self.floor_bytes / 2
            && self.free_bytes.saturating_add(self.reusable_bytes) >= bytes
    }
}

//! What the tests of storage share.

use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use kelda_types::{LogIndex, NodeId, Offset, OffsetRow, RaftGroupId};
use tokio::sync::oneshot;

use super::disk::{Disk, Image};
use crate::codec::crc32c;
use crate::{
    Applied, Config, Done, Entry, EntryId, EntryKind, Error, Hooks, OpenError, Part,
    RaftGroupStore, Storage,
};

pub(super) const GROUP: RaftGroupId = RaftGroupId(7);

pub(super) fn config(data_dir: Option<&Path>) -> Config {
    Config {
        data_dir: data_dir.map(Path::to_owned),
        free_floor_bytes: 1 << 20,
        tail_bytes: 1 << 20,
        cache_bytes: 8 << 20,
        volume_bytes: 256 << 20,
        allows_damage: false,
    }
}

/// Hooks that let the test process live.
pub(super) fn hooks() -> Hooks {
    Hooks {
        on_fatal: Arc::new(|error| panic!("storage failed: {error}")),
        ..Hooks::default()
    }
}

/// A storage whose rows stay in the memtable, and one that seals a volume after nearly every transaction.
pub(super) fn both() -> [Storage; 2] {
    [256 << 20, 2000].map(|volume_bytes| {
        let config = Config {
            volume_bytes,
            ..config(None)
        };
        Storage::open(config, hooks()).unwrap()
    })
}

/// A storage with volumes of this size, which reads from the disk.
pub(super) fn open_on(disk: &Disk, volume_bytes: u64) -> Storage {
    let config = Config {
        volume_bytes,
        cache_bytes: 0,
        ..config(None)
    };
    Storage::open_on(disk.clone(), config, hooks()).unwrap()
}

/// The volumes that have the middle of an entry's first part, and where.
pub(super) fn find(image: &Image, entry: &Entry) -> Vec<(String, usize)> {
    let bytes = &entry.parts[0].bytes;
    let block = &bytes[bytes.len() / 2..][..32];
    let volumes = image.iter().filter(|(name, _)| name.starts_with("volume-"));
    let found = volumes.filter_map(|(name, file)| {
        let mut blocks = file.windows(block.len());
        let at = blocks.position(|it| it[0] == block[0] && it == block)?;
        Some((name.clone(), at))
    });
    found.collect()
}

/// Why a storage does not open. Asserts that the attempt has written nothing.
pub(super) fn refusal_on(disk: &Disk) -> OpenError {
    let refusal = Storage::open_on(disk.clone(), config(None), hooks())
        .err()
        .expect("it is refused");
    assert_eq!(disk.calls(), disk.counts().syncs, "{refusal}");
    refusal
}

/// The pages of a file that are not all zeros.
pub(super) fn used_pages(file: &[u8]) -> Vec<std::ops::Range<usize>> {
    let pages = (0..file.len())
        .step_by(4096)
        .map(|at| at..file.len().min(at + 4096));
    pages
        .filter(|page| file[page.clone()].iter().any(|byte| *byte != 0))
        .collect()
}

pub(super) type Rows<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;

/// Changes a table of a closed file through redb, so that the checksums of its pages hold.
pub(super) fn change_rows(
    disk: &Disk,
    file: &str,
    table: &str,
    change: impl FnOnce(&mut Rows<'_>),
) {
    let database = redb::Builder::new()
        .create_with_backend(crate::RedbFile(disk.file(file)))
        .unwrap();
    let transaction = database.begin_write().unwrap();
    change(
        &mut transaction
            .open_table(redb::TableDefinition::new(table))
            .unwrap(),
    );
    transaction.commit().unwrap();
    database.close().unwrap();
}

/// The indexes of the entries that are reported as damaged. Asserts that the others are right, and that the log ends with them.
pub(super) async fn unreadable_entries(group: &RaftGroupStore, written: &[Entry]) -> Vec<u64> {
    assert_eq!(
        group.load().await.unwrap().last,
        written.last().map(|entry| entry.id)
    );
    let mut lost = Vec::new();
    for entry in written.chunks(1) {
        let at = entry[0].id.index.0;
        match group.read(index(at), index(at + 1), 1).await {
            Err(error) if error.is_corrupt() => lost.push(at),
            read => assert!(read.unwrap() == entry, "entry {at}"),
        }
    }
    lost
}

/// Holds the writer until the result is dropped.
pub(super) async fn hold_writer(storage: &Storage) -> mpsc::SyncSender<()> {
    let ((held, is_held), (release, released)) = (oneshot::channel(), mpsc::sync_channel(0));
    let hold = Box::new(move |_| {
        let _ = held.send(());
        let _ = released.recv();
    });
    let handle = &storage.handles[0];
    let operation = handle.reserve(None, 0, Some(hold)).await.unwrap();
    assert!(handle.shared.queue.push(operation).is_ok());
    is_held.await.unwrap();
    release
}

/// Makes one transaction of all that `work` submits for one group before it first waits.
pub(super) async fn in_one_transaction<T>(storage: &Storage, work: impl Future<Output = T>) -> T {
    let held = hold_writer(storage).await;
    let mut work = std::pin::pin!(work);
    assert!(futures::poll!(&mut work).is_pending());
    drop(held);
    work.await
}

/// Appends entries of one part each, one transaction for each, and applies them.
pub(super) async fn fill(group: &RaftGroupStore, written: &[Entry]) {
    for entry in written.chunks(1) {
        append(group, entry.to_vec()).await.unwrap();
        let first = entry[0].id.index.0 * entry[0].parts.len() as u64;
        let applied = applied("state", rows(first, entry));
        group.apply(applied).await.unwrap();
    }
}

/// Asserts that a group has these entries and no others, by index and by offset, on the disk.
pub(super) async fn assert_holds(group: &RaftGroupStore, written: &[Entry]) {
    let start = group.load().await.unwrap().purged;
    let start = start.map_or(0, |purged| purged.index.0 + 1);
    group.forget();
    let read = group.read(index(start), END, usize::MAX).await.unwrap();
    assert!(read == written, "{} of {}", read.len(), written.len());
    let batches = group.read_batches(Offset(0), Offset(u64::MAX), usize::MAX);
    let batches = batches.await.unwrap();
    let parts = written.iter().flat_map(|entry| &entry.parts);
    assert!(batches.iter().map(|batch| &batch.part).eq(parts));
}

pub(super) fn id(term: u64, index: u64) -> EntryId {
    EntryId {
        term,
        leader: NodeId(1),
        index: LogIndex(index),
    }
}

pub(super) fn part(bytes: impl Into<Bytes>) -> Part {
    let bytes = bytes.into();
    Part {
        crc32c: crc32c(&bytes),
        bytes,
    }
}

/// Bytes that differ from place to place and from seed to seed.
pub(super) fn payload(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_be_bytes());
    }
    bytes.truncate(length);
    bytes
}

/// A command whose parts have these lengths.
pub(super) fn entry(term: u64, index: u64, lengths: &[usize]) -> Entry {
    let seed = term * 1_000_003 + index;
    let parts = lengths
        .iter()
        .zip(seed..)
        .map(|(length, seed)| part(payload(seed, *length)));
    Entry {
        id: id(term, index),
        kind: EntryKind::Command,
        header: Bytes::from(format!("header {term} {index}")),
        parts: parts.collect(),
    }
}

pub(super) fn entries(term: u64, indexes: std::ops::Range<u64>, lengths: &[usize]) -> Vec<Entry> {
    indexes.map(|index| entry(term, index, lengths)).collect()
}

/// Returns a callback and the receiver of its result.
pub(super) fn done() -> (Done, oneshot::Receiver<Result<(), Error>>) {
    let (sender, result) = oneshot::channel();
    let done = move |result| {
        let _ = sender.send(result);
    };
    (Box::new(done), result)
}

/// Appends and waits until it is durable.
pub(super) async fn append(group: &RaftGroupStore, entries: Vec<Entry>) -> Result<(), Error> {
    let (done, result) = done();
    group.append(entries, done).await?;
    result.await.unwrap()
}

/// The offset row of each part of `entries`, ten records a part, as the state machine would make them.
pub(super) fn rows(first: u64, entries: &[Entry]) -> Vec<OffsetRow> {
    let mut base = first * 10;
    let mut rows = Vec::new();
    for entry in entries {
        for part in 0..entry.parts.len() {
            let batch = base / 10;
            rows.push(OffsetRow {
                base_offset: Offset(base),
                record_count: 10,
                index: entry.id.index,
                part: part as u32,
                append_time_ms: 1000 + batch as i64,
                max_timestamp_ms: 2000 + batch as i64 / 2,
                end_bytes: (batch + 1) * 100,
            });
            base += 10;
        }
    }
    rows
}

pub(super) fn applied(state: &str, rows: Vec<OffsetRow>) -> Applied {
    Applied {
        state: Bytes::copy_from_slice(state.as_bytes()),
        rows,
        ..Applied::default()
    }
}

pub(super) fn index(index: u64) -> LogIndex {
    LogIndex(index)
}

/// The end of every range.
pub(super) const END: LogIndex = LogIndex(u64::MAX);

//! What one group has stored is damaged: the others read and write on, and so does it, as far as it can.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use redb::{Builder, Durability, ReadableTable, TableDefinition};

use super::disk::Disk;
use super::support::*;
use crate::storage::{Damage, Entry, Error, GroupStore, Hooks, Storage};
use crate::types::{GroupId, Offset};

const BAD: GroupId = GroupId(1);
const GOOD: GroupId = GroupId(2);

type Rows<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;

fn open(disk: &Disk) -> Storage {
    let mut config = config(None);
    // Reads come from the disk.
    config.cache_bytes = 0;
    Storage::open_on(disk.clone(), config, hooks()).unwrap()
}

/// What the disk holds, with other rows in a table.
fn changed(disk: &Disk, table: &'static str, change: impl FnOnce(&mut Rows<'_>)) -> Disk {
    let disk = Disk::new(disk.after_kill(), None);
    let database = Builder::new().create_with_backend(disk.clone()).unwrap();
    let mut transaction = database.begin_write().unwrap();
    transaction.set_durability(Durability::Immediate).unwrap();
    transaction.set_quick_repair(true);
    let definition = TableDefinition::<&[u8], &[u8]>::new(table);
    change(&mut transaction.open_table(definition).unwrap());
    transaction.commit().unwrap();
    drop(database);
    Disk::new(disk.after_kill(), None)
}

/// Makes the middle of an entry's first part unreadable.
fn spoil(disk: &Disk, entry: &Entry) {
    let bytes = &entry.parts[0].bytes;
    let block = &bytes[bytes.len() / 2..][..64];
    let image = disk.after_kill();
    let at = image.windows(block.len()).position(|bytes| bytes == block);
    let at = at.unwrap() as u64;
    disk.spoil(at..at + 1);
}

/// Flips a bit of the value under a key.
fn flip(rows: &mut Rows<'_>, key: &[u8]) {
    let mut value = rows.get(key).unwrap().unwrap().value().to_vec();
    // Behind a seal, or in the checksum of an entry.
    let at = value.len().min(5) - 1;
    value[at] ^= 1;
    rows.insert(key, value.as_slice()).unwrap();
}

fn key(group: GroupId, rest: &[u8]) -> Vec<u8> {
    [&group.0.to_be_bytes()[..], rest].concat()
}

/// Appends to both groups at once, and says what came of it.
async fn append_to_both(storage: &Storage, index: u64) -> [Result<(), Error>; 2] {
    let [(bad, on_bad), (good, on_good)] = [done(), done()];
    let written = || entries(1, index..index + 1, &[100]);
    let _ = storage.group(BAD).append(written(), bad).await;
    let _ = storage.group(GOOD).append(written(), good).await;
    [on_bad.await.unwrap(), on_good.await.unwrap()]
}

async fn fill(group: &GroupStore, written: &[Entry]) {
    append(group, written.to_vec()).await.unwrap();
    let applied = applied("state", rows(0, written));
    group.apply(applied).await.unwrap();
}

#[tokio::test]
async fn a_block_that_cannot_be_read_costs_its_entry_alone() {
    let disk = Disk::new(Vec::new(), None);
    let storage = open(&disk);
    let (bad, good) = (storage.group(BAD), storage.group(GOOD));
    let written = entries(1, 0..5, &[100_000]);
    fill(&bad, &written).await;
    fill(&good, &written).await;
    storage.flush().await.unwrap();
    bad.forget();
    spoil(&disk, &written[2]);

    assert!(bad.damage().is_none());
    let before = bad.read(index(0), END, usize::MAX).await.unwrap();
    assert_eq!(before, written[..2]);
    let batches = bad.read_batches(Offset(0), Offset(u64::MAX), usize::MAX);
    assert_eq!(batches.await.unwrap().len(), 2);
    for _ in 0..2 {
        let read = bad.read_batches(Offset(20), Offset(u64::MAX), 1).await;
        assert!(matches!(read, Err(Error::Read(_))), "{read:?}");
    }
    assert_eq!(bad.damage().unwrap().damage(), Some(Damage::Unreadable));
    assert_eq!(*storage.damages().borrow(), 1, "it is told once");
    let behind = bad.read(index(3), END, usize::MAX).await.unwrap();
    assert_eq!(behind, written[3..]);
    let others = good.read(index(0), END, usize::MAX).await.unwrap();
    assert_eq!(others, written);
    for written in append_to_both(&storage, 5).await {
        written.unwrap();
    }

    // The block is in the way of a deletion, which goes around it.
    bad.purge(id(1, 3), Bytes::new()).await.unwrap();
    storage.swept().await;
    assert_eq!(bad.read(index(4), END, usize::MAX).await.unwrap().len(), 2);
    // And of one of the whole group, which comes back elsewhere.
    storage.delete_group(BAD).await.unwrap();
    let again = storage.group(BAD);
    assert!(again.load().await.unwrap().last.is_none() && again.damage().is_none());
    fill(&again, &written).await;
    storage.swept().await;
    again.forget();
    assert_eq!(
        again.read(index(0), END, usize::MAX).await.unwrap(),
        written
    );
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_bad_row_with_a_pending_deletion_keeps_no_other_group_from_writing() {
    let disk = Disk::new(Vec::new(), None);
    let storage = open(&disk);
    fill(&storage.group(BAD), &entries(1, 0..60, &[700_000])).await;
    fill(&storage.group(GOOD), &entries(1, 0..2, &[100])).await;
    let bad = storage.group(BAD);
    bad.purge(id(1, 58), Bytes::new()).await.unwrap();
    // As the power fails now.
    let disk = changed(&disk, "pending", |rows| {
        assert!(rows.first().unwrap().is_some());
    });
    let disk = changed(&disk, "meta", |rows| flip(rows, &key(BAD, &[3])));
    drop(storage);

    let storage = open(&disk);
    append(&storage.group(GOOD), entries(1, 2..3, &[100]))
        .await
        .unwrap();
    let loaded = storage.group(BAD).load().await;
    assert!(
        matches!(loaded, Err(Error::CorruptRow { group: BAD, .. })),
        "{loaded:?}"
    );
    assert_eq!(*storage.damages().borrow(), 1);
    storage.delete_group(BAD).await.unwrap();
    assert!(storage.group(BAD).load().await.unwrap().last.is_none());
    storage.swept().await;
    assert_eq!(storage.rows_of(BAD), 0);
    storage.close().await.unwrap();
}

/// Operations read rows that changed since the group was opened.
#[tokio::test]
async fn a_write_that_comes_upon_damage_fails_for_its_group_alone() {
    for kind in 1..=6 {
        let disk = Disk::new(Vec::new(), None);
        let storage = open(&disk);
        for group in [BAD, GOOD] {
            let group = storage.group(group);
            fill(&group, &entries(1, 0..4, &[100])).await;
            let mut state = applied("state", Vec::new());
            state.state_rows = vec![(Bytes::from_static(b"key"), Some(Bytes::new()))];
            group.apply(state).await.unwrap();
            group.save_vote(Bytes::from_static(b"vote")).await.unwrap();
            group.purge(id(1, 0), Bytes::new()).await.unwrap();
        }
        storage.swept().await;
        let disk = changed(&disk, "meta", |rows| flip(rows, &key(BAD, &[kind])));
        drop(storage);

        let storage = open(&disk);
        for group in [BAD, GOOD] {
            let group = storage.group(group);
            let mut state = applied("next", Vec::new());
            state.state_rows = vec![(Bytes::from_static(b"key"), None)];
            group.apply(state).await.unwrap();
            let truncated = group.truncate(index(3)).await;
            assert!(
                truncated.is_ok() || group.id() == BAD,
                "{kind}: {truncated:?}"
            );
        }
        let [on_bad, on_good] = append_to_both(&storage, 3).await;
        on_good.unwrap();
        if on_bad.is_err() {
            assert!(storage.group(BAD).damage().is_some());
        }
        storage.delete_group(BAD).await.unwrap();
        let [on_bad, on_good] = append_to_both(&storage, 4).await;
        on_bad.unwrap();
        on_good.unwrap();
        storage.close().await.unwrap();
    }
}

#[tokio::test]
async fn what_lies_before_and_behind_damage_is_served() {
    let disk = Disk::new(Vec::new(), None);
    let storage = open(&disk);
    let written = entries(1, 0..30, &[300, 5_000]);
    fill(&storage.group(BAD), &written).await;
    storage.close().await.unwrap();
    let entry = key(BAD, &20u64.to_be_bytes());
    let offsets = key(BAD, &400u64.to_be_bytes());
    let remove = |rows: &mut Rows<'_>, key: &[u8]| assert!(rows.remove(key).unwrap().is_some());
    for (disk, damage) in [
        (
            changed(&disk, "heads", |rows| flip(rows, &entry)),
            Damage::Changed,
        ),
        (
            changed(&disk, "heads", |rows| remove(rows, &entry)),
            Damage::Missing,
        ),
        (
            changed(&disk, "offsets", |rows| flip(rows, &offsets)),
            Damage::Changed,
        ),
    ] {
        let storage = open(&disk);
        let group = storage.group(BAD);
        for from in [0, 395] {
            let batches = group.read_batches(Offset(from), Offset(u64::MAX), usize::MAX);
            let batches = batches.await.unwrap();
            let end = batches.last().unwrap().row.end_offset();
            assert_eq!(end, Offset(400), "{damage:?}");
        }
        let read = group.read_batches(Offset(400), Offset(u64::MAX), 1).await;
        assert_eq!(read.unwrap_err().damage(), Some(damage));
        let behind = group.read_batches(Offset(420), Offset(u64::MAX), usize::MAX);
        assert_eq!(behind.await.unwrap().len(), 2 * 9);
        storage.close().await.unwrap();
    }
}

/// They may be many, or never go.
#[tokio::test]
async fn a_group_that_comes_back_does_not_wait_for_its_old_rows_to_go() {
    let disk = Disk::new(Vec::new(), None);
    let storage = open(&disk);
    let old = entries(1, 0..20, &[100_000]);
    fill(&storage.group(BAD), &old).await;
    let vote = Bytes::from_static(b"vote");
    // Otherwise the writer could delete all old rows before the kill.
    spoil(&disk, &old[19]);
    storage.empty_group(BAD, vote.clone()).await.unwrap();
    let disk = Disk::new(disk.after_kill(), None);
    drop(storage);
    spoil(&disk, &old[19]);

    let storage = open(&disk);
    let group = storage.group(BAD);
    let state = group.load().await.unwrap();
    assert_eq!((state.vote, state.last), (Some(vote), None));
    let written = entries(2, 0..2, &[100]);
    append(&group, written.clone()).await.unwrap();
    assert!(storage.rows_of(BAD) > 2, "the old rows are gone");
    group.forget();
    assert_eq!(
        group.read(index(0), END, usize::MAX).await.unwrap(),
        written
    );
    storage.close().await.unwrap();
}

#[tokio::test]
async fn much_is_truncated_in_steps() {
    let commits = Arc::new(AtomicUsize::new(0));
    let counted = commits.clone();
    let hooks = Hooks {
        on_commit: Arc::new(move |_| {
            counted.fetch_add(1, Ordering::SeqCst);
        }),
        ..hooks()
    };
    let storage = Storage::open(config(None), hooks).unwrap();
    let group = storage.group(GOOD);
    let written = entries(1, 0..80, &[700_000]);
    append(&group, written.clone()).await.unwrap();
    let before = commits.load(Ordering::SeqCst);
    group.truncate(index(2)).await.unwrap();
    assert!(commits.load(Ordering::SeqCst) >= before + 5);
    group.forget();
    assert_eq!(group.load().await.unwrap().last, Some(id(1, 1)));
    assert_eq!(
        group.read(index(0), END, usize::MAX).await.unwrap(),
        written[..2]
    );
}

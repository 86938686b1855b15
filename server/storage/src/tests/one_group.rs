//! What one group has stored is damaged: the others read and write on, and so does it, as far as it can.

use bytes::Bytes;
use kelda_types::{Offset, RaftGroupId};
use redb::ReadableTable;

use super::disk::Disk;
use super::support::*;
use crate::{Damage, Entry, Error, Search, Storage};

const BAD: RaftGroupId = RaftGroupId(1);
const GOOD: RaftGroupId = RaftGroupId(2);

fn open(disk: &Disk) -> Storage {
    // With larger volumes, entries of 100 kB would stay in the write-ahead log.
    open_on(disk, 8 << 20)
}

/// What a closed storage has left, with other rows in a table of its first volume, or of its metadata without a mirror.
fn changed(disk: &Disk, table: &'static str, change: impl FnOnce(&mut Rows<'_>)) -> Disk {
    let mut image = disk.after_kill();
    image.remove("kelda.mirror.redb");
    let disk = Disk::new(image, None);
    let file = match table {
        "heads" | "offsets" => &disk.volumes()[0],
        _ => "kelda.redb",
    };
    change_rows(&disk, file, table, change);
    disk
}

/// Makes the middle of an entry's first part unreadable.
fn spoil(disk: &Disk, entry: &Entry) {
    let (name, at) = &find(&disk.after_kill(), entry)[0];
    disk.spoil(name, *at as u64..*at as u64 + 1);
}

/// Flips a bit of the value under a key.
fn flip(rows: &mut Rows<'_>, key: &[u8]) {
    let mut value = rows.get(key).unwrap().unwrap().value().to_vec();
    // Behind a seal, or in the checksum of an entry.
    let at = value.len().min(5) - 1;
    value[at] ^= 1;
    rows.insert(key, value.as_slice()).unwrap();
}

fn key(group: RaftGroupId, rest: &[u8]) -> Vec<u8> {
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

#[tokio::test]
async fn a_block_that_cannot_be_read_costs_its_entry_alone() {
    let disk = Disk::default();
    let storage = open(&disk);
    let (bad, good) = (storage.group(BAD), storage.group(GOOD));
    let written = entries(1, 0..5, &[100_000]);
    fill(&bad, &written).await;
    let good_ones = entries(2, 0..5, &[100_000]);
    fill(&good, &good_ones).await;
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
    assert_eq!(others, good_ones);
    for written in append_to_both(&storage, 5).await {
        written.unwrap();
    }

    // The block is in the way of no deletion.
    bad.purge(id(1, 3), Bytes::new()).await.unwrap();
    storage.reclaimed().await;
    assert_eq!(bad.read(index(4), END, usize::MAX).await.unwrap().len(), 2);
    // Nor of one of the whole group, which comes back elsewhere.
    storage.delete_group(BAD).await.unwrap();
    let again = storage.group(BAD);
    assert!(again.load().await.unwrap().last.is_none() && again.damage().is_none());
    fill(&again, &written).await;
    storage.reclaimed().await;
    again.forget();
    assert_eq!(
        again.read(index(0), END, usize::MAX).await.unwrap(),
        written
    );
    storage.close().await.unwrap();
}

#[tokio::test]
async fn a_damaged_extent_costs_its_group_alone_which_can_be_deleted() {
    let disk = Disk::default();
    let storage = open(&disk);
    let written = entries(1, 0..4, &[100]);
    for group in [BAD, GOOD] {
        fill(&storage.group(group), &written).await;
    }
    storage.close().await.unwrap();
    let disk = changed(&disk, "extents", |rows| flip(rows, &key(BAD, &[0; 9])));

    let storage = open(&disk);
    let loaded = storage.group(BAD).load().await;
    assert!(
        matches!(loaded, Err(Error::CorruptRow { group: BAD, .. })),
        "{loaded:?}"
    );
    assert_eq!(*storage.damages().borrow(), 1);
    storage
        .group(BAD)
        .purge(id(1, 1), Bytes::new())
        .await
        .unwrap();
    storage.delete_group(BAD).await.unwrap();
    storage.reclaimed().await;
    assert_holds(&storage.group(BAD), &[]).await;
    assert_holds(&storage.group(GOOD), &written).await;
    storage.close().await.unwrap();
}

/// Nobody knows how many extents it has.
#[tokio::test]
async fn a_volume_whose_row_is_damaged_is_read_and_kept() {
    let disk = Disk::default();
    let storage = open(&disk);
    let written = entries(1, 0..4, &[100]);
    for group in [BAD, GOOD] {
        fill(&storage.group(group), &written).await;
    }
    storage.close().await.unwrap();
    let disk = changed(&disk, "volumes", |rows| flip(rows, &1u64.to_be_bytes()));

    let storage = open(&disk);
    storage.delete_group(BAD).await.unwrap();
    storage.reclaimed().await;
    assert_holds(&storage.group(GOOD), &written).await;
    storage.close().await.unwrap();
}

/// Operations read rows that changed since the group was opened.
#[tokio::test]
async fn a_write_that_comes_upon_damage_fails_for_its_group_alone() {
    for kind in 1..=6 {
        let disk = Disk::default();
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
        storage.close().await.unwrap();
        let disk = changed(&disk, "meta", |rows| flip(rows, &key(BAD, &[kind])));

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
async fn a_deferred_purge_that_comes_upon_damage_fails_each_wait_for_it() {
    let disk = Disk::default();
    let storage = open(&disk);
    fill(&storage.group(BAD), &entries(1, 0..4, &[100])).await;
    storage
        .group(BAD)
        .purge(id(1, 0), Bytes::new())
        .await
        .unwrap();
    storage.close().await.unwrap();
    let purged = key(BAD, &[crate::keys::Meta::Purged as u8]);
    let storage = open(&changed(&disk, "meta", |rows| flip(rows, &purged)));
    let group = storage.group(BAD);
    append(&group, entries(1, 4..5, &[100])).await.unwrap();
    group.start_purge(id(1, 1), Bytes::new()).await.unwrap();
    for _ in 0..2 {
        assert!(group.wait_for_purge().await.unwrap_err().spares_others());
    }
}

#[tokio::test]
async fn what_lies_before_and_behind_damage_is_served() {
    let disk = Disk::default();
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

/// Retention would take a search that finds nothing for the end of the log.
#[tokio::test]
async fn the_loss_of_the_first_or_the_last_offset_row_is_noticed() {
    let disk = Disk::default();
    let storage = open(&disk);
    fill(&storage.group(BAD), &entries(1, 0..5, &[100])).await;
    storage.close().await.unwrap();
    for (base, search) in [
        (0u64, Search::EndBytesAbove(0)),
        (40, Search::EndBytesAbove(400)),
    ] {
        let disk = changed(&disk, "offsets", |rows| {
            assert!(
                rows.remove(&key(BAD, &base.to_be_bytes())[..])
                    .unwrap()
                    .is_some()
            );
        });
        let found = open(&disk).group(BAD).find(search).await;
        assert!(found.unwrap_err().is_corrupt());
    }
}

#[tokio::test]
async fn a_group_that_comes_back_sees_none_of_its_old_rows() {
    let disk = Disk::default();
    // A checkpoint follows each transaction, in one volume.
    let storage = open_on(&disk, 64_000);
    fill(&storage.group(GOOD), &entries(1, 0..10, &[4000])).await;
    fill(&storage.group(BAD), &entries(1, 0..3, &[1000; 4])).await;
    let vote = Bytes::from_static(b"vote");
    storage.empty_group(BAD, vote.clone()).await.unwrap();
    let written = entries(2, 0..2, &[2000; 2]);
    fill(&storage.group(BAD), &written).await;
    assert_holds(&storage.group(BAD), &written).await;

    let storage = open(&Disk::new(disk.after_kill(), None));
    assert_eq!(storage.group(BAD).load().await.unwrap().vote, Some(vote));
    assert_holds(&storage.group(BAD), &written).await;
    storage.close().await.unwrap();
}

#[tokio::test]
async fn loading_a_group_does_not_wait_for_the_operations_of_others() {
    let storage = Storage::open(config(None), hooks()).unwrap();
    let (group, other) = (storage.group(GROUP), storage.group(RaftGroupId(8)));
    append(&group, entries(1, 0..2, &[10])).await.unwrap();
    let _held = hold_writer(&storage).await;
    other.apply(applied("state", Vec::new())).await.unwrap();
    let loaded = tokio::time::timeout(std::time::Duration::from_secs(60), group.load()).await;
    assert_eq!(loaded.unwrap().unwrap().last, Some(id(1, 1)));
}

#[tokio::test]
async fn a_new_handle_of_a_refused_group_waits_for_its_deletion() {
    let storage = Storage::open(config(None), hooks()).unwrap();
    let refused = storage.group(GROUP);
    append(&refused, entries(1, 0..2, &[10])).await.unwrap();
    let damage = Error::damaged("a row");
    storage.handles[0].shared.group(GROUP).refuse(&damage);
    let held = hold_writer(&storage).await;
    let mut deleted = std::pin::pin!(storage.delete_group(GROUP));
    assert!(futures::poll!(&mut deleted).is_pending());
    let new = storage.group(GROUP);
    let mut loaded = std::pin::pin!(new.load());
    assert!(futures::poll!(&mut loaded).is_pending());
    // Meanwhile a load that did not wait would have read.
    storage.group(RaftGroupId(8)).load().await.unwrap();
    drop(held);
    assert_eq!(loaded.await.unwrap().last, None);
    deleted.await.unwrap();
}

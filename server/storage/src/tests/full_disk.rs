//! Another program fills the disk, at each write of a workload in turn. Storage must start, read and delete there, and go on
//! with the space that the deletion frees.

use std::time::Duration;

use bytes::Bytes;
use kelda_types::{CATALOG_GROUP, RaftGroupId};

use super::disk::{Disk, Fault, Image};
use super::support::*;
use crate::reserve::{RESERVE_FILE, SPARE_FILE};
use crate::{Config, Directory as _, Entry, Storage};

const KEPT: RaftGroupId = RaftGroupId(1);
const JUNK: RaftGroupId = RaftGroupId(2);
const JUNK_BYTES: usize = 130_000;
const CAPACITY: u64 = 64 << 20;

fn open(disk: &Disk) -> Storage {
    let config = Config {
        free_floor_bytes: 12 << 20,
        volume_bytes: 400_000,
        ..config(None)
    };
    Storage::open_on(disk.clone(), config, hooks()).unwrap()
}

fn kept(indexes: std::ops::Range<u64>) -> Vec<Entry> {
    entries(1, indexes, &[500])
}

fn junk(indexes: std::ops::Range<u64>) -> Vec<Entry> {
    entries(2, indexes, &[JUNK_BYTES])
}

/// Both groups share each volume, so no space comes back without a rewrite.
async fn work(storage: &Storage, rounds: std::ops::Range<u64>) {
    for round in rounds {
        for group in [KEPT, CATALOG_GROUP] {
            fill(&storage.group(group), &kept(round..round + 1)).await;
        }
        fill(&storage.group(JUNK), &junk(round..round + 1)).await;
    }
    storage.reclaimed().await;
}

/// A writer that waits for space would wait for ever.
async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work)
        .await
        .expect("nothing waits for space")
}

fn disk_of(image: Image) -> Disk {
    let disk = Disk::new(image, None);
    disk.leave_free(CAPACITY);
    disk
}

async fn fill_at(call: u64) -> bool {
    let mut disk = disk_of(Image::new());
    let mut storage = open(&disk);
    // The other program has taken its space as well.
    disk.allocate(RESERVE_FILE, 0).unwrap();
    disk.plan(Fault::Full(call));
    work(&storage, 0..4).await;
    let was_filled = disk.failed();
    // It goes on, is killed, or is stopped.
    if call % 3 == 2 {
        storage.close().await.unwrap();
    }
    if !call.is_multiple_of(3) {
        disk = disk.after_kill_in_place();
        disk.leave_free(0);
        storage = open(&disk);
    }
    assert_holds(&storage.group(JUNK), &junk(0..4)).await;
    disk.leave_free(0);
    match call % 2 {
        0 => storage.delete_group(JUNK).await.unwrap(),
        _ => storage
            .group(JUNK)
            .purge(id(2, 3), Bytes::new())
            .await
            .unwrap(),
    }
    storage.reclaimed().await;
    let free = disk.free_bytes().unwrap();
    assert!(
        free >= 3 * JUNK_BYTES as u64,
        "{free} bytes after call {call}"
    );
    fill(&storage.group(KEPT), &kept(4..5)).await;
    assert_holds(&storage.group(KEPT), &kept(0..5)).await;
    storage.close().await.unwrap();
    was_filled
}

#[tokio::test]
async fn the_disk_may_fill_at_any_write() {
    let mut call = 1;
    while in_time(fill_at(call)).await {
        call += 1;
    }
    assert!(call > 100, "only {call} writes");
}

/// A disk with two volumes of one group, on which neither free space nor a reserve is left.
async fn exhausted() -> (Disk, Storage) {
    let disk = disk_of(Image::new());
    let storage = open(&disk);
    fill(&storage.group(JUNK), &junk(0..6)).await;
    storage.close().await.unwrap();
    disk.remove(&[RESERVE_FILE, SPARE_FILE].map(str::to_owned))
        .unwrap();
    disk.leave_free(0);
    let storage = open(&disk);
    (disk, storage)
}

#[tokio::test]
async fn a_start_votes_and_a_deletion_need_no_space_at_all() {
    let (disk, storage) = exhausted().await;
    assert!(storage.is_full());
    assert_eq!(storage.room_bytes(), 0);
    // More than make a checkpoint due.
    for _ in 0..5 {
        in_time(storage.group(JUNK).save_vote(Bytes::new()))
            .await
            .unwrap();
    }
    assert_holds(&storage.group(JUNK), &junk(0..6)).await;
    in_time(storage.delete_group(JUNK)).await.unwrap();
    in_time(storage.reclaimed()).await;
    assert_eq!(disk.volumes(), [""; 0]);

    disk.leave_free(CAPACITY);
    fill(&storage.group(KEPT), &kept(0..1)).await;
    assert!(!storage.is_full());
    assert!(storage.room_bytes() > disk.free_bytes().unwrap());
    assert_eq!(
        [RESERVE_FILE, SPARE_FILE].map(|name| disk.size(name).unwrap()),
        [3 << 19; 2]
    );
}

#[tokio::test]
async fn a_write_without_space_waits_until_there_is_some_or_storage_is_closed() {
    for gets_space in [true, false] {
        let (disk, storage) = exhausted().await;
        let ((done, result), refused) = (done(), disk.counts().refused_writes);
        storage.group(JUNK).append(junk(6..7), done).await.unwrap();
        in_time(async {
            while disk.counts().refused_writes < refused + 2 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
        match gets_space {
            true => disk.leave_free(CAPACITY),
            false => in_time(storage.close()).await.unwrap(),
        }
        assert_eq!(in_time(result).await.unwrap().is_ok(), gets_space);
        let after = open(&disk.after_kill_in_place()).group(JUNK);
        assert_eq!(
            unreadable_entries(&after, &junk(0..6 + u64::from(gets_space))).await,
            [0; 0]
        );
    }
}

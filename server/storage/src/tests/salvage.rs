//! A salvage finds the entries in the volumes, whichever commits are lost.

use std::fs;

use kelda_types::{Offset, RaftGroupId};
use tempfile::TempDir;

use super::disk::{Disk, Image};
use super::support::*;
use crate::backend::WAL_FILE;
use crate::salvage::{Log, Remains};
use crate::{Entry, Writers};

const VOLUME_BYTES: u64 = 8 << 20;
const OTHER: RaftGroupId = RaftGroupId(8);

fn remains(image: &Image) -> (Remains, TempDir) {
    let dir = TempDir::new().unwrap();
    for (name, bytes) in image {
        fs::write(dir.path().join(name), bytes).unwrap();
    }
    (Remains::open(dir.path(), &Writers::default()).unwrap(), dir)
}

/// Asserts that a log has these entries, and no others.
#[track_caller]
fn assert_finds(log: &Log<'_>, written: &[Entry]) {
    let mut next = 0;
    for entry in written {
        let found = log.entry_from(index(next)).unwrap().expect("a sound entry");
        assert_eq!(found.head.id, entry.id);
        assert!(found.parts.iter().flatten().eq(&entry.parts));
        next = entry.id.index.0 + 1;
    }
    assert!(log.entry_from(index(next)).unwrap().is_none());
}

#[tokio::test]
async fn a_lost_frame_of_a_rewrite_costs_no_entry() {
    let (disk, written) = (Disk::default(), entries(1, 0..20, &[300]));
    let storage = open_on(&disk, VOLUME_BYTES);
    fill(&storage.group(GROUP), &written).await;
    fill(&storage.group(OTHER), &entries(1, 0..1, &[700_000])).await;
    storage.close().await.unwrap();
    let (storage, old) = (open_on(&disk, VOLUME_BYTES), disk.volumes());
    storage.delete_group(OTHER).await.unwrap();
    storage.reclaimed().await;
    assert!(!disk.volumes().contains(&old[0]), "it is rewritten");
    let killed = disk.after_kill();
    let end = used_pages(&killed[WAL_FILE]).last().unwrap().end;
    let frames = (0..end).step_by(8192).map(|at| at..at + 8192);
    for lost in frames.chain(std::iter::once(0..end)) {
        let mut image = killed.clone();
        image.get_mut(WAL_FILE).unwrap()[lost.clone()].fill(0);
        let (remains, _dir) = remains(&image);
        let log = remains.log(GROUP).unwrap();
        assert_finds(&log, &written);
        let found = log.rows_from(Offset(0)).unwrap();
        assert_eq!(found, rows(0, &written[..1]), "{lost:?}");
    }
}

#[tokio::test]
async fn without_the_log_the_volumes_give_the_later_entries_and_no_replaced_ones() {
    let large = |term, indexes| entries(term, indexes, &[40_000]);
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    let (group, first) = (storage.group(GROUP), large(1, 0..4));
    append(&group, first).await.unwrap();
    storage.close().await.unwrap();
    let storage = open_on(&disk, VOLUME_BYTES);
    let group = storage.group(GROUP);
    group.load().await.unwrap();
    append(&group, large(1, 4..6)).await.unwrap();
    group.truncate(index(2)).await.unwrap();
    append(&group, large(2, 2..3)).await.unwrap();
    fill(&storage.group(OTHER), &large(1, 0..2)).await;
    storage.reclaimed().await;
    let mut image = disk.after_kill();
    image.remove(WAL_FILE);
    let (remains, _dir) = remains(&image);
    assert!(remains.groups().unwrap().into_iter().eq([GROUP, OTHER]));
    let log = remains.log(GROUP).unwrap();
    assert_finds(&log, &[large(1, 0..2), large(2, 2..3)].concat());
    assert_eq!(log.end(), None);
    assert_finds(&remains.log(OTHER).unwrap(), &large(1, 0..2));
}

/// A copy of a running node's directory can be like this.
#[tokio::test]
async fn a_volume_that_is_newer_than_all_other_files_shows_lost_commits() {
    let (disk, written) = (Disk::default(), entries(1, 0..2, &[40_000]));
    let storage = open_on(&disk, VOLUME_BYTES);
    storage.reclaimed().await;
    let old = disk.after_kill();
    fill(&storage.group(GROUP), &written).await;
    storage.reclaimed().await;
    let mut image = disk.after_kill();
    image.extend(old);
    let (remains, _dir) = remains(&image);
    let log = remains.log(GROUP).unwrap();
    assert_finds(&log, &written);
    assert_eq!(log.end(), None);
}

//! A salvage finds the entries in the volumes, whichever commits are lost.

use std::fs;
use std::ops::Range;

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

const BLOCK_BYTES: usize = 4096;

/// The files after three transactions with these entries, and the bytes of their frames.
async fn three_frames(entries: [Vec<Entry>; 3]) -> (Image, Vec<Range<usize>>) {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    let mut frames = Vec::new();
    for entries in entries {
        let end = || used_pages(&disk.after_kill()[WAL_FILE]).pop();
        let start = end().map_or(0, |it| it.end);
        append(&storage.group(GROUP), entries).await.unwrap();
        frames.push(start..end().unwrap().end);
    }
    (disk.after_kill(), frames)
}

/// Asserts that a salvage finds each part that has no byte in these blocks of the log, unless its head has one.
#[track_caller]
fn assert_spares(sound: &Image, written: &[Entry], blocks: [usize; 2]) {
    let mut image = sound.clone();
    let wal = image.get_mut(WAL_FILE).unwrap();
    let used = used_pages(wal).last().unwrap().end;
    for block in blocks {
        wal[block..block + BLOCK_BYTES].fill(0);
    }
    // Within one block, and so far from its beginning that the head is there too.
    let is_sound = |entry: &&Entry| {
        let stored = [&entry.header[..], &entry.parts[0].bytes[..]].concat();
        let mut windows = wal[..used].windows(stored.len());
        let at = windows.position(|it| it[0] == stored[0] && it == stored);
        at.is_some_and(|at| at % BLOCK_BYTES > 128)
    };
    let expected: Vec<_> = written.iter().filter(is_sound).collect();
    assert!(expected.len() > written.len() / 3);
    let (remains, _dir) = remains(&image);
    let log = remains.log(GROUP).unwrap();
    for entry in written {
        let found = log.entry_from(entry.id.index).unwrap();
        let part = found.filter(|it| it.head.id == entry.id);
        let part = part.and_then(|mut it| it.parts.remove(0));
        assert!(part.iter().all(|it| *it == entry.parts[0]));
        assert!(part.is_some() || !expected.contains(&entry), "{blocks:?}");
    }
}

#[tokio::test]
async fn two_lost_blocks_of_a_frame_cost_only_the_entries_in_them() {
    let written = [0..30, 30..60, 60..90].map(|indexes| entries(1, indexes, &[400]));
    let (image, frames) = three_frames(written.clone()).await;
    for frame in &frames[1..] {
        for [first, second] in [[0, 1], [0, 2], [1, 3]] {
            let blocks = [first, second].map(|it| frame.start + it * BLOCK_BYTES);
            assert_spares(&image, &written.concat(), blocks);
        }
    }
}

#[tokio::test]
async fn a_flipped_bit_in_each_block_of_a_frame_costs_no_sound_part() {
    // The second entry has a chunk, in which its head ends.
    let written = [(0, 300), (1, 7500), (2, 300)].map(|(at, bytes)| vec![entry(1, at, &[bytes])]);
    let (mut image, frames) = three_frames(written.clone()).await;
    let wal = image.get_mut(WAL_FILE).unwrap();
    for block in (0..frames[2].end).step_by(BLOCK_BYTES) {
        // In its checksum.
        wal[block] ^= 1;
    }
    let (remains, _dir) = remains(&image);
    assert_finds(&remains.log(GROUP).unwrap(), &written.concat());
}

#[tokio::test]
async fn a_frame_that_a_power_cut_has_torn_gives_no_entry() {
    let written = entries(1, 0..31, &[400]);
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    let group = storage.group(GROUP);
    append(&group, written[..1].to_vec()).await.unwrap();
    let mut image = disk.after_kill();
    append(&group, written[1..].to_vec()).await.unwrap();
    let mut wal = disk.after_kill().remove(WAL_FILE).unwrap();
    let end = used_pages(&wal).last().unwrap().end;
    wal[end - 2 * BLOCK_BYTES..end].fill(0);
    image.insert(WAL_FILE.to_owned(), wal);
    let (remains, _dir) = remains(&image);
    assert_finds(&remains.log(GROUP).unwrap(), &written[..1]);
}

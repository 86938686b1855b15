//! Cuts or changes files behind storage's back. Storage must refuse to open, return the right data, or return an error.

use bytes::Bytes;
use kelda_types::{Offset, RaftGroupId};

use super::disk::{Disk, Image, Random};
use super::model::observe;
use super::support::*;
use crate::{Error, Hooks, RaftGroupStore, Search, Storage};

const ENTRIES: u64 = 30;

fn quiet() -> Hooks {
    Hooks {
        on_fatal: std::sync::Arc::new(|_| {}),
        ..Hooks::default()
    }
}

fn written() -> Vec<crate::Entry> {
    let lengths = |index| match index % 5 {
        0 => vec![10, 20],
        1 => vec![5_000],
        2 => vec![300; 20],
        3 => vec![30_000, 7],
        _ => vec![],
    };
    let entries = (0..ENTRIES).map(|index| entry(1, index, &lengths(index)));
    entries.collect()
}

/// Files with two groups, as after a crash: sealed volumes, and frames in the write-ahead log.
async fn make() -> Image {
    let disk = Disk::default();
    let storage = open_on(&disk, 200_000);
    for id in [1, 2] {
        let group = storage.group(RaftGroupId(id));
        let written = written();
        for entries in written.chunks(7) {
            append(&group, entries.to_vec()).await.unwrap();
        }
        let mut all = applied("state", rows(0, &written));
        for key in 0..40u8 {
            let value = Some(Bytes::from(payload(key.into(), 100)));
            all.state_rows.push((Bytes::from(vec![key]), value));
        }
        group.apply(all).await.unwrap();
        let vote = if id == 1 { "older" } else { "vote" };
        group.save_vote(Bytes::from(vote)).await.unwrap();
        group
            .purge(self::id(1, 4), Bytes::from_static(b"snapshot"))
            .await
            .unwrap();
        // So that the files are the same in every run.
        storage.reclaimed().await;
    }
    let vote = Bytes::from_static(b"vote");
    storage.group(RaftGroupId(1)).save_vote(vote).await.unwrap();
    let image = disk.after_kill();
    assert!(disk.volumes().len() >= 3);
    storage.close().await.unwrap();
    image
}

/// A result must be either right or an error.
fn right<T: PartialEq + std::fmt::Debug>(found: Result<T, Error>, expected: &T) -> bool {
    match found {
        Ok(found) => {
            assert_eq!(&found, expected);
            true
        }
        Err(_) => false,
    }
}

async fn check(group: &RaftGroupStore) -> usize {
    let written = written();
    let rows = rows(0, &written);
    let rows: Vec<_> = rows.iter().filter(|row| row.index.0 > 4).collect();
    let mut errors = 0;
    let state = group.load().await;
    let loaded = state.map(|state| {
        let rows = state.state_rows.len();
        (
            state.vote,
            state.last,
            state.purged,
            state.snapshot,
            state.applied,
            rows,
        )
    });
    let expected = (
        Some(Bytes::from_static(b"vote")),
        Some(id(1, ENTRIES - 1)),
        Some(id(1, 4)),
        Some(Bytes::from_static(b"snapshot")),
        Some(Bytes::from_static(b"state")),
        40,
    );
    if !right(loaded, &expected) {
        // Nobody reads a group that cannot be loaded.
        return 1;
    }
    for entry in &written[5..] {
        let at = entry.id.index;
        let read = group.read(at, index(at.0 + 1), usize::MAX).await;
        errors += usize::from(!right(read, &vec![entry.clone()]));
        let heads = group.read_heads(at, index(at.0 + 1), 1).await;
        let heads = heads.map(|heads| heads.iter().map(|head| head.id).collect());
        errors += usize::from(!right(heads, &vec![entry.id]));
    }
    for row in rows {
        let find = group.find(Search::Contains(row.base_offset)).await;
        errors += usize::from(!right(find, &Some(*row)));
        let read = group
            .read_batches(row.base_offset, Offset(row.base_offset.0 + 1), 1)
            .await;
        let read = read.map(|batches| batches.into_iter().map(|batch| batch.part).collect());
        let expected = &written[row.index.0 as usize].parts[row.part as usize];
        errors += usize::from(!right(read, &vec![expected.clone()]));
    }
    errors
}

/// Opens the files and checks everything that can be read. Returns whether the damage was noticed.
async fn noticed(image: Image) -> bool {
    let storage = match Storage::open_on(Disk::new(image, None), config(None), quiet()) {
        Ok(storage) => storage,
        Err(error) => {
            assert!(!error.to_string().is_empty());
            return true;
        }
    };
    let mut errors = 0;
    if let Ok(groups) = storage.groups() {
        assert_eq!(groups, [RaftGroupId(1), RaftGroupId(2)]);
    }
    for id in [1, 2] {
        let group = storage.group(RaftGroupId(id));
        errors += check(&group).await;
        // Writing on may fail, but must neither hang nor panic.
        let _ = append(&group, entries(1, ENTRIES..ENTRIES + 1, &[100])).await;
    }
    let _ = storage.close().await;
    errors > 0
}

#[tokio::test]
async fn an_intact_copy_passes_the_check() {
    let image = make().await;
    assert!(!noticed(image.clone()).await);
    let storage = open_on(&Disk::new(image, None), 200_000);
    observe(&storage.group(RaftGroupId(1))).await.unwrap();
}

/// Without the census such a group looked as if it had never been there, and its log began anew.
#[tokio::test]
async fn rows_that_turn_up_under_another_group_are_noticed() {
    // Only a database that was closed and has no mirror is used although a page fails its checksum.
    let disk = Disk::new(make().await, None);
    open_on(&disk, 200_000).close().await.unwrap();
    let mut image = disk.after_kill();
    image.remove("kelda.mirror.redb");
    let mut moved = 0;
    // Also the front of the keys of its extents.
    for kind in [0, 1, 2, 3, 4, 5, 6, 8] {
        let key = [0, 0, 0, 0, 0, 0, 0, 2, kind];
        let places = image["kelda.redb"].windows(key.len()).enumerate();
        for (at, _) in places.filter(|(_, bytes)| *bytes == key) {
            let mut image = image.clone();
            // Group 514.
            image.get_mut("kelda.redb").unwrap()[at + 6] = 2;
            moved += usize::from(noticed(image).await);
        }
    }
    assert!(moved >= 6, "only {moved} rows");
}

#[tokio::test]
async fn cut_files_are_refused_or_give_errors() {
    let image = make().await;
    let mut random = Random::new(1);
    // A mirror or the write-ahead log can make up for the others, and `noticed` then compares all data.
    let only_copies = ["kelda.wal", "volume-00000001.redb", "volume-00000002.redb"];
    assert!(only_copies.iter().all(|it| image.contains_key(*it)));
    for name in image.keys() {
        let has_copy = !only_copies.contains(&name.as_str());
        for round in 0..8 {
            let mut image = image.clone();
            let file = image.get_mut(name).unwrap();
            let length = random.below(file.len() as u64) as usize * round.min(1);
            // redb does without free pages at the end of a file, which may hold old rows.
            let pages = used_pages(file);
            let is_deep = pages
                .get(pages.len() / 2)
                .is_some_and(|it| length < it.start);
            file.truncate(length);
            // `open_on` would take it for a new one; a data directory is refused.
            if name != "kelda.redb" || round > 0 {
                let is_harmless = has_copy || !is_deep;
                assert!(noticed(image).await || is_harmless, "{name}, round {round}");
            }
        }
    }
}

#[tokio::test]
async fn flipped_bits_in_any_file_are_refused_or_give_errors_or_do_not_matter() {
    let image = make().await;
    let mut random = Random::new(2);
    let mut count = 0;
    for (name, file) in image.iter().filter(|(name, _)| name.ends_with(".redb")) {
        // The label is random, and must not change the places from run to run.
        let used: Vec<usize> = (0..file.len())
            .filter(|at| file[*at] != 0 || (448..468).contains(at))
            .collect();
        for _ in 0..40 {
            let mut image = image.clone();
            for _ in 0..=random.below(3) {
                let mut at = used[random.below(used.len() as u64) as usize];
                if random.chance(50) {
                    // The front of a page, where the tree keeps its own numbers.
                    at = at / 4096 * 4096 + random.below(64) as usize;
                }
                image.get_mut(name).unwrap()[at] ^= 1 << random.below(8);
            }
            count += usize::from(noticed(image).await);
        }
    }
    assert!(count > 40, "only {count} noticed");
}

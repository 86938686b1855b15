//! The write-ahead log and the metadata have what all groups need, so one damaged page of them must cost nothing.

use bytes::Bytes;
use kelda_types::CATALOG_GROUP;

use super::disk::{Disk, Image};
use super::support::*;
use crate::backend::{COMMIT_MARKER_FILE, METADATA_FILE, MIRROR_FILE, WAL_FILE};
use crate::{Config, Entry, OpenError, Problem, Storage};

const VOLUME_BYTES: u64 = 4 << 20;

fn written() -> Vec<Entry> {
    [entries(1, 0..4, &[100]), entries(1, 4..6, &[9000])].concat()
}

/// The files after a kill, with rows in the tables and in the log, and after a stop.
async fn killed_and_stopped() -> [Image; 2] {
    let (disk, mut killed) = (Disk::default(), Image::new());
    for some in written().chunks(3) {
        let storage = open_on(&disk, VOLUME_BYTES);
        for group in [CATALOG_GROUP, GROUP] {
            fill(&storage.group(group), some).await;
        }
        storage.reclaimed().await;
        killed = disk.after_kill();
        storage.close().await.unwrap();
    }
    [killed, disk.after_kill()]
}

/// Returns the files after a start and another kill.
async fn assert_whole(image: Image) -> Image {
    let disk = Disk::new(image, None);
    let storage = open_on(&disk, VOLUME_BYTES);
    for group in [CATALOG_GROUP, GROUP] {
        assert_holds(&storage.group(group), &written()).await;
    }
    storage.reclaimed().await;
    disk.after_kill()
}

#[tokio::test]
async fn any_one_page_of_the_log_or_the_metadata_may_be_zeroed_or_have_a_flipped_bit() {
    let [killed, _] = killed_and_stopped().await;
    for name in [WAL_FILE, METADATA_FILE, MIRROR_FILE, COMMIT_MARKER_FILE] {
        for (page, serial) in used_pages(&killed[name]).into_iter().zip(0..) {
            for flips in [false, true] {
                let mut image = killed.clone();
                let page = &mut image.get_mut(name).unwrap()[page.clone()];
                match flips {
                    true => page[serial * 7 % page.len()] ^= 1,
                    false => page.fill(0),
                }
                assert_whole(image).await;
            }
        }
    }
}

#[tokio::test]
async fn a_start_restores_the_redundancy_that_it_has_used() {
    let [killed, _] = killed_and_stopped().await;
    let both_blocks = [(WAL_FILE, 0), (WAL_FILE, 4096)];
    let both_copies = [(METADATA_FILE, 0), (MIRROR_FILE, 0), (METADATA_FILE, 0)];
    for places in [&both_blocks[..], &both_copies] {
        let mut image = killed.clone();
        for (name, at) in places {
            image.get_mut(*name).unwrap()[*at..][..4096].fill(0);
            image = assert_whole(image).await;
        }
    }
}

#[tokio::test]
async fn lost_frames_stop_the_start_even_if_damage_is_allowed() {
    let [killed, _] = killed_and_stopped().await;
    let end = used_pages(&killed[WAL_FILE]).last().unwrap().end;
    // Later frames show the loss of the first; only the commit marker shows that of the last.
    for (range, has_marker) in [(0..8192, false), (end - 8192..end, true), (0..end, true)] {
        let mut image = killed.clone();
        image.get_mut(WAL_FILE).unwrap()[range].fill(0);
        image.retain(|name, _| has_marker || !name.ends_with(".age"));
        let disk = Disk::new(image, None);
        let refusal = refusal_on(&disk).to_string();
        assert!(
            refusal.contains("has lost") && refusal.contains("kelda storage salvage"),
            "{refusal}"
        );
        let config = Config {
            allows_damage: true,
            ..config(None)
        };
        assert!(Storage::open_on(disk, config, hooks()).is_err());
    }
}

#[tokio::test]
async fn a_lost_end_of_the_log_is_noticed_whatever_became_of_the_commit_marker() {
    let [killed, stopped] = killed_and_stopped().await;
    let end = used_pages(&killed[WAL_FILE]).last().unwrap().end;
    let without_marker = |mut image: Image| {
        image.retain(|name, _| !name.ends_with(".age"));
        image
    };
    for lost in [end - 8192..end, 0..end] {
        let mut image = killed.clone();
        image.get_mut(WAL_FILE).unwrap()[lost].fill(0);
        image.remove(COMMIT_MARKER_FILE);
        let refusal = refusal_on(&Disk::new(image.clone(), None)).to_string();
        assert!(refusal.contains("has lost"), "{refusal}");
        let refusal = refusal_on(&Disk::new(without_marker(image), None)).to_string();
        assert!(refusal.contains("nothing shows whether"), "{refusal}");
    }
    // A stop in order vouches for the end, and so may an operator.
    assert_whole(without_marker(stopped)).await;
    let disk = Disk::new(without_marker(killed), None);
    let config = Config {
        allows_damage: true,
        volume_bytes: VOLUME_BYTES,
        ..config(None)
    };
    let storage = Storage::open_on(disk.clone(), config, hooks()).unwrap();
    storage.reclaimed().await;
    assert_whole(disk.after_kill()).await;
}

#[tokio::test]
async fn a_log_or_metadata_that_are_unreadable_missing_or_foreign_stop_the_start() {
    let ([killed, _], [other, _]) = (killed_and_stopped().await, killed_and_stopped().await);
    for name in [WAL_FILE, METADATA_FILE, MIRROR_FILE] {
        let disk = Disk::new(killed.clone(), None);
        disk.spoil(name, 4096..u64::MAX);
        let refusal = refusal_on(&disk);
        assert!(
            matches!(&refusal, OpenError::Unusable { path, problem: Problem::Unreadable(_) } if path.ends_with(name)),
            "{refusal}"
        );
        let mut image = killed.clone();
        image.insert(name.to_owned(), other[name].clone());
        let refusal = refusal_on(&Disk::new(image.clone(), None)).to_string();
        assert!(
            refusal.contains("belong") && refusal.contains(name),
            "{refusal}"
        );
        image.remove(name);
        if name == MIRROR_FILE {
            assert!(assert_whole(image).await.contains_key(name));
        } else {
            let refusal = refusal_on(&Disk::new(image, None));
            assert!(
                matches!(
                    refusal,
                    OpenError::Unusable {
                        problem: Problem::Missing,
                        ..
                    }
                ),
                "{refusal}"
            );
        }
    }
}

#[tokio::test]
async fn an_old_copy_of_the_metadata_gives_way_to_the_newer_one_and_two_are_refused() {
    let [old, new] = killed_and_stopped().await;
    let with_old = |names: &[&str]| {
        let mut image = new.clone();
        image.extend(
            names
                .iter()
                .map(|name| ((*name).to_owned(), old[*name].clone())),
        );
        image
    };
    for name in [METADATA_FILE, MIRROR_FILE] {
        assert_whole(with_old(&[name])).await;
    }
    let refusal = refusal_on(&Disk::new(with_old(&[METADATA_FILE, MIRROR_FILE]), None));
    assert!(matches!(refusal, OpenError::Corrupt { detail, .. } if detail.contains("older")));
}

/// A checkpoint that copies a rotten page gives it a new checksum.
#[tokio::test]
async fn a_damaged_row_in_a_page_that_verifies_is_taken_from_the_mirror() {
    let [_, stopped] = killed_and_stopped().await;
    let disk = Disk::new(stopped, None);
    change_rows(&disk, METADATA_FILE, "meta", |rows| {
        let last = [&GROUP.0.to_be_bytes()[..], &[2]].concat();
        assert!(rows.insert(&last[..], &[7; 28][..]).unwrap().is_some());
    });
    assert_whole(disk.after_kill()).await;
}

#[tokio::test]
async fn the_log_is_empty_after_a_stop() {
    let [killed, stopped] = killed_and_stopped().await;
    assert!(!used_pages(&killed[WAL_FILE]).is_empty());
    assert_eq!(used_pages(&stopped[WAL_FILE]), []);
    assert_whole(stopped).await;
}

#[tokio::test]
async fn the_log_gets_its_size_back_after_a_transaction_that_did_not_fit() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    let bytes = disk.after_kill()[WAL_FILE].len();
    let snapshot = Bytes::from(payload(1, 2 * bytes));
    storage
        .group(GROUP)
        .purge(id(1, 0), snapshot)
        .await
        .unwrap();
    storage.reclaimed().await;
    assert_eq!(disk.after_kill()[WAL_FILE].len(), bytes);
}

#[tokio::test]
async fn a_small_record_costs_at_most_12_kb_and_a_large_batch_is_written_once() {
    for (count, length, bytes_max) in [(1100, 1100, 12_000), (20, 1 << 20, 1_200_000)] {
        let disk = Disk::default();
        let storage = Storage::open_on(disk.clone(), config(None), hooks()).unwrap();
        let before = disk.counts().written_bytes;
        fill(&storage.group(GROUP), &entries(1, 0..count, &[length])).await;
        let each = (disk.counts().written_bytes - before) / count;
        assert!(
            !disk.volumes().is_empty() && each <= bytes_max,
            "{each} bytes for {length}"
        );
    }
}

#[tokio::test]
async fn a_missing_or_cut_log_is_replaced_only_if_it_is_known_to_have_been_empty() {
    let [killed, stopped] = killed_and_stopped().await;
    for (image, has_marker, opens) in [
        (&stopped, true, true),
        (&killed, true, false),
        (&killed, false, false),
    ] {
        for is_missing in [true, false] {
            let mut image = image.clone();
            image.get_mut(WAL_FILE).unwrap().clear();
            image.retain(|name, _| {
                (has_marker || !name.ends_with(".age")) && (!is_missing || name != WAL_FILE)
            });
            let disk = Disk::new(image, None);
            refusal_on(&disk);
            let config = Config {
                allows_damage: true,
                volume_bytes: VOLUME_BYTES,
                ..config(None)
            };
            let opened = Storage::open_on(disk.clone(), config, hooks());
            assert_eq!(opened.is_ok(), opens);
            if opens {
                assert_whole(disk.after_kill()).await;
            }
        }
    }
}

#[tokio::test]
async fn rows_that_one_copy_loses_while_storage_runs_come_from_the_other() {
    let [_, stopped] = killed_and_stopped().await;
    let disk = Disk::new(stopped, None);
    let storage = open_on(&disk, VOLUME_BYTES);
    storage.reclaimed().await;
    let last = crate::rows::encode_id(id(1, 5));
    let file = &disk.after_kill()[METADATA_FILE];
    for at in (0..file.len()).filter(|at| file[*at..].starts_with(&last)) {
        crate::directory::RandomAccess::write(&disk.file(METADATA_FILE), at as u64, &[9]).unwrap();
    }
    // The checkpoint copies the damaged page.
    let vote = Bytes::from(payload(1, 300_000));
    storage.group(CATALOG_GROUP).save_vote(vote).await.unwrap();
    storage.reclaimed().await;
    assert_holds(&storage.group(GROUP), &written()).await;
    assert_whole(disk.after_kill()).await;
}

#[tokio::test]
async fn a_medium_entry_takes_one_sync_and_a_large_one_passes_the_log_by() {
    let disk = Disk::default();
    let storage = open_on(&disk, 64 << 20);
    let group = storage.group(GROUP);
    let written = [1 << 20, 64 << 10, 1 << 20];
    let written = Vec::from_iter((0..).zip(written).map(|(at, it)| entry(1, at, &[it])));
    let (mut syncs, mut is_logged) = (Vec::new(), Vec::new());
    for entry in &written {
        let before = disk.counts().syncs;
        append(&group, vec![entry.clone()]).await.unwrap();
        syncs.push(disk.counts().syncs - before);
        let (image, sample) = (disk.after_kill(), &entry.parts[0].bytes[40_000..40_016]);
        is_logged.push(image["kelda.wal"].windows(16).any(|it| it == sample));
        storage.reclaimed().await;
    }
    assert_eq!((syncs[1], is_logged), (1, vec![false, true, false]));
    let storage = open_on(&Disk::new(disk.after_kill(), None), 64 << 20);
    let unreadable = unreadable_entries(&storage.group(GROUP), &written).await;
    assert!(unreadable.is_empty(), "{unreadable:?}");
}

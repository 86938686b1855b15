//! After a failed sync, the page cache has writes that the disk lacks. A start must not build on them.

use std::sync::Arc;

use super::Directory as _;
use super::disk::{Disk, Fault, Random};
use super::support::*;
use crate::{Config, Entry, Hooks, Storage};

const VOLUME_BYTES: u64 = 1 << 20;

#[test]
fn the_writes_of_a_failed_sync_stay_readable_and_are_never_written() {
    let (disk, written) = (Disk::default(), payload(1, 1 << 16));
    let file = disk.create("file").unwrap();
    disk.plan(Fault::Sync(1));
    for (at, page) in (0..).step_by(4096).zip(written.chunks(4096)) {
        file.write(at, page).unwrap();
    }
    file.sync_data().unwrap_err();
    file.sync_data().unwrap();
    assert!(disk.after_kill()["file"] == written);
    let durable = disk.after_power_loss(&mut Random::new(1));
    assert!(durable["file"] != written);
    disk.evict("file");
    assert!(disk.after_kill() == durable);
}

fn open(disk: &Disk) -> Option<Storage> {
    let config = Config {
        volume_bytes: VOLUME_BYTES,
        cache_bytes: 0,
        ..config(None)
    };
    let hooks = Hooks {
        on_fatal: Arc::new(|_| {}),
        ..Hooks::default()
    };
    Storage::open_on(disk.clone(), config, hooks).ok()
}

/// Entries for the write-ahead log and for the volume. A stop then writes the metadata.
fn written() -> Vec<Entry> {
    let lengths = [100, 40_000, 100, 40_000, 100, 100];
    let entries = (0..).zip(lengths).map(|(at, it)| entry(1, at, &[it]));
    entries.collect()
}

/// Whether the entries that a start finds after this fault, and one more, survive a power loss. `None` if it never comes.
async fn survives(fault: Fault, evicts: bool) -> Option<bool> {
    let (disk, written) = (Disk::default(), written());
    let storage = open(&disk).unwrap();
    storage.reclaimed().await;
    disk.plan(fault);
    let mut acknowledged = 0;
    for entry in written[..written.len() - 1].chunks(1) {
        let appended = append(&storage.group(GROUP), entry.to_vec()).await;
        acknowledged += usize::from(appended.is_ok());
    }
    let _ = storage.close().await;
    if !disk.failed() {
        return None;
    }
    let disk = disk.after_kill_in_place();
    if !evicts {
        disk.ignore_evictions();
    }
    let storage = open(&disk).unwrap();
    let group = storage.group(GROUP);
    let last = group.load().await.unwrap().last;
    let found = last.map_or(0, |it| it.index.0 as usize + 1);
    assert!(found >= acknowledged, "{fault:?}");
    append(&group, vec![written[found].clone()]).await.unwrap();
    let image = disk.after_power_loss(&mut Random::new(1));
    let read = async {
        let group = open(&Disk::new(image, None))?.group(GROUP);
        group.load().await.ok()?;
        group.read(index(0), END, usize::MAX).await.ok()
    };
    Some(read.await.is_some_and(|read| read == written[..=found]))
}

#[tokio::test]
async fn a_start_after_any_failed_sync_builds_only_on_what_the_disk_has() {
    let (mut call, mut losses_without_eviction) = (1, 0);
    while let Some(has_survived) = survives(Fault::Sync(call), true).await {
        assert!(has_survived, "call {call}");
        // The same test must fail for a start that trusts the cache.
        if losses_without_eviction < 3 {
            let has_survived = survives(Fault::Sync(call), false).await;
            losses_without_eviction += usize::from(has_survived == Some(false));
        }
        call += 1;
    }
    assert_eq!(losses_without_eviction, 3, "in {call} calls");
}

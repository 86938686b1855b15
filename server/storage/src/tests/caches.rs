//! An idle node drops its caches. That closes the active volume and opens it again, and a crash may come at any point of it.

use std::{fs, sync::Arc};

use super::disk::{Disk, Fault, Random};
use super::support::*;
use crate::{Config, Entry, Hooks, Storage};

const VOLUME_BYTES: u64 = 4 << 20;

fn written(end: u64) -> Vec<Entry> {
    entries(1, 0..end, &[100_000])
}

async fn filled(disk: &Disk) -> Storage {
    let config = Config {
        volume_bytes: VOLUME_BYTES,
        ..config(None)
    };
    let hooks = Hooks {
        on_fatal: Arc::new(|_| {}),
        ..hooks()
    };
    let storage = Storage::open_on(disk.clone(), config, hooks).unwrap();
    fill(&storage.group(GROUP), &written(3)).await;
    storage.reclaimed().await;
    storage
}

#[tokio::test]
async fn reads_go_to_the_disk_afterwards_and_writes_to_the_same_volume() {
    let disk = Disk::default();
    let storage = filled(&disk).await;
    let group = storage.group(GROUP);
    let read_bytes = async || {
        let before = disk.counts().read_bytes;
        assert!(unreadable_entries(&group, &written(3)).await.is_empty());
        disk.counts().read_bytes - before
    };
    assert!(read_bytes().await < 100_000);
    storage.drop_caches().await.unwrap();
    assert!(read_bytes().await >= 300_000);
    fill(&group, &written(5)[3..]).await;
    assert_holds(&group, &written(5)).await;
    assert_eq!(disk.volumes().len(), 1);
}

#[tokio::test]
async fn nothing_is_lost_by_a_fault_at_any_write_of_it_or_of_the_next_commit() {
    for fault in [Fault::Power, Fault::Call] {
        for call in 1.. {
            let disk = Disk::default();
            let storage = filled(&disk).await;
            disk.plan(fault(call));
            let _ = storage.drop_caches().await;
            let appended = append(&storage.group(GROUP), written(4).split_off(3)).await;
            let image = disk.after_power_loss(&mut Random::new(call));
            let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
            let read = storage.group(GROUP).read(index(0), END, usize::MAX).await;
            let read = read.unwrap();
            let is_whole = read == written(4) || appended.is_err() && read == written(3);
            assert!(is_whole, "{:?}", fault(call));
            if !disk.failed() {
                assert!(call > 10, "only {call} writes");
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_volume_whose_file_was_deleted_or_replaced_stays_open() {
    for is_replaced in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let config = Config {
            volume_bytes: VOLUME_BYTES,
            data_dir: Some(directory.path().to_owned()),
            ..config(None)
        };
        let storage = Storage::open(config, hooks()).unwrap();
        let group = storage.group(GROUP);
        fill(&group, &written(3)).await;
        storage.reclaimed().await;
        let files = fs::read_dir(directory.path())
            .unwrap()
            .map(|it| it.unwrap().path());
        let mut volumes = files.filter(|it| it.to_string_lossy().contains("volume"));
        let volume = volumes.next().unwrap();
        fs::remove_file(&volume).unwrap();
        if is_replaced {
            fs::write(&volume, "").unwrap();
        }
        storage.drop_caches().await.unwrap();
        assert_holds(&group, &written(3)).await;
    }
}

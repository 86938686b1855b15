//! The metadata files shrink when their rows have gone.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::Directory as _;
use super::disk::{Disk, Fault, Random};
use super::support::{GROUP, applied, config, open_on};
use crate::{Applied, Hooks, Storage};

const FILES: [&str; 2] = ["kelda.redb", "kelda.mirror.redb"];
const ROWS: u32 = 2000;
const KEPT: u32 = 10;
const VOLUME_BYTES: u64 = 1 << 20;

fn rows(numbers: Range<u32>, value: Option<&Bytes>) -> Applied {
    let row = |it: u32| (Bytes::copy_from_slice(&it.to_be_bytes()), value.cloned());
    Applied {
        state_rows: numbers.map(row).collect(),
        ..applied("state", Vec::new())
    }
}

fn sizes(disk: &Disk) -> [u64; 2] {
    FILES.map(|name| disk.size(name).unwrap())
}

/// A closed storage whose files have had many rows, and have only the last few.
async fn after_a_burst() -> Disk {
    let disk = Disk::default();
    let value = Bytes::from(vec![7; 1000]);
    for change in [rows(0..ROWS, Some(&value)), rows(0..ROWS - KEPT, None)] {
        let storage = open_on(&disk, VOLUME_BYTES);
        storage.group(GROUP).apply(change).await.unwrap();
        storage.close().await.unwrap();
    }
    disk
}

/// Lets the writer take its turns, and returns the number of rows.
async fn run(disk: &Disk) -> Option<usize> {
    let hooks = Hooks {
        on_fatal: Arc::new(|_| {}),
        ..Hooks::default()
    };
    let storage = Storage::open_on(disk.clone(), config(None), hooks).ok()?;
    let group = storage.group(GROUP);
    let count = async {
        group.save_vote(Bytes::new()).await.ok()?;
        storage.reclaimed().await;
        Some(group.load().await.ok()?.state_rows.len())
    };
    let count = count.await;
    storage.close().await.ok().and(count)
}

#[tokio::test]
async fn both_files_shrink_and_keep_their_rows_wherever_the_power_fails() {
    let image = after_a_burst().await.after_kill();
    let disk = Disk::new(image.clone(), None);
    assert!(sizes(&disk).iter().all(|it| *it > 2 << 20));
    assert_eq!(run(&disk).await, Some(KEPT as usize));
    let after = sizes(&disk);
    assert!(after.iter().all(|it| *it < 512 << 10), "{after:?}");

    let mut random = Random::new(1);
    for at in (1..disk.calls()).step_by(disk.calls() as usize / 20) {
        let disk = Disk::new(image.clone(), Some(Fault::Power(at)));
        run(&disk).await;
        let disk = Disk::new(disk.after_power_loss(&mut random), None);
        assert_eq!(run(&disk).await, Some(KEPT as usize), "call {at}");
    }
}

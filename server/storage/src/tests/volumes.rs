//! Volumes: what a commit costs, and how space comes back.

use bytes::Bytes;
use kelda_types::{CATALOG_GROUP, Offset, RaftGroupId};

use super::disk::{Disk, Fault, Image, Random};
use super::support::*;
use crate::{Config, Entry, Hooks, Storage};

const LONG: RaftGroupId = RaftGroupId(1);
const SHORT: RaftGroupId = RaftGroupId(2);

/// The median cost of twenty small commits: a checkpoint follows some.
async fn cost_of_a_commit(storage: &Storage, disk: &Disk, group: RaftGroupId) -> (u64, u64) {
    let mut costs = Vec::new();
    for index in 0..20 {
        storage.reclaimed().await;
        let before = disk.counts();
        append(&storage.group(group), entries(1, index..index + 1, &[100]))
            .await
            .unwrap();
        let after = disk.counts();
        costs.push((
            after.syncs - before.syncs,
            after.written_bytes - before.written_bytes,
        ));
    }
    costs.sort_unstable();
    costs[10]
}

#[tokio::test]
async fn a_small_commit_takes_one_sync_and_the_same_bytes_whatever_is_stored() {
    let disk = Disk::default();
    let storage = open_on(&disk, 1 << 20);
    let empty = cost_of_a_commit(&storage, &disk, SHORT).await;
    fill(&storage.group(LONG), &entries(1, 0..100, &[300_000])).await;
    assert!(disk.volumes().len() >= 25);
    assert_eq!(empty.0, 1);
    for group in [GROUP, CATALOG_GROUP] {
        assert_eq!(cost_of_a_commit(&storage, &disk, group).await, empty);
    }
}

#[tokio::test]
async fn a_read_leaves_a_large_entry_that_does_not_fit_on_the_disk() {
    for (parts, bytes_max, batches, entries_read) in [
        (&[520_000][..], 1_039_999, 1, 1),
        (&[520_000], 1_040_000, 2, 2),
        (&[130_000; 4], 1_000_000, 4, 1),
    ] {
        let disk = Disk::default();
        let storage = open_on(&disk, 4 << 20);
        let group = storage.group(LONG);
        fill(&group, &entries(1, 0..3, parts)).await;
        storage.reclaimed().await;
        group.forget();
        let before = disk.counts().read_bytes;
        let read = group.read_batches(Offset(0), Offset(u64::MAX), bytes_max);
        assert_eq!(read.await.unwrap().len(), batches);
        assert_eq!((disk.counts().read_bytes - before) / 520_000, entries_read);
    }
}

#[tokio::test]
async fn a_cold_volume_that_has_become_empty_is_not_deleted_while_it_is_open() {
    let disk = Disk::default();
    let storage = open_on(&disk, 4 << 20);
    // So little that its dead bytes do not get the cold volume sealed.
    let written = entries(1, 0..2, &[100]);
    for _ in 0..2 {
        fill(&storage.group(LONG), &written).await;
        fill(&storage.group(SHORT), &entries(2, 0..4, &[1 << 20])).await;
        storage.delete_group(SHORT).await.unwrap();
        storage.reclaimed().await;
        let image = disk.after_kill();
        assert_eq!(find(&image, &written[0])[0].0, "volume-00000002.redb");
        assert_holds(
            &open_on(&Disk::new(image, None), 4 << 20).group(LONG),
            &written,
        )
        .await;
        storage.delete_group(LONG).await.unwrap();
        storage.reclaimed().await;
    }
}

#[tokio::test]
async fn a_start_after_a_crash_reads_no_sealed_volume() {
    let disk = Disk::default();
    let storage = open_on(&disk, 200_000);
    let written = entries(1, 0..81, &[100_000]);
    fill(&storage.group(LONG), &written).await;
    storage.reclaimed().await;
    let disk = Disk::new(disk.after_kill(), None);
    let storage = open_on(&disk, 200_000);
    assert!(disk.counts().read_bytes < 2 << 20, "{:?}", disk.counts());
    // More volumes than stay open.
    assert_eq!(disk.volumes().len(), 41);
    assert_holds(&storage.group(LONG), &written).await;
}

#[tokio::test]
async fn volumes_whose_entries_are_purged_or_deleted_are_deleted_unread() {
    let disk = Disk::default();
    let storage = open_on(&disk, 200_000);
    let (group, written) = (storage.group(LONG), entries(1, 0..40, &[100_000]));
    fill(&group, &written).await;
    storage.reclaimed().await;
    let volumes = disk.volumes();
    for volume in &volumes[..10] {
        disk.spoil(volume, 0..u64::MAX);
    }
    group.purge(id(1, 19), Bytes::new()).await.unwrap();
    storage.reclaimed().await;
    // A checkpoint may have begun another.
    assert_eq!(disk.volumes()[..volumes.len() - 10], volumes[10..]);
    assert_holds(&group, &written[20..]).await;
    storage.delete_group(LONG).await.unwrap();
    storage.reclaimed().await;
    assert!(disk.volumes().len() <= 1, "{:?}", disk.volumes());
    assert_eq!(storage.statistics().volumes, disk.volumes().len() as u64);
}

#[tokio::test]
async fn a_truncation_reaches_into_sealed_volumes() {
    let disk = Disk::default();
    let storage = open_on(&disk, 200_000);
    let (group, mut written) = (storage.group(LONG), entries(1, 0..20, &[70_000]));
    fill(&group, &written[..2]).await;
    for entry in written[2..].chunks(1) {
        append(&group, entry.to_vec()).await.unwrap();
    }
    group.truncate(index(2)).await.unwrap();
    written.splice(2.., entries(2, 2..5, &[30_000]));
    fill(&group, &written[2..]).await;
    storage.reclaimed().await;
    assert_holds(&group, &written).await;
    assert!(disk.volumes().len() <= 3, "{:?}", disk.volumes());
}

/// Writes to a group that keeps all and to one that keeps little, in turn. Returns the entries of the first.
async fn mix(storage: &Storage, rounds: std::ops::Range<u64>, bytes: usize) -> Vec<Entry> {
    let (long, short) = (storage.group(LONG), storage.group(SHORT));
    for round in rounds.clone() {
        fill(&long, &entries(1, round..round + 1, &[bytes])).await;
        fill(&short, &entries(2, round * 3..round * 3 + 3, &[bytes])).await;
    }
    entries(1, 0..rounds.end, &[bytes])
}

#[tokio::test]
async fn with_mixed_retention_a_byte_takes_at_most_one_and_a_half_on_the_disk() {
    const BYTES: usize = 65_536;
    let dir = tempfile::tempdir().unwrap();
    let config = Config {
        volume_bytes: 8 << 20,
        ..config(Some(dir.path()))
    };
    let storage = Storage::open(config, hooks()).unwrap();
    let mut kept = Vec::new();
    for start in (0..320).step_by(20) {
        kept = mix(&storage, start..start + 20, BYTES).await;
        let upto = id(2, start * 3);
        storage
            .group(SHORT)
            .purge(upto, Bytes::new())
            .await
            .unwrap();
        storage.reclaimed().await;
        let live = ((kept.len() + 59) * BYTES) as u64;
        let used = storage.status().unwrap().used_bytes;
        assert!(start < 160 || used <= live * 3 / 2, "{used} for {live}");
    }
    assert_holds(&storage.group(LONG), &kept).await;
    assert_holds(&storage.group(SHORT), &entries(2, 901..960, &[BYTES])).await;
    storage.close().await.unwrap();
}

#[tokio::test]
async fn an_extent_that_is_larger_than_a_step_is_rewritten_in_several() {
    let disk = Disk::default();
    let storage = open_on(&disk, 32 << 20);
    let (long, short) = (storage.group(LONG), storage.group(SHORT));
    let written = entries(1, 0..9000, &[40]);
    append(&long, written.clone()).await.unwrap();
    long.apply(applied("a", rows(0, &written))).await.unwrap();
    fill(&short, &entries(1, 0..8, &[1 << 20])).await;
    storage.reclaimed().await;
    let before = disk.volumes();
    // More purged offset rows than one step passes over.
    long.purge(id(1, 3999), Bytes::new()).await.unwrap();
    storage.delete_group(SHORT).await.unwrap();
    storage.reclaimed().await;
    assert!(!disk.volumes().contains(&before[0]));
    assert_holds(&long, &written[4000..]).await;
}

#[tokio::test]
async fn readers_see_everything_while_volumes_are_sealed_rewritten_and_deleted() {
    let storage = open_on(&Disk::default(), 100_000);
    let kept = mix(&storage, 0..20, 10_000).await;
    let writing = async {
        for start in (20..100).step_by(10) {
            let upto = id(2, start * 3 - 1);
            storage
                .group(SHORT)
                .purge(upto, Bytes::new())
                .await
                .unwrap();
            mix(&storage, start..start + 10, 10_000).await;
        }
        storage.reclaimed().await;
    };
    let reading = async {
        let group = storage.group(LONG);
        loop {
            group.forget();
            let read = group.read(index(0), index(20), usize::MAX).await;
            assert!(read.unwrap() == kept);
        }
    };
    tokio::select! {
        () = writing => {}
        () = reading => {}
    }
}

#[tokio::test]
async fn many_starts_leave_few_volumes() {
    let disk = Disk::default();
    let written = entries(1, 0..50, &[100]);
    for entry in written.chunks(1) {
        let storage = open_on(&disk, 256 << 20);
        storage.group(LONG).load().await.unwrap();
        fill(&storage.group(LONG), entry).await;
        storage.reclaimed().await;
        storage.close().await.unwrap();
    }
    assert!(disk.volumes().len() <= 18, "{:?}", disk.volumes());
    assert_holds(&open_on(&disk, 256 << 20).group(LONG), &written).await;
}

/// Deletes the short group, so that volumes are sealed, made, rewritten and deleted, until the disk fails.
async fn reclaim_until_it_fails(disk: &Disk) {
    let config = Config {
        volume_bytes: 60_000,
        ..config(None)
    };
    let hooks = Hooks {
        on_fatal: std::sync::Arc::new(|_| {}),
        ..hooks()
    };
    if let Ok(storage) = Storage::open_on(disk.clone(), config, hooks) {
        let _ = storage.delete_group(SHORT).await;
        storage.reclaimed().await;
        let _ = storage.close().await;
    }
}

/// After a start nothing is lost, and no file is left that nobody needs.
async fn assert_recovers(image: Image, kept: &[Entry]) {
    let disk = Disk::new(image, None);
    let storage = open_on(&disk, 60_000);
    assert_holds(&storage.group(LONG), kept).await;
    storage.delete_group(LONG).await.unwrap();
    storage.delete_group(SHORT).await.unwrap();
    storage.close().await.unwrap();
    open_on(&disk, 60_000).reclaimed().await;
    assert_eq!(disk.volumes(), [""; 0]);
}

#[tokio::test]
async fn the_power_may_fail_at_any_write_of_a_repair_a_seal_a_rewrite_and_a_deletion() {
    let disk = Disk::default();
    let storage = open_on(&disk, 60_000);
    let kept = mix(&storage, 0..4, 9000).await;
    storage.reclaimed().await;
    let image = disk.after_kill();
    let mut random = Random::new(1);
    for call in 1.. {
        let disk = Disk::new(image.clone(), Some(Fault::Power(call)));
        reclaim_until_it_fails(&disk).await;
        assert_recovers(disk.after_power_loss(&mut random), &kept).await;
        if !disk.failed() {
            assert!(disk.volumes().iter().all(|it| !image.contains_key(it)));
            break;
        }
    }
}

//! Commits go on beside a checkpoint or bulk, and a crash may come at any point of both.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, future::select};
use kelda_types::{CATALOG_GROUP, RaftGroupId};
use tokio::sync::{Mutex, Notify, OwnedMutexGuard};

use super::disk::{Disk, Fault, Image, Random};
use super::support::*;
use super::{Directory, File};
use crate::backend::{METADATA_FILE, MIRROR_FILE, WAL_FILE};
use crate::directory::RandomAccess;
use crate::{Config, Entry, Hooks, Storage};

const VOLUME_BYTES: u64 = 2 << 20;
const WAL_BYTES: usize = 256 << 10;
/// The entries that the checkpoint covers, and those with the ones beside it.
const BEFORE: u64 = 3;
const ALL: u64 = 6;
const OTHER: RaftGroupId = RaftGroupId(8);
const VOLUME: &str = "volume-00000001.redb";

/// Stops the bulk thread before it syncs a file.
#[derive(Debug, Default)]
struct Gate {
    file: &'static str,
    passage: Arc<Mutex<()>>,
    reached: Notify,
}

#[derive(Debug)]
struct Gated<T>(T, Arc<Gate>);

impl Directory for Gated<Disk> {
    fn create(&self, name: &str) -> io::Result<File> {
        self.0.create(name).and_then(|_| self.open(name))
    }

    fn open(&self, name: &str) -> io::Result<File> {
        let file = self.0.open(name)?;
        match name == self.1.file {
            true => Ok(Box::new(Gated(file, self.1.clone()))),
            false => Ok(file),
        }
    }

    fn remove(&self, names: &[String]) -> io::Result<()> {
        self.0.remove(names)
    }

    fn size(&self, name: &str) -> io::Result<u64> {
        self.0.size(name)
    }
}

impl RandomAccess for Gated<File> {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        if std::thread::current().name() == Some("kelda-bulk") {
            self.1.reached.notify_one();
            drop(self.1.passage.blocking_lock());
        }
        self.0.sync_data()
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write(offset, bytes)
    }
}

fn small(indexes: std::ops::Range<u64>) -> Vec<Entry> {
    entries(1, indexes, &[300])
}

fn large(indexes: std::ops::Range<u64>) -> Vec<Entry> {
    entries(1, indexes, &[200_000])
}

/// Fills half of the log, in one transaction with what waits.
async fn make_checkpoint_due(storage: &Storage) {
    let vote = payload(1, WAL_BYTES / 2).into();
    storage.group(CATALOG_GROUP).save_vote(vote).await.unwrap();
}

fn gated_at(file: &'static str) -> (Disk, Storage, Arc<Gate>) {
    let (disk, gate) = (
        Disk::default(),
        Arc::new(Gate {
            file,
            ..Gate::default()
        }),
    );
    let config = Config {
        volume_bytes: VOLUME_BYTES,
        ..config(None)
    };
    let hooks = Hooks {
        on_fatal: Arc::new(|_| {}),
        ..hooks()
    };
    let storage = Storage::open_on(Gated(disk.clone(), gate.clone()), config, hooks).unwrap();
    (disk, storage, gate)
}

/// Writes the entries up to `end`. A checkpoint of the first ones is stuck at `file` until the guard is dropped.
async fn stuck_at(file: &'static str, end: u64) -> (Disk, Storage, OwnedMutexGuard<()>) {
    let (disk, storage, gate) = gated_at(file);
    let stuck = gate.passage.clone().lock_owned().await;
    let (group, before) = (storage.group(GROUP), small(0..BEFORE));
    append(&group, before.clone()).await.unwrap();
    group.apply(applied("a", rows(0, &before))).await.unwrap();
    make_checkpoint_due(&storage).await;
    let beside = async {
        gate.reached.notified().await;
        fill(&group, &small(BEFORE..end)).await;
        storage.flush().await.unwrap();
    };
    let beside = tokio::time::timeout(Duration::from_secs(60), beside);
    beside.await.expect("commits do not wait for a checkpoint");
    (disk, storage, stuck)
}

async fn assert_starts_with(image: Image, written: &[Entry]) {
    let storage = open_on(&Disk::new(image, None), VOLUME_BYTES);
    assert_holds(&storage.group(GROUP), written).await;
}

#[tokio::test]
async fn commits_and_reads_go_on_at_each_step_of_a_checkpoint() {
    for file in [VOLUME, METADATA_FILE, MIRROR_FILE] {
        let (disk, storage, stuck) = stuck_at(file, ALL).await;
        assert_holds(&storage.group(GROUP), &small(0..ALL)).await;
        assert_starts_with(disk.after_kill(), &small(0..ALL)).await;
        drop(stuck);
        storage.reclaimed().await;
        assert_holds(&storage.group(GROUP), &small(0..ALL)).await;
        storage.close().await.unwrap();
        assert_eq!(used_pages(&disk.after_kill()[WAL_FILE]), []);
    }
}

#[tokio::test]
async fn the_commits_beside_a_checkpoint_survive_a_power_loss_at_any_later_write() {
    for call in 1.. {
        let (disk, storage, stuck) = stuck_at(VOLUME, ALL).await;
        disk.plan(Fault::Power(call));
        drop(stuck);
        storage.reclaimed().await;
        let image = disk.after_power_loss(&mut Random::new(call));
        assert_starts_with(image, &small(0..ALL)).await;
        if !disk.failed() {
            assert!(call > 10, "only {call} writes");
            break;
        }
    }
}

#[tokio::test]
async fn a_long_frame_does_not_overwrite_those_from_beside_the_last_checkpoint() {
    for restarts in [false, true] {
        let (mut disk, mut storage, stuck) = stuck_at(VOLUME, ALL).await;
        drop(stuck);
        storage.reclaimed().await;
        if restarts {
            disk = Disk::new(disk.after_kill(), None);
            storage = open_on(&disk, VOLUME_BYTES);
        }
        let catalog = storage.group(CATALOG_GROUP);
        let vote = catalog.save_vote(payload(2, WAL_BYTES).into());
        // The writer stops after the frame, and before the checkpoint that would hide the loss.
        let both = futures::future::join(vote, hold_writer(&storage));
        let (voted, _held) = in_one_transaction(&storage, both).await;
        voted.unwrap();
        assert_starts_with(disk.after_kill(), &small(0..ALL)).await;
    }
}

#[tokio::test]
async fn what_changes_extents_comes_after_the_checkpoint() {
    for case in 0..3 {
        let (disk, storage, stuck) = stuck_at(VOLUME, BEFORE).await;
        let (group, large) = (storage.group(GROUP), large(BEFORE..BEFORE + 1));
        let change = async {
            match case {
                0 => group.purge(id(1, BEFORE - 1), Bytes::new()).await.unwrap(),
                1 => storage.delete_group(GROUP).await.unwrap(),
                _ => fill(&group, &large).await,
            }
        };
        let mut change = std::pin::pin!(change);
        // On a slow machine this proves less, but it never fails.
        let early = tokio::time::timeout(Duration::from_millis(50), &mut change);
        assert!(early.await.is_err(), "case {case}");
        drop(stuck);
        change.await;
        storage.reclaimed().await;
        let left = match case {
            2 => [small(0..BEFORE), large.clone()].concat(),
            _ => Vec::new(),
        };
        assert_starts_with(disk.after_kill(), &left).await;
    }
}

/// Large entries of [`OTHER`] are stuck at the sync of their volume until the guard is dropped, and [`GROUP`] has written beside them.
async fn stuck_in_bulk() -> (Disk, Storage, OwnedMutexGuard<()>, impl Future<Output = ()>) {
    let (disk, storage, gate) = gated_at(VOLUME);
    let other = storage.group(OTHER);
    fill(&other, &large(0..1)).await;
    storage.reclaimed().await;
    let _ = gate.reached.notified().now_or_never();
    let stuck = gate.passage.clone().lock_owned().await;
    let (appended, mut durable) = done();
    other.append(large(1..2), appended).await.unwrap();
    let beside = async {
        gate.reached.notified().await;
        let group = storage.group(GROUP);
        fill(&group, &small(0..ALL)).await;
        group.save_vote("vote".into()).await.unwrap();
        assert_holds(&group, &small(0..ALL)).await;
    };
    let beside = tokio::time::timeout(Duration::from_secs(60), beside);
    beside.await.expect("commits do not wait for a volume");
    assert!(durable.try_recv().is_err());
    (disk, storage, stuck, durable.map(drop))
}

#[tokio::test]
async fn another_group_commits_while_the_sync_of_a_volume_is_blocked() {
    let (disk, storage, stuck, _) = stuck_in_bulk().await;
    assert_starts_with(disk.after_kill(), &small(0..ALL)).await;
    // The group with the bulk keeps its order, and a flush waits for it.
    let other = storage.group(OTHER);
    let mut later = std::pin::pin!(select(
        other.save_vote("vote".into()).boxed(),
        storage.flush().boxed()
    ));
    assert!(futures::poll!(&mut later).is_pending());
    storage.group(GROUP).save_vote("next".into()).await.unwrap();
    assert!(futures::poll!(&mut later).is_pending());
    drop(stuck);
    later.await.factor_first().0.unwrap();
    let after = open_on(&Disk::new(disk.after_kill(), None), VOLUME_BYTES);
    assert_eq!(
        unreadable_entries(&after.group(OTHER), &large(0..2)).await,
        [0; 0]
    );
}

#[tokio::test]
async fn the_commits_beside_bulk_survive_a_power_loss_at_any_later_write() {
    for call in 1.. {
        let (disk, _storage, stuck, ended) = stuck_in_bulk().await;
        disk.plan(Fault::Power(call));
        drop(stuck);
        ended.await;
        let has_failed = disk.failed();
        let image = disk.after_power_loss(&mut Random::new(call));
        let after = open_on(&Disk::new(image, None), VOLUME_BYTES);
        assert_holds(&after.group(GROUP), &small(0..ALL)).await;
        let other = after.group(OTHER);
        let end = other.load().await.unwrap().last.unwrap().index.0 + 1;
        assert_eq!(unreadable_entries(&other, &large(0..end)).await, [0; 0]);
        if !has_failed {
            assert!(call > 3 && end == 2, "{end} entries after {call} writes");
            break;
        }
    }
}

#[tokio::test]
async fn other_groups_commit_while_a_purge_waits_for_a_checkpoint() {
    let (_disk, storage, stuck) = stuck_at(VOLUME, BEFORE).await;
    let group = storage.group(GROUP);
    let mut purged = std::pin::pin!(group.purge(id(1, 0), Bytes::new()));
    assert!(futures::poll!(&mut purged).is_pending());
    let other = storage.group(OTHER);
    let beside = tokio::time::timeout(Duration::from_secs(60), append(&other, small(0..1)));
    beside
        .await
        .expect("it does not wait for the purge")
        .unwrap();
    drop(stuck);
    purged.await.unwrap();
}

/// A purge of the first entry waits for a checkpoint until the guard is dropped, and its group has written beside it.
async fn stuck_in_purge() -> (Disk, Storage, OwnedMutexGuard<()>) {
    let (disk, storage, stuck) = stuck_at(VOLUME, BEFORE).await;
    let group = storage.group(GROUP);
    let beside = async {
        group.start_purge(id(1, 0), "first".into()).await.unwrap();
        fill(&group, &small(BEFORE..ALL)).await;
        group.save_vote("vote".into()).await.unwrap();
    };
    let beside = tokio::time::timeout(Duration::from_secs(60), beside);
    beside.await.expect("commits do not wait for the purge");
    (disk, storage, stuck)
}

#[tokio::test]
async fn a_group_commits_while_its_own_purge_waits() {
    let (disk, storage, stuck) = stuck_in_purge().await;
    assert_starts_with(disk.after_kill(), &small(0..ALL)).await;
    let group = storage.group(GROUP);
    let mut waits = select(group.wait_for_purge().boxed(), storage.flush().boxed());
    assert!(futures::poll!(&mut waits).is_pending());
    group.save_vote("next".into()).await.unwrap();
    assert!(futures::poll!(&mut waits).is_pending());
    drop(stuck);
    waits.await.factor_first().0.unwrap();
    let after = open_on(&Disk::new(disk.after_kill(), None), VOLUME_BYTES);
    let state = after.group(GROUP).load().await.unwrap();
    assert_eq!(state.purged, Some(id(1, 0)));
}

#[tokio::test]
async fn the_commits_that_overtake_a_purge_survive_a_power_loss_at_any_later_write() {
    for call in 1.. {
        let (disk, storage, stuck) = stuck_in_purge().await;
        disk.plan(Fault::Power(call));
        drop(stuck);
        let is_purged = storage.group(GROUP).wait_for_purge().await.is_ok();
        let image = disk.after_power_loss(&mut Random::new(call));
        let after = open_on(&Disk::new(image, None), VOLUME_BYTES);
        let group = after.group(GROUP);
        let state = group.load().await.unwrap();
        assert_eq!(state.purged.is_some(), state.snapshot.is_some());
        assert!(state.purged.is_some() || !is_purged);
        let kept = small(u64::from(state.purged.is_some())..ALL);
        assert_eq!(unreadable_entries(&group, &kept).await, [0; 0]);
        if is_purged {
            assert!(call > 10, "only {call} writes");
            break;
        }
    }
}

#[tokio::test]
async fn commits_wait_for_a_checkpoint_before_the_log_overflows() {
    let (disk, storage, stuck) = stuck_at(VOLUME, BEFORE).await;
    let (group, more) = (storage.group(GROUP), small(BEFORE..20));
    let mut filling = std::pin::pin!(fill(&group, &more));
    let early = tokio::time::timeout(Duration::from_millis(200), &mut filling);
    assert!(early.await.is_err());
    assert_eq!(disk.size(WAL_FILE).unwrap(), WAL_BYTES as u64);
    drop(stuck);
    filling.await;
    assert_holds(&group, &small(0..20)).await;
}

#[tokio::test]
async fn a_checkpoint_that_hits_damage_in_its_volume_goes_to_a_new_one() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    for round in 0..2 {
        fill(&storage.group(GROUP), &small(round..round + 1)).await;
        make_checkpoint_due(&storage).await;
        storage.reclaimed().await;
        disk.spoil(VOLUME, 0..u64::MAX);
    }
    assert_eq!(
        find(&disk.after_kill(), &small(1..2)[0])[0].0,
        "volume-00000002.redb"
    );
    assert_starts_with(disk.after_kill(), &small(0..2)).await;
}

#[tokio::test]
async fn the_log_grows_while_many_partitions_write_and_the_disk_and_its_reserves_have_room() {
    for (partitions, free_floor_bytes, free_bytes, grows) in [
        (400, 160 << 20, 1 << 30, true),
        (4, 0, 1 << 30, false),
        (400, 1 << 20, 1 << 30, false),
        (400, 0, 1 << 20, false),
    ] {
        let config = Config {
            free_floor_bytes,
            ..config(None)
        };
        let disk = Disk::default();
        disk.leave_free(1 << 30);
        let storage = Storage::open_on(disk.clone(), config, hooks()).unwrap();
        let bytes = disk.size(WAL_FILE).unwrap();
        disk.leave_free(free_bytes);
        let held = hold_writer(&storage).await;
        for group in (1..=partitions).map(|id| storage.group(RaftGroupId(id))) {
            group.append(small(0..1), done().0).await.unwrap();
            group
                .apply(applied("a", rows(0, &small(0..1))))
                .await
                .unwrap();
        }
        drop(held);
        let vote = payload(1, bytes as usize / 2).into();
        storage.group(CATALOG_GROUP).save_vote(vote).await.unwrap();
        storage.reclaimed().await;
        assert_eq!(disk.size(WAL_FILE).unwrap() > bytes, grows);
        if grows {
            assert_eq!(disk.volumes(), [""; 0], "no checkpoint was due");
            disk.leave_free(0);
            assert!(!storage.is_full());
            storage.close().await.unwrap();
            assert_eq!(disk.size(WAL_FILE).unwrap(), bytes);
        }
    }
}

#[tokio::test]
async fn an_idle_writer_makes_a_checkpoint_so_that_the_log_may_be_lost() {
    let disk = Disk::default();
    let storage = open_on(&disk, VOLUME_BYTES);
    fill(&storage.group(GROUP), &small(0..ALL)).await;
    storage.reclaimed().await;
    let without_log = || {
        let mut image = disk.after_kill();
        image.get_mut(WAL_FILE).unwrap().fill(0);
        image
    };
    let checkpoint = async {
        while Storage::open_on(Disk::new(without_log(), None), config(None), hooks()).is_err() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    let checkpoint = tokio::time::timeout(Duration::from_secs(60), checkpoint);
    checkpoint.await.expect("an idle writer makes a checkpoint");
    assert_starts_with(without_log(), &small(0..ALL)).await;
}

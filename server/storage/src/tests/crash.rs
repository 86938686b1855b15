//! Power losses and failing disks at random moments. After each, each group must hold what it held after some prefix of
//! its operations, and every acknowledged one lies in that prefix. Only appends may have overtaken applied state that was held.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use futures::future::try_join3;
use kelda_types::RaftGroupId;

use super::disk::{Disk, Fault, Random};
use super::model::{Act, GROUPS, Model, observe_all};
use super::support::*;
use crate::{Config, Error, Hooks, RaftGroupStore, Storage};

type Waiting = Pin<Box<dyn Future<Output = Result<(), Error>>>>;

/// The operations and acknowledgements of one life of a storage.
struct Life {
    /// What storage held at the start and after each operation.
    history: Vec<Vec<Model>>,
    /// For each group: its operations up to this one are acknowledged.
    acknowledged: [usize; GROUPS as usize],
    /// For each group: the operations and flushes that no applied state may stay behind.
    barriers: [Vec<usize>; GROUPS as usize],
}

impl Life {
    /// The states that each group may have afterwards.
    fn possible(&self) -> Vec<Vec<Model>> {
        let of = |(at, from): (usize, &usize)| {
            let mut states = Vec::new();
            for last in *from..self.history.len() {
                let barrier = self.barriers[at].iter().rfind(|it| **it <= last);
                for applied in &self.history[barrier.copied().unwrap_or(0)..=last] {
                    states.push(self.history[last][at].with_applied_of(&applied[at]));
                    states.dedup();
                }
            }
            states
        };
        self.acknowledged.iter().enumerate().map(of).collect()
    }
}

/// The callbacks record their notifications here.
#[derive(Default)]
struct Notifications {
    acknowledged: [AtomicUsize; GROUPS as usize],
    failed: AtomicBool,
    after_failure: AtomicBool,
}

impl Notifications {
    fn acknowledge(&self, group: RaftGroupId, operation: usize) {
        self.acknowledged[group.0 as usize].fetch_max(operation, Ordering::SeqCst);
    }

    fn acknowledge_all(&self, operation: usize) {
        (0..GROUPS).for_each(|group| self.acknowledge(RaftGroupId(group), operation));
    }
}

fn may_be_held(group: RaftGroupId) -> bool {
    group.0 == 1
}

/// Submits an operation without waiting for it. Operations that are slow to come back keep the order of submission,
/// because the first poll puts them into the queue.
async fn submit(
    storage: &Storage,
    group: RaftGroupStore,
    act: Act,
    number: usize,
    notifications: Arc<Notifications>,
) -> Option<Waiting> {
    let id = group.id();
    let mut waiting: Waiting = match act {
        Act::Append(entries) => {
            let done = Box::new(move |result: Result<(), Error>| {
                if result.is_ok() {
                    // A future may be polled late, this is called by the writer itself.
                    let failed = notifications.failed.load(Ordering::SeqCst);
                    notifications
                        .after_failure
                        .fetch_or(failed, Ordering::SeqCst);
                    notifications.acknowledge(id, number);
                }
            });
            let _ = group.append(entries, done).await;
            return None;
        }
        Act::Apply(applied) => {
            let _ = group.save_applied(Box::new(applied), may_be_held(id)).await;
            return None;
        }
        Act::Vote(vote) => Box::pin(async move { group.save_vote(vote).await }),
        Act::Truncate(from) => Box::pin(async move { group.truncate(index(from)).await }),
        Act::Purge(upto, snapshot) => Box::pin(async move { group.purge(upto, snapshot).await }),
        Act::Install(applied, upto, snapshot) => {
            Box::pin(async move { group.install(applied, upto, snapshot).await })
        }
        Act::Delete => {
            let storage = storage.clone();
            Box::pin(async move { storage.delete_group(group.id()).await })
        }
        Act::Empty(vote) => {
            let storage = storage.clone();
            Box::pin(async move { storage.empty_group(group.id(), vote).await })
        }
    };
    match futures::poll!(waiting.as_mut()) {
        std::task::Poll::Ready(result) => {
            result
                .is_ok()
                .then(|| notifications.acknowledge(id, number));
            None
        }
        std::task::Poll::Pending => Some(Box::pin(async move {
            let result = waiting.await;
            if result.is_ok() {
                notifications.acknowledge(id, number);
            }
            result
        })),
    }
}

fn small(random: &mut Random) -> Config {
    Config {
        // Entries leave memory.
        tail_bytes: 50_000,
        // From a checkpoint now and then, to a new volume and a rewrite every few transactions.
        volume_bytes: [30_000, 100_000, 400_000][random.below(3) as usize],
        ..config(None)
    }
}

fn noting(notifications: &Arc<Notifications>) -> Hooks {
    let (fatal, failed) = (notifications.clone(), AtomicBool::new(false));
    Hooks {
        on_fatal: Arc::new(move |_| {
            assert!(!failed.swap(true, Ordering::SeqCst), "told twice");
            fatal.failed.store(true, Ordering::SeqCst);
        }),
        ..Hooks::default()
    }
}

fn assert_possible(found: &[Model], possible: &[Vec<Model>]) {
    for (found, possible) in found.iter().zip(possible) {
        assert!(
            possible.contains(found),
            "found {found:#?} instead of one of {} states, the first being {:#?}",
            possible.len(),
            possible.first(),
        );
    }
}

/// Opens the disk, works until the fault, and comes back with what must be found.
async fn live(
    disk: &Disk,
    random: &mut Random,
    before: &[Vec<Model>],
    serial: &mut u64,
) -> Option<Life> {
    let notifications = Arc::new(Notifications::default());
    let opened = Storage::open_on(disk.clone(), small(random), noting(&notifications));
    let storage = match opened {
        Ok(storage) => storage,
        Err(error) => {
            assert!(disk.failed(), "does not open without a fault: {error}");
            return None;
        }
    };
    let Ok(found) = observe_all(&storage).await else {
        // Reclaiming space went on after the restart, and met the fault.
        assert!(disk.failed());
        return None;
    };
    assert_possible(&found, before);
    let mut history = vec![found];
    let (mut waiting, mut barriers) = (Vec::new(), <[Vec<usize>; GROUPS as usize]>::default());
    for number in 1..=(10 + random.below(40) as usize) {
        let mut models = history[number - 1].clone();
        let at = random.below(GROUPS) as usize;
        *serial += 1;
        let act = models[at].next(random, *serial);
        models[at].act(&act);
        let deletes = matches!(act, Act::Delete | Act::Empty(_));
        let is_barrier =
            !matches!(act, Act::Append(_) | Act::Apply(_)) || !may_be_held(RaftGroupId(at as u64));
        barriers[at].extend(is_barrier.then_some(number));
        history.push(models);
        let group = storage.group(RaftGroupId(at as u64));
        waiting.extend(submit(&storage, group, act, number, notifications.clone()).await);
        if deletes || random.chance(15) {
            for waiting in waiting.drain(..) {
                let _ = waiting.await;
            }
        }
        let is_flushed = random.chance(10) && storage.flush().await.is_ok();
        if random.chance(5) && storage.drop_caches().await.is_ok() || is_flushed {
            notifications.acknowledge_all(number);
            barriers.iter_mut().for_each(|it| it.push(number));
        }
        if random.chance(3) {
            storage.reclaimed().await;
        }
        if notifications.failed.load(Ordering::SeqCst) {
            break;
        }
    }
    for waiting in waiting {
        let _ = waiting.await;
    }
    // Ended in order, unless the fault comes now.
    if random.chance(30) && storage.close().await.is_ok() {
        let last = history.len() - 1;
        notifications.acknowledge_all(last);
        barriers.iter_mut().for_each(|it| it.push(last));
    }
    let acknowledged = notifications
        .acknowledged
        .each_ref()
        .map(|it| it.load(Ordering::SeqCst));
    assert!(!notifications.after_failure.load(Ordering::SeqCst));
    Some(Life {
        history,
        acknowledged,
        barriers,
    })
}

async fn several_lives(seed: u64, fault: fn(u64) -> Fault) {
    let mut random = Random::new(seed);
    let mut serial = 0;
    let mut disk = Disk::default();
    let mut possible = vec![vec![Model::default()]; GROUPS as usize];
    let mut made = false;
    for _ in 0..4 {
        let range = [20, 100, 400, 1500][random.below(4) as usize];
        let fault = fault(1 + random.below(range));
        disk.plan(fault);
        if let Some(life) = live(&disk, &mut random, &possible, &mut serial).await {
            possible = life.possible();
            made = true;
        }
        disk = match fault {
            // A database gets its name only once it is made, so half a one is never opened.
            _ if !made => Disk::default(),
            // The process ends, and the page cache stays.
            Fault::Sync(_) if random.chance(70) => disk.after_kill_in_place(),
            _ => Disk::new(disk.after_power_loss(&mut random), None),
        };
    }
    let life = live(&disk, &mut random, &possible, &mut serial).await;
    assert!(life.is_some());
}

fn run(seeds: std::ops::Range<u64>, fault: fn(u64) -> Fault) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    for seed in seeds {
        println!("seed {seed}");
        runtime.block_on(several_lives(seed, fault));
    }
}

#[test]
fn what_was_acknowledged_survives_power_losses_in_order() {
    run(0..150, Fault::Power);
}

#[test]
fn nothing_is_acknowledged_after_a_failed_write_or_sync() {
    run(1000..1150, Fault::Call);
}

#[test]
fn what_was_acknowledged_survives_restarts_after_failed_syncs() {
    run(2000..2040, Fault::Sync);
}

#[tokio::test]
async fn a_disk_that_cannot_be_read_at_all_ends_storage_once() {
    let notifications = Arc::new(AtomicUsize::new(0));
    let fatal = notifications.clone();
    let hooks = Hooks {
        on_fatal: Arc::new(move |_| {
            fatal.fetch_add(1, Ordering::SeqCst);
        }),
        ..Hooks::default()
    };
    let mut config = config(None);
    (config.cache_bytes, config.volume_bytes) = (0, 16 << 20);
    let disk = Disk::default();
    let storage = Storage::open_on(disk.clone(), config, hooks).unwrap();
    let group = storage.group(GROUP);
    append(&group, entries(1, 0..3, &[100_000])).await.unwrap();
    group.forget();
    storage.reclaimed().await;
    for name in disk.after_kill().keys() {
        disk.spoil(name, 0..u64::MAX);
    }
    let read = group.read(index(0), END, 1).await;
    assert!(matches!(read, Err(Error::Read(_))), "{read:?}");
    // The bulk thread now tries to replace the volume. Meanwhile it could begin the checkpoint before the vote has its answer.
    storage.reclaimed().await;
    assert_eq!(
        notifications.load(Ordering::SeqCst),
        0,
        "a read ends nothing"
    );
    // The log takes this without any read. The checkpoint after it cannot do without.
    group.save_vote(payload(1, 5 << 20).into()).await.unwrap();
    storage.reclaimed().await;
    for index in 3..5 {
        let refused = append(&group, entries(1, index..index + 1, &[10])).await;
        assert!(matches!(refused, Err(Error::Failed(_))), "{refused:?}");
    }
    let read = group.read(index(0), END, 1).await;
    assert!(matches!(read, Err(Error::Failed(_))), "{read:?}");
    // Both threads have ended after this.
    storage.close().await.unwrap_err();
    assert_eq!(notifications.load(Ordering::SeqCst), 1);
}

/// Large entries go to the volume before their transaction is decided, but must not replace others there.
#[tokio::test]
async fn entries_that_are_replaced_in_one_transaction_are_all_old_or_all_new() {
    let (old, new) = (entries(1, 0..4, &[40_000]), entries(2, 2..3, &[40_000]));
    let replaced = [&old[..2], &new].concat();
    for call in 1.. {
        let disk = Disk::default();
        let hooks = Hooks {
            on_fatal: Arc::new(|_| {}),
            ..Hooks::default()
        };
        let config = Config {
            volume_bytes: 4 << 20,
            ..config(None)
        };
        let storage = Storage::open_on(disk.clone(), config, hooks).unwrap();
        let group = storage.group(GROUP);
        append(&group, old.clone()).await.unwrap();
        group.save_vote("first".into()).await.unwrap();
        storage.reclaimed().await;
        disk.plan(Fault::Power(call));
        let all = try_join3(
            group.truncate(index(2)),
            append(&group, new.clone()),
            group.save_vote("second".into()),
        );
        let is_acknowledged = in_one_transaction(&storage, all).await.is_ok();
        let image = disk.after_power_loss(&mut Random::new(call));
        let after = open_on(&Disk::new(image, None), 4 << 20);
        let vote = after.group(GROUP).load().await.unwrap().vote;
        let is_new = vote.unwrap() == "second";
        assert!(is_new || !is_acknowledged, "call {call}");
        let group = after.group(GROUP);
        group.load().await.unwrap();
        let read = group.read(index(0), END, usize::MAX).await.unwrap();
        assert_eq!(&read, if is_new { &replaced } else { &old }, "call {call}");
        if is_acknowledged {
            break;
        }
    }
}

/// A start may find a frame that the killed process had not synced, and others then rely on it.
#[tokio::test]
async fn what_a_start_has_found_after_a_kill_survives_a_power_loss() {
    let disk = Disk::default();
    let hooks = Hooks {
        on_fatal: Arc::new(|_| {}),
        ..Hooks::default()
    };
    let storage = Storage::open_on(disk.clone(), small(&mut Random::new(1)), hooks).unwrap();
    storage.reclaimed().await;
    disk.plan(Fault::Power(2));
    storage
        .group(GROUP)
        .save_vote("vote".into())
        .await
        .unwrap_err();
    let disk = disk.after_kill_in_place();
    let storage = open_on(&disk, 30_000);
    assert_eq!(storage.groups().unwrap(), [GROUP]);
    for seed in 0..20 {
        let image = disk.after_power_loss(&mut Random::new(seed));
        assert_eq!(
            open_on(&Disk::new(image, None), 30_000).groups().unwrap(),
            [GROUP]
        );
    }
}

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_types::{LogIndex, RaftGroupId};
use proptest::prelude::*;
use tokio::{sync::watch, task::unconstrained};

use super::small::{HOLD, LAZY_OPERATIONS_MAX, LINGER};
use super::*;
use crate::keys::Place;
use crate::tail::RaftGroup;
use crate::types::{Applied, Entry, EntryKind};

const LARGE_BYTES: usize = 128 << 10;

/// The number of the operation is its `sequence`.
fn submit(
    queue: &Queue,
    (id, sequence): (u64, u64),
    change: impl Into<Option<Change>>,
    bytes: usize,
) {
    let id = RaftGroupId(id);
    let place = Place::first(id).unwrap();
    let group = RaftGroup::new(id, place, Arc::default(), watch::Sender::default());
    let operation = Operation {
        group: Some(id),
        change: change.into().map(|it| (Arc::new(group), it)),
        sequence,
        bytes,
        done: None,
        permit: unconstrained(queue.reserve(bytes))
            .now_or_never()
            .unwrap()
            .unwrap(),
    };
    assert!(queue.push(operation).is_ok());
}

fn append(queue: &Queue, number: (u64, u64), bytes: usize) {
    let entry = Entry {
        id: crate::rows::decode_id(&[0; 24]).unwrap(),
        kind: EntryKind::Command,
        header: vec![0; bytes].into(),
        parts: Vec::new(),
    };
    submit(queue, number, Change::Append(vec![Arc::new(entry)]), bytes);
}

/// Its number stays in it when another absorbs it.
fn apply(number: u64, may_be_held: bool) -> Change {
    let applied = Box::new(Applied {
        entries_without_rows: vec![LogIndex(number)],
        ..Applied::default()
    });
    Change::Apply {
        applied,
        may_be_held,
    }
}

fn deferred_purge() -> Change {
    Change::Purge {
        upto: crate::rows::decode_id(&[0; 24]).unwrap(),
        snapshot: Bytes::new(),
        is_deferred: true,
    }
}

fn push(queue: &Queue, lazy: bool) {
    let change = match lazy {
        true => apply(0, true),
        false => Change::Vote(Bytes::new()),
    };
    submit(queue, (1, 0), change, 10);
}

fn take(queue: &Queue) -> (usize, Duration) {
    let mut batch = Vec::new();
    let started = Instant::now();
    assert_eq!(queue.take(Lane::Small, &mut batch, None), Taken::Some);
    (batch.len(), started.elapsed())
}

fn take_now(queue: &Queue, lane: Lane) -> Vec<Operation> {
    let mut batch = Vec::new();
    queue.take(lane, &mut batch, Some(Duration::ZERO));
    batch
}

#[tokio::test]
async fn a_lazy_operation_joins_the_next_urgent_one() {
    let queue = Queue::new(LARGE_BYTES);
    push(&queue, true);
    assert!(!queue.lock().is_ready(Lane::Small));
    push(&queue, false);
    assert!(queue.lock().is_ready(Lane::Small));
    assert_eq!(take(&queue).0, 2);
}

#[tokio::test(start_paused = true)]
async fn appends_overtake_applied_state_for_a_while_and_it_is_written_once() {
    let queue = Queue::new(LARGE_BYTES);
    let numbers = || Vec::from_iter(take_now(&queue, Lane::Small).iter().map(|it| it.sequence));
    for number in [1, 3, 5] {
        submit(&queue, (1, number), apply(number, true), 10);
        append(&queue, (1, number + 1), 10);
        assert_eq!(numbers(), [number + 1]);
    }
    tokio::time::advance(HOLD).await;
    append(&queue, (1, 7), 10);
    assert_eq!(numbers(), [7, 5]);
    assert!(queue.lock().small.is_empty());
    assert_eq!(queue.operations.available_permits(), OPERATIONS_MAX);
}

#[tokio::test]
async fn a_lazy_operation_alone_waits_its_time_and_no_longer() {
    let queue = Queue::new(LARGE_BYTES);
    push(&queue, true);
    let (count, waited) = take(&queue);
    assert_eq!(count, 1);
    assert!(waited >= LAZY_WAIT / 2, "{waited:?}");
}

#[tokio::test]
async fn a_lazy_operation_wakes_a_writer_whose_timeout_is_far() {
    let (queue, mut batch) = (Arc::new(Queue::new(LARGE_BYTES)), Vec::new());
    let (taking, far) = (queue.clone(), Some(Duration::from_secs(3600)));
    let taken = tokio::task::spawn_blocking(move || taking.take(Lane::Small, &mut batch, far));
    while queue.lock().small_thread != Thread::Sleeping {
        tokio::time::sleep(LINGER).await;
    }
    push(&queue, true);
    assert_eq!(taken.await.unwrap(), Taken::Some);
}

#[tokio::test]
async fn many_lazy_operations_do_not_wait() {
    let queue = Queue::new(LARGE_BYTES);
    for id in 1..=LAZY_OPERATIONS_MAX as u64 {
        submit(&queue, (id, 0), apply(0, true), 10);
    }
    assert!(queue.lock().is_ready(Lane::Small));
    assert_eq!(take(&queue).0, LAZY_OPERATIONS_MAX);
}

#[tokio::test]
async fn under_load_a_commit_waits_for_about_as_many_as_before() {
    let queue = Arc::new(Queue::new(LARGE_BYTES));
    for _ in 0..40 {
        push(&queue, false);
    }
    assert_eq!(take(&queue).0, 40);
    push(&queue, false);
    let (count, waited) = take(&queue);
    assert_eq!(count, 1);
    assert!(waited >= LINGER);
    // That was no load: the next one is not waited for.
    push(&queue, false);
    assert_eq!(take(&queue).0, 1);
    assert!(queue.lock().is_full());
}

#[tokio::test]
async fn a_closed_queue_gives_what_waits_and_ends() {
    let queue = Queue::new(LARGE_BYTES);
    push(&queue, true);
    queue.close(Error::Closed);
    assert_eq!(take(&queue).0, 1);
    let taken = queue.take(Lane::Small, &mut Vec::new(), None);
    assert_eq!(taken, Taken::End);
    assert!(matches!(queue.reserve(1).await, Err(Error::Closed)));
}

#[tokio::test]
async fn the_bulk_thread_of_a_closed_queue_stays_for_a_deferred_purge() {
    let queue = Queue::new(LARGE_BYTES);
    submit(&queue, (1, 1), deferred_purge(), 0);
    queue.close(Error::Closed);
    let early = queue.take(Lane::Bulk, &mut Vec::new(), Some(Duration::ZERO));
    assert_eq!(early, Taken::Some);
    assert!(take_now(&queue, Lane::Small).is_empty());
    queue.finish(Lane::Small);
    assert_eq!(take_now(&queue, Lane::Bulk).len(), 1);
}

#[test]
fn a_backlog_holds_its_group_no_longer_for_a_deferred_purge() {
    let queue = Queue::new(LARGE_BYTES);
    append(&queue, (1, 1), LARGE_BYTES);
    assert_eq!(take_now(&queue, Lane::Bulk).len(), 1);
    submit(&queue, (1, 2), deferred_purge(), 0);
    append(&queue, (1, 3), 100);
    queue.finish(Lane::Bulk);
    let small = take_now(&queue, Lane::Small);
    assert_eq!(Vec::from_iter(small.iter().map(|it| it.sequence)), [3]);
}

#[tokio::test]
async fn a_full_queue_makes_callers_wait() {
    let queue = Queue::new(LARGE_BYTES);
    let all = queue.reserve(usize::MAX).await.unwrap();
    assert!(
        queue.reserve(1).await.is_ok(),
        "small ones have their own room"
    );
    let mut next = Box::pin(queue.reserve(LARGE_BYTES));
    assert!(futures::poll!(next.as_mut()).is_pending());
    drop(all);
    assert!(next.await.is_ok());
}

#[test]
fn two_imports_share_a_transaction_evenly_whatever_their_entries() {
    let queue = Queue::new(LARGE_BYTES);
    (0..16).for_each(|number| append(&queue, (1, number), 1 << 20));
    (0..64).for_each(|number| append(&queue, (2, number), 256 << 10));
    let batch = take_now(&queue, Lane::Bulk);
    let [first, second] = [1, 2].map(|id| {
        let of_group = batch.iter().filter(|it| it.group == Some(RaftGroupId(id)));
        of_group.map(|it| it.bytes).sum::<usize>()
    });
    assert!(
        first + second > 6 << 20 && first.abs_diff(second) <= 1 << 20,
        "{first} and {second}"
    );
}

#[test]
fn medium_entries_fill_a_small_transaction_only_up_to_a_limit() {
    let queue = Queue::new(LARGE_BYTES);
    (1..=20).for_each(|id| append(&queue, (id, 0), LARGE_BYTES / 8));
    append(&queue, (21, 0), 1000);
    assert_eq!(take_now(&queue, Lane::Bulk).len(), 13);
    assert_eq!(take_now(&queue, Lane::Small).len(), 8);
}

#[derive(Clone, Debug)]
enum Event {
    Append(u64, usize),
    Apply(u64, bool),
    Truncate(u64),
    DeferredPurge(u64),
    Flush(u64),
    /// Takes a transaction, or finishes the one that the lane has.
    Turn(Lane),
}

fn event() -> impl Strategy<Value = Event> {
    let (group, bytes) = (
        1..4u64,
        proptest::sample::select(vec![100, 50_000, 200_000]),
    );
    prop_oneof![
        (group.clone(), bytes).prop_map(|(group, bytes)| Event::Append(group, bytes)),
        (group.clone(), any::<bool>())
            .prop_map(|(group, may_be_held)| Event::Apply(group, may_be_held)),
        group.clone().prop_map(Event::Truncate),
        group.clone().prop_map(Event::DeferredPurge),
        group.prop_map(Event::Flush),
        Just(Event::Turn(Lane::Small)),
        Just(Event::Turn(Lane::Bulk)),
    ]
}

proptest! {
    #[test]
    fn each_group_keeps_its_order_and_its_lane_except_for_deferred_purges_and_held_state(events in proptest::collection::vec(event(), 0..80)) {
        let queue = Queue::new(LARGE_BYTES);
        // For each group: the unfinished operations, with their events.
        let (mut submitted, mut open) = (0, [(); 4].map(|()| BTreeMap::new()));
        let mut writing: [Option<Vec<Operation>>; 2] = [None, None];
        let drain = [Lane::Bulk, Lane::Small].map(Event::Turn).into_iter().cycle().take(200);
        for event in events.into_iter().chain(drain) {
            let cause = event.clone();
            let mut next = |group: u64| {
                submitted += 1;
                open[group as usize].insert(submitted, cause.clone());
                (group, submitted)
            };
            match event {
                Event::Append(group, bytes) => append(&queue, next(group), bytes),
                Event::Apply(group, may_be_held) => {
                    let number = next(group);
                    submit(&queue, number, apply(number.1, may_be_held), 10);
                }
                Event::Truncate(group) => submit(&queue, next(group), Change::Truncate(LogIndex(0)), 0),
                Event::DeferredPurge(group) => submit(&queue, next(group), deferred_purge(), 0),
                Event::Flush(group) => submit(&queue, next(group), None, 0),
                Event::Turn(lane) => match writing[lane as usize].take() {
                    None => writing[lane as usize] = Some(take_now(&queue, lane)),
                    Some(batch) => {
                        for operation in batch {
                            prop_assert!(lane == Lane::Bulk || !operation.cuts() && operation.bytes < LARGE_BYTES);
                            let open = &mut open[operation.group.unwrap().0 as usize];
                            prop_assert!(open.remove(&operation.sequence).is_some());
                            if let Some((_, Change::Apply { applied, .. })) = &operation.change {
                                prop_assert!(applied.entries_without_rows.is_sorted());
                                open.retain(|number, _| !applied.entries_without_rows.contains(&LogIndex(*number)));
                            }
                            let mut overtaken = open.range(..operation.sequence);
                            let is_small_change = lane == Lane::Small && operation.change.is_some();
                            let may_overtake = |it: &Event| matches!((it, is_small_change), (Event::Flush(_), _) | (Event::DeferredPurge(_), true)) || matches!(it, Event::Apply(_, true)) && operation.appends();
                            prop_assert!(overtaken.all(|(_, it)| may_overtake(it)));
                        }
                        queue.finish(lane);
                    }
                },
            }
            if let [Some(small), Some(bulk)] = &writing {
                prop_assert!(small.iter().all(|one| bulk.iter().all(|other| one.group != other.group || other.is_deferred() || other.change.is_none())));
            }
        }
        prop_assert!(open.iter().all(BTreeMap::is_empty));
    }
}

#[tokio::test]
async fn a_truncation_shares_no_transaction_with_large_entries() {
    let queue = Queue::new(LARGE_BYTES);
    append(&queue, (1, 1), LARGE_BYTES);
    submit(&queue, (2, 2), Change::Truncate(LogIndex(1)), 10);
    append(&queue, (3, 3), LARGE_BYTES);
    let numbers = || Vec::from_iter(take_now(&queue, Lane::Bulk).iter().map(|it| it.sequence));
    assert_eq!([numbers(), numbers()], [vec![1, 3], vec![2]]);
}

#[tokio::test]
async fn backlogs_of_medium_entries_leave_room_for_a_vote() {
    let queue = Queue::new(LARGE_BYTES);
    let reserve = |bytes| unconstrained(queue.reserve(bytes)).now_or_never();
    let _held = Vec::from_iter(std::iter::from_fn(|| reserve(2 * PAGE_BYTES - 1)));
    assert!(reserve(10).is_some());
}

//! What waits in front of a partition's group while its leader changes.

use std::time::Duration;

use kelda_consensus::{Groups, ProposeError, peers::Peers};
use kelda_proto::{
    batch,
    v1::{Compression, LogRecord},
};
use kelda_storage::{Config, Hooks, Storage};
use kelda_types::{Offset, PartitionNumber, RaftGroupId, TopicId};
use tokio::{
    sync::{Semaphore, oneshot},
    time::Instant,
};

use super::*;
use crate::{
    log::pending::{Checked, Failure, Origin, Placed, ResponseReceiver},
    testing::raft_groups_with_gate,
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The one replica of a partition, in memory.
async fn partition() -> (Storage, PartitionGroup) {
    let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("a new store opens");
    let peers = Peers::alone();
    let founders = [peers.node()];
    let raft_groups = Groups::new(storage.clone(), peers);
    let raft_group = raft_groups.open_partition(RaftGroupId(1), &founders).await;
    (storage, raft_group.expect("a new group opens"))
}

/// Batches from other nodes are never forwarded again.
struct NoFallback;

impl Fallback for NoFallback {
    fn forward_refused(
        self: &Arc<Self>,
        _: &Key,
        _: Vec<Pending>,
        _: impl FnOnce() -> Vec<Pending>,
    ) {
        panic!("a batch from another node was forwarded");
    }
}

fn key() -> Key {
    Key {
        topic: "orders".to_owned(),
        topic_id: TopicId(1),
        number: PartitionNumber(0),
    }
}

fn pending() -> (Pending, ResponseReceiver) {
    let (sender, response) = oneshot::channel();
    let permits = Arc::new(Semaphore::new(1));
    let packed = batch::pack(&[LogRecord::default()], Compression::None).expect("packed");
    let summary = batch::Summary {
        record_count: 1,
        max_timestamp_ms: None,
        timestamp_missing: true,
        largest_record_bytes: packed.records.len(),
        queue_times: batch::QueueTimes::default(),
    };
    let pending = Pending {
        trace: Default::default(),
        batch: Checked {
            compression: Compression::None,
            crc32c: packed.crc32c,
            records: packed.records,
            summary,
        },
        session: None,
        expected_offset: None,
        idempotency: None,
        key_condition: None,
        transaction: None,
        schema_revision: 0,
        response: sender,
        permit: Arc::new(permits.try_acquire_owned().expect("there is room")),
        deadline: Instant::now() + TIMEOUT,
        origin: Origin::Node,
        is_acked: false,
    };
    (pending, response)
}

async fn responded(response: ResponseReceiver) -> Result<Placed, Failure> {
    let responded = timeout(TIMEOUT, response).await;
    responded.expect("answered in time").expect("answered")
}

#[tokio::test]
async fn what_came_in_an_earlier_term_is_refused_and_does_not_overtake() {
    let (_storage, raft_group) = partition().await;
    let now = raft_group.group().term();
    let earlier = now - 1;
    let accumulator = Accumulator::new(raft_group, key(), |_, _| panic!("no condition"));
    // Between the two, another node may have led and taken later batches.
    let ((before, refused), (after, taken)) = (pending(), pending());
    accumulator.submit(before, earlier, &Arc::new(NoFallback));
    let refused = responded(refused).await;
    assert!(
        matches!(
            refused,
            Err(Failure::Propose(ProposeError::NotLeader { .. }))
        ),
        "{refused:?}"
    );
    accumulator.submit(after, now, &Arc::new(NoFallback));
    let taken = responded(taken).await.map(|placed| placed.base_offset);
    assert_eq!(taken, Ok(Offset(0)));
}

#[tokio::test]
async fn with_a_commit_blocked_the_next_batch_is_proposed_unless_the_partition_is_busy() {
    let (raft_groups, commits) = raft_groups_with_gate();
    let raft_group = raft_groups
        .open_partition(RaftGroupId(1), &[raft_groups.node()])
        .await;
    let raft_group = raft_group.expect("a new group opens");
    let term = raft_group.group().term();
    let accumulator = Accumulator::new(raft_group, key(), |_, _| panic!("no condition"));
    let (blocked, mut responses) = (commits.lock().await, Vec::new());
    for count in [1, 1, 100] {
        let (batches, receivers): (Vec<_>, Vec<_>) = (0..count).map(|_| pending()).unzip();
        responses.extend(receivers);
        let wake = accumulator.push(batches, term);
        accumulator.wake(wake, Pace::AtOnce, &Arc::new(NoFallback));
        let proposed = async {
            while !accumulator.inner.queue().waiting.is_empty() {
                tokio::task::yield_now().await;
            }
        };
        timeout(TIMEOUT, proposed)
            .await
            .expect("it does not wait for the commit");
    }
    assert!(!accumulator.inner.queue().is_eager());
    drop(blocked);
    for (response, offset) in responses.into_iter().zip(0..) {
        assert_eq!(
            responded(response).await.map(|it| it.base_offset),
            Ok(Offset(offset))
        );
    }
}

#[tokio::test]
async fn a_refusal_takes_along_what_waits_behind_it() {
    let (_storage, raft_group) = partition().await;
    let inner = Inner {
        raft_group,
        key: key(),
        queue: Mutex::default(),
        more: Notify::new(),
        index: OnceLock::new(),
        new_keys: |_, _| panic!("no condition"),
    };
    let mut responses = Vec::new();
    for term in [3, 3, 4] {
        let (pending, response) = pending();
        let mut queue = inner.queue();
        queue.bytes += pending.bytes();
        queue.waiting.push_back(Queued::new(pending, term));
        responses.push(response);
    }
    let (first, response) = pending();
    responses.push(response);
    let mut refused = Refusals::default();
    let number = refused.next_number();
    let error = ProposeError::NotLeader { leader: None };
    refused.note(&inner.queue, number, End::Refused(vec![first], error));
    refused
        .take()
        .settle(&inner.queue, &inner.key, &Arc::new(NoFallback));
    let failed = responses
        .iter_mut()
        .map(|response| response.try_recv().is_ok());
    assert_eq!(failed.collect::<Vec<_>>(), [true; 4]);
    assert!(inner.queue().take().is_none());
    assert_eq!(inner.queue().bytes, 0);
}

#[test]
fn behind_a_lock_an_acked_batch_stays_and_forwarded_ones_fail_together() {
    let mut queue = Queue::default();
    for (origin, is_acked, left) in [
        (Origin::Client, true, Duration::ZERO),
        (Origin::Node, false, Duration::ZERO),
        (Origin::Client, false, TIMEOUT),
        (Origin::Node, false, TIMEOUT),
    ] {
        let deadline = Instant::now() + left;
        queue.put_back(
            vec![Pending {
                deadline,
                origin,
                is_acked,
                ..pending().0
            }],
            1,
        );
    }
    let late = queue.take_late();
    assert!(late.iter().map(|it| it.origin).eq([Origin::Node; 2]));
}

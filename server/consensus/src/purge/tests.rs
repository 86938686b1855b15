use std::ops::Range;

use bytes::Bytes;
use kelda_machine::{
    catalog::Catalog, compaction::Source, partition::stages::StepEntry, protocol::PROTOCOL,
};
use kelda_proto::internal::v1::{
    BatchHeader, CatalogState, IdempotencyStamp, StageGuard, TierCommand, TierObject,
    TransactionId,
    partition_command::{Append, Carry, Command as Kind, StartPass, Trim},
    tier_command::Action,
};
use kelda_storage::{Config, Hooks, Part, Storage};
use kelda_types::RaftGroupId;
use tokio::sync::{Mutex, Notify, watch};

use super::*;
use crate::{Groups, peers::Peers, shedding::SLICE_ENTRIES};

async fn propose(partition: &PartitionGroup, command: Kind, parts: Vec<Part>) {
    let command = PartitionCommand {
        command: Some(command),
    };
    let proposal = partition.propose(&command, parts).await;
    proposal.expect("proposed").wait().await.expect("applied");
}

async fn append(partition: &PartitionGroup) {
    let batch = BatchHeader {
        record_count: 1,
        ..BatchHeader::default()
    };
    let append = Append {
        append_time_ms: 1,
        batches: vec![batch],
        ..Append::default()
    };
    let part = Part {
        bytes: Bytes::from_static(b"x"),
        // Nothing here reads the part.
        crc32c: 0,
    };
    propose(partition, Kind::Append(append), vec![part]).await;
}

/// Whether the next call will not look.
fn rests(partition: &PartitionGroup) -> bool {
    partition.is_purge_due() == Some(false)
}

async fn partition() -> (Storage, PartitionGroup) {
    partition_with(Hooks::default()).await
}

async fn partition_with(hooks: Hooks) -> (Storage, PartitionGroup) {
    let storage = Storage::open(Config::in_memory(), hooks).expect("opened");
    let groups = Groups::new(storage.clone(), Peers::alone());
    let founders = [groups.node()];
    let opened = groups.open_partition(RaftGroupId(1), &founders).await;
    (storage, opened.expect("opened"))
}

#[tokio::test]
async fn a_partition_without_records_is_purged_only_after_many_entries() {
    let (_storage, partition) = partition().await;
    let nothing = || propose(&partition, Kind::Append(Append::default()), Vec::new());
    nothing().await;
    assert!(!partition.purge().await.expect("looked"));
    for _ in 0..2 * FIRST_ENTRIES_KEPT {
        nothing().await;
    }
    assert!(partition.purge().await.expect("purged"));
}

#[tokio::test]
async fn a_partition_takes_records_while_its_purge_waits_for_the_bulk_thread() {
    let (gate, reached) = (Arc::new(Mutex::new(())), Arc::new(Notify::new()));
    let (passage, arrival) = (Arc::clone(&gate), Arc::clone(&reached));
    let hooks = Hooks {
        on_commit: Arc::new(move |_| {
            if std::thread::current().name() == Some("kelda-bulk") {
                arrival.notify_one();
                drop(passage.blocking_lock());
            }
        }),
        ..Hooks::default()
    };
    let (_storage, partition) = partition_with(hooks).await;
    append(&partition).await;
    let log_start_offset = 1;
    let trim = Kind::Trim(Trim { log_start_offset });
    propose(&partition, trim, Vec::new()).await;
    let stuck = gate.lock().await;
    let mut purged = std::pin::pin!(partition.purge());
    let beside = async {
        reached.notified().await;
        append(&partition).await;
    };
    tokio::select! {
        early = &mut purged => panic!("the purge has ended before its commit: {early:?}"),
        ended = timeout(PURGE_TIMEOUT / 2, beside) => ended.expect("no record waits for the purge"),
    }
    drop(stuck);
    assert!(purged.await.expect("purged"));
}

async fn append_keys(partition: &PartitionGroup, append_time_ms: i64, keys: Range<u64>) {
    let keyed = |key_high| BatchHeader {
        record_count: 1,
        idempotency: Some(IdempotencyStamp {
            key_high,
            ..IdempotencyStamp::default()
        }),
        ..BatchHeader::default()
    };
    let part = |_| Part {
        bytes: Bytes::from_static(b"record"),
        crc32c: 0,
    };
    let append = Append {
        append_time_ms,
        batches: keys.clone().map(keyed).collect(),
        ..Append::default()
    };
    propose(partition, Kind::Append(append), keys.map(part).collect()).await;
}

fn groups_of_this_protocol() -> Groups {
    let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
    let groups = Groups::new(storage, Peers::alone());
    let speaking = CatalogState {
        protocol: PROTOCOL,
        ..Catalog::new().state()
    };
    let catalog = Arc::new(Catalog::restore(speaking).expect("it is valid"));
    groups.home.inbox.set_catalog(watch::channel(catalog).1);
    groups
}

#[tokio::test]
async fn keys_of_a_long_window_are_shed_over_several_purges() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let partition = groups.open_partition(RaftGroupId(1), &founders).await;
    let partition = partition.expect("opened");
    append_keys(&partition, 1, 0..100).await;
    append(&partition).await;
    let log_start_offset = 100;
    let trim = Kind::Trim(Trim { log_start_offset });
    propose(&partition, trim, Vec::new()).await;
    assert!(partition.purge().await.expect("purged"));
    for _ in 0..2 * SLICE_ENTRIES {
        append(&partition).await;
    }
    for step in 1..=6 {
        append_keys(&partition, step * 30_000, 0..0).await;
    }
    for expected in [100 * 64, 100 * 64, 0] {
        assert!(!rests(&partition));
        partition.purge().await.expect("looked");
        assert_eq!(groups.idempotency_bytes(), expected);
    }
    assert!(rests(&partition));
}

#[tokio::test]
async fn a_snapshot_gives_up_the_keys_that_have_expired_although_the_log_keeps_its_start() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let open = || groups.open_partition(RaftGroupId(1), &founders);
    let partition = open().await.expect("opened");
    let stored_bytes = async || {
        let state = partition.store().load().await.expect("loaded");
        state.snapshot.expect("a snapshot").len()
    };
    append_keys(&partition, 1, 0..1000).await;
    // One is a repeat.
    append_keys(&partition, 2, 999..1002).await;
    let log_start_offset = 1000;
    let trim = Kind::Trim(Trim { log_start_offset });
    propose(&partition, trim, Vec::new()).await;
    assert!(partition.purge().await.expect("purged"));
    assert!(stored_bytes().await > 10_000);
    assert_eq!(groups.idempotency_bytes(), 1002 * 128 + 1000 * 64);

    for step in 1..=6 {
        append_keys(&partition, step * 30_000, 0..0).await;
        partition.purge().await.expect("looked");
    }
    assert!(stored_bytes().await < 200);
    assert_eq!(groups.idempotency_bytes(), 0);
    partition.group().stop().await;
    let view = open().await.expect("opened again").view();
    assert_eq!((view.log_start.0, view.end.0), (1000, 1002));
}

#[tokio::test]
async fn storage_is_asked_again_once_something_was_applied_and_after_a_failure() {
    let (storage, partition) = partition().await;
    append(&partition).await;
    while partition.purge().await.expect("looked") {}
    assert!(rests(&partition), "a record is kept");
    append(&partition).await;
    assert!(!rests(&partition), "a record has come");
    assert!(!partition.purge().await.expect("looked"));
    assert!(rests(&partition), "both are kept");

    let log_start_offset = 2;
    let trim = Kind::Trim(Trim { log_start_offset });
    propose(&partition, trim, Vec::new()).await;
    assert!(!rests(&partition), "records are out of sight");
    assert!(partition.purge().await.expect("purged"));
    assert!(!partition.purge().await.expect("looked"));
    assert!(rests(&partition), "nothing is kept");

    append(&partition).await;
    storage.close().await.expect("closed");
    partition.purge().await.expect_err("it cannot look");
    assert!(!rests(&partition), "it did not look");
}

/// Replaces the records before an offset by one carry, and returns the index before it.
async fn compact(partition: &PartitionGroup, end_offset: i64, bytes: &'static [u8]) -> LogIndex {
    let number = partition.compaction().pass_count + 1;
    let start = StartPass {
        number,
        end_offset,
        ..Default::default()
    };
    propose(partition, Kind::StartPass(start), Vec::new()).await;
    let carry = Carry {
        pass: number,
        end_offset,
        record_count: 1,
        ..Carry::default()
    };
    let part = Part {
        bytes: bytes.into(),
        crc32c: kelda_proto::batch::crc32c(bytes),
    };
    propose(partition, Kind::Carry(carry), vec![part]).await;
    LogIndex(partition.compaction().base.expect("accepted").first_index - 1)
}

async fn base(partition: &PartitionGroup, offset: u64) -> Option<Bytes> {
    match partition.read_base(Offset(offset)).await.expect("read")? {
        Source::Carry(_, bytes) => Some(bytes),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_base_outlasts_purges_and_restarts_until_it_is_replaced_or_trimmed() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let open = || groups.open_partition(RaftGroupId(1), &founders);
    let mut partition = open().await.expect("opened");
    append(&partition).await;
    append(&partition).await;
    for bytes in [&b"first"[..], b"second"] {
        let before = compact(&partition, 2, bytes).await;
        assert!(partition.purge().await.expect("purged"));
        assert_eq!(partition.group().purged(), Some(before));
        assert_eq!(partition.machine().point_ahead(), None);
        partition.group().stop().await;
        partition = open().await.expect("opened");
        assert_eq!(partition.view().log_start, Offset(0));
        assert_eq!(partition.stored_bytes(), bytes.len() as u64);
        assert_eq!(base(&partition, 0).await.as_deref(), Some(bytes));
    }
    for (log_start_offset, is_gone) in [(1, false), (2, true)] {
        let trim = Kind::Trim(Trim { log_start_offset });
        propose(&partition, trim, Vec::new()).await;
        assert_eq!(partition.purge().await.expect("looked"), is_gone);
        assert_eq!(base(&partition, 1).await.is_none(), is_gone);
    }
    let state = partition.store().load().await.expect("loaded");
    assert_eq!((state.state_rows.len(), state.purged), (0, state.last));
}

#[tokio::test]
async fn a_replica_whose_base_is_superseded_serves_no_old_record_until_it_has_the_next() {
    let groups = groups_of_this_protocol();
    let partition = groups
        .open_partition(RaftGroupId(1), &[groups.node()])
        .await;
    let partition = partition.expect("opened");
    append(&partition).await;
    let before = compact(&partition, 1, b"first").await;
    append(&partition).await;
    for (leader_has, is_freed) in [(1, false), (2, true)] {
        partition.machine().hide_before(Offset(leader_has));
        assert!(partition.purge().await.expect("purged"));
        assert_eq!(partition.group().purged() > Some(before), is_freed);
        assert_eq!(base(&partition, 0).await.is_none(), is_freed);
    }
    assert_eq!(partition.view().log_start, Offset(2));
    compact(&partition, 2, b"second").await;
    assert_eq!(partition.view().log_start, Offset(0));
    assert_eq!(base(&partition, 0).await.expect("served"), "second");
}

#[tokio::test]
async fn no_pass_begins_while_a_node_may_not_know_it() {
    let (_storage, partition) = partition().await;
    let command = Some(Kind::StartPass(StartPass::default()));
    let refused = partition
        .propose(&PartitionCommand { command }, Vec::new())
        .await;
    assert!(matches!(refused, Err(crate::ProposeError::Rejected(_))));
}

fn transaction(number: u64) -> TransactionId {
    TransactionId {
        number,
        ..TransactionId::default()
    }
}

async fn step(partition: &PartitionGroup, add: impl FnOnce(&mut StepEntry<Part>, &Partition)) {
    let mut entry = StepEntry::new(1, None);
    partition.with_state(|state| add(&mut entry, state));
    let (command, parts) = entry.finish();
    propose(partition, command.command.expect("a command"), parts).await;
}

/// Stages so many batches of one record, whose bytes all equal the number of the transaction.
async fn stage(partition: &PartitionGroup, number: u8, count: usize, bytes: usize) {
    let bytes = Bytes::from(vec![number; bytes]);
    let crc32c = kelda_proto::batch::crc32c(&bytes);
    let header = BatchHeader {
        record_count: 1,
        ..BatchHeader::default()
    };
    let batches = vec![(header, Part { bytes, crc32c }); count];
    let id = transaction(number.into());
    step(partition, |it, _| {
        it.stage(id, StageGuard::default(), batches);
    })
    .await;
}

async fn publish(partition: &PartitionGroup, number: u64) {
    step(partition, |it, state| {
        it.publish(state, transaction(number), 0);
    })
    .await;
}

/// The first byte of each batch.
async fn read(partition: &PartitionGroup, from: u64, bytes_max: usize) -> Vec<u8> {
    let read = partition.read_batches(Offset(from), partition.view().end, bytes_max);
    read.await
        .expect("read")
        .iter()
        .map(|it| it.part.bytes[0])
        .collect()
}

#[tokio::test]
async fn a_stage_outlasts_purges_and_restarts_until_its_records_are_trimmed() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let open = || groups.open_partition(RaftGroupId(1), &founders);
    let mut partition = open().await.expect("opened");
    append(&partition).await;
    // More than the memory holds.
    stage(&partition, 1, 20, 100_000).await;
    stage(&partition, 2, 1, 10).await;
    publish(&partition, 2).await;
    for log_start_offset in [2, 10] {
        propose(
            &partition,
            Kind::Trim(Trim { log_start_offset }),
            Vec::new(),
        )
        .await;
        partition.purge().await.expect("looked");
        partition.group().stop().await;
        partition = open().await.expect("opened");
        publish(&partition, 1).await;
        assert_eq!(partition.machine().point_ahead(), None);
        assert_eq!(read(&partition, 10, 350_000).await, [1; 3]);
    }
    let log_start_offset = 22;
    propose(
        &partition,
        Kind::Trim(Trim { log_start_offset }),
        Vec::new(),
    )
    .await;
    assert!(partition.purge().await.expect("purged"));
    let state = partition.store().load().await.expect("loaded");
    assert_eq!(state.purged, state.last);
}

#[tokio::test]
async fn a_replica_that_lacks_a_stage_hides_its_records_and_is_not_damaged() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let open = || groups.open_partition(RaftGroupId(1), &founders);
    let partition = open().await.expect("opened");
    stage(&partition, 1, 2, 10).await;
    stage(&partition, 2, 1, 10).await;
    publish(&partition, 1).await;
    publish(&partition, 2).await;
    assert_eq!(read(&partition, 0, 100).await, [1, 1, 2]);
    partition.machine().hide_before(Offset(2));
    assert!(partition.purge().await.expect("purged"));
    partition.group().stop().await;

    let partition = open().await.expect("opened");
    assert!(read(&partition, 0, 100).await.is_empty());
    assert_eq!(partition.view().log_start, Offset(2));
    assert_eq!(read(&partition, 2, 100).await, [2]);
    assert!(partition.store().damage().is_none());
}

/// Commits a segment of the first records, and a local start at its end.
async fn upload(partition: &PartitionGroup, end_offset: u64) -> TierObject {
    let segment = TierObject {
        end_offset,
        ..TierObject::default()
    };
    for action in [
        Action::AddSegment(segment),
        Action::LocalStartOffset(end_offset),
    ] {
        let action = Some(action);
        propose(partition, Kind::Tier(TierCommand { action }), Vec::new()).await;
    }
    segment
}

#[tokio::test]
async fn uploaded_records_are_purged_only_after_their_release_and_stay_visible() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let open = || groups.open_partition(RaftGroupId(1), &founders);
    let partition = open().await.expect("opened");
    for _ in 0..3 {
        append(&partition).await;
    }
    partition.release_before(Offset(3));
    let segment = upload(&partition, 2).await;
    assert!(!partition.purge().await.expect("looked"));
    partition.release_before(Offset(3));
    assert!(partition.purge().await.expect("purged"));
    partition.group().stop().await;

    let partition = open().await.expect("opened");
    assert_eq!(partition.machine().point_ahead(), None);
    assert_eq!(partition.stored_bytes(), 1);
    let cold = [0, 1, 2].map(|it| partition.view().is_cold(Offset(it)));
    assert_eq!(cold, [true, true, false]);
    assert_eq!(partition.tier_object_from(Offset(1)), Some(segment));
}

#[tokio::test]
async fn a_full_follower_hides_released_records_until_it_has_their_descriptions() {
    let groups = groups_of_this_protocol();
    let founders = [groups.node()];
    let opened = groups.open_partition(RaftGroupId(1), &founders).await;
    let partition = opened.expect("opened");
    append(&partition).await;
    partition.machine().note_leader_local_start(Offset(1));
    assert!(!partition.purge().await.expect("looked"));
    partition.release_before(partition.releasable());
    assert!(partition.purge().await.expect("purged"));
    assert_eq!(partition.view().log_start, Offset(1));
    upload(&partition, 1).await;
    assert_eq!(partition.view().log_start, Offset(0));
}

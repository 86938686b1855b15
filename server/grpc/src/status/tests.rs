//! What clients hear of every error.

use std::{collections::BTreeSet, time::Duration};

use kelda_admission::Exceeded;
use kelda_broker::{InvalidRecords, SchemaError, TransactionError, Violation};
use kelda_machine::consumer_group::Refusal;
use kelda_proto::v1::{GroupMode, RecordViolation, SchemaIncompatibility};
use kelda_storage::Damage;
use kelda_types::{
    NamedNode, NodeId, Offset, PartitionNumber, TopicId,
    quota::{Key, Kind, Subject},
};
use prost::Message as _;
use tonic::Code;
use tonic_types::{RpcStatusExt as _, StatusExt as _};

use super::*;

/// Each kind of error with what it says.
#[rustfmt::skip]
#[allow(clippy::too_many_lines, reason = "a table")]
fn errors() -> Vec<(Error, &'static str)> {
    let topic = || "orders".to_owned();
    let session = || "till 7".to_owned();
    let unknown_topic = |advice| Error::UnknownTopic { topic: topic(), advice };
    let out_of_order = |expected_sequence| Error::SequenceOutOfOrder { session: session(), sequence: 5, expected_sequence };
    let refused = |refusal| Error::Group { group: "workers".to_owned(), refusal };
    let reason = SchemaIncompatibility { version: 1, path: "Order.id".to_owned(), rule: "NO_DELETE".to_owned(), cause: "is gone".to_owned() };
    let record = RecordViolation { record_index: 2, field: "id".to_owned(), rule: "required".to_owned(), cause: "is missing".to_owned() };
    vec![
        (Error::InvalidFields(vec![Violation::new("topic", "must be given"), Violation::new("acks", "must be ACKS_QUORUM or ACKS_NONE")]),
            "invalid request: topic must be given; acks must be ACKS_QUORUM or ACKS_NONE"),
        (Error::InvalidTopicName { topic: "a b".to_owned() },
            "topic name \"a b\" must match [a-zA-Z0-9._-]{1,249} and not be . or .."),
        (unknown_topic("create it first"),
            "topic orders does not exist: create it first"),
        (unknown_topic("list the topics to see which exist"),
            "topic orders does not exist: list the topics to see which exist"),
        (Error::TopicReplaced { topic: topic(), expected_topic_id: TopicId(1), topic_id: TopicId(2) },
            "topic orders was deleted and created again: its id is now 2, not 1: start over with the new topic"),
        (Error::UnknownPartition { topic: topic(), partition: PartitionNumber(-1), partition_count: 3 },
            "topic orders has no partition -1: choose one below 3"),
        (Error::TopicExists { topic: topic() },
            "topic orders already exists: use it, or choose another name"),
        (Error::RecordTooLarge { record_index: 1, size_bytes: 2, limit_bytes: 3 },
            "record 1 has 2 bytes, more than the limit of 3: split it, or store it elsewhere and produce a reference"),
        (Error::BatchTooLarge { size_bytes: 506, limit_bytes: 500 },
            "batch has 506 bytes, more than the limit of 500: send fewer records at once"),
        (Error::TooManyRecords { limit_records: 65_536 },
            "batch has more than the limit of 65536 records: send fewer at once"),
        (Error::TooCostly { limit_records: 7 },
            "the rules of the schema take too many steps for one request: send fewer records at once, here at most 7"),
        (Error::WindowTooLarge { window_bytes: 2 << 30, limit_bytes: 128 << 20 },
            "the Zstandard frame needs a window of 2147483648 bytes, more than the limit of 134217728: compress with a smaller window"),
        (Error::ChecksumMismatch { expected: 1, actual: 2 },
            "crc32c is 0x00000001, but the checksum of the bytes is 0x00000002: send the batch again, or correct how the client computes CRC-32C"),
        (Error::RecordCountMismatch { expected: 1, actual: 2 },
            "record_count is 1, but the batch has 2 records: set record_count to the number of records"),
        (Error::MalformedRecords { detail: "a varint does not end".to_owned() },
            "records cannot be decoded (a varint does not end): send one encoded RecordSet, compressed as the field compression says"),
        (Error::DecompressedTooLarge { limit_bytes: 16_777_216 },
            "batch decompresses to more than the limit of 16777216 bytes: send fewer records at once"),
        (Error::OffsetOutOfRange { offset: 9, log_start: Offset(1), end: Offset(2) },
            "offset 9 is outside [1, 2]: use an offset in this range"),
        (Error::ExpectedOffsetMismatch { expected: 1, next: Offset(2) },
            "expected_offset is 1, but the next offset is 2: read the records in between, then decide"),
        (Error::ProducerFenced { session: session(), epoch: 1, current_epoch: 2 },
            "session till 7 epoch 1 is fenced by epoch 2: stop this producer"),
        (Error::SessionNotOwned,
            "the producer session belongs to another principal: choose another session id"),
        (Error::IdempotencyKeyReused,
            "the idempotency key was used for other records or another partition: repeat the first request unchanged, or choose a new key"),
        (Error::TooManyIdempotencyKeys { topic: topic(), partition: PartitionNumber(1), limit: 500 },
            "partition 1 of topic orders has reached its limit of 500 idempotency keys for this caller: try again when some have expired, send more records with each key, or use a producer session"),
        (Error::ClaimsDiverted,
            "the partition has just diverted the claims of its idempotency keys: try again"),
        (Error::OtherPartitionCount { partition_count: 4 },
            "the idempotency key was first used when the topic had 4 partitions, and this node knows another number: try again"),
        (out_of_order(3),
            "session till 7 sent sequence 5 but 3 is next: send 3 first, or raise the epoch and start at 0"),
        (out_of_order(40),
            "session till 7 sent sequence 5 again, whose records are written already: continue with 40"),
        (out_of_order(0),
            "session till 7 sent sequence 5 but the partition has no append of this epoch: the topic was created again or the session was forgotten, so start at 0"),
        (Error::NotLeader { leader: Some(NodeId(2)), address: Some("host:1".to_owned()) },
            "this node does not lead the partition: ask the leader"),
        (Error::NoLeader { topic: topic(), partition: PartitionNumber(1) },
            "partition 1 of topic orders has no leader: try again"),
        (Error::AddedWithoutLeader { topic: topic(), partition: PartitionNumber(1) },
            "the partitions are added to topic orders, but partition 1 has no leader yet: it will serve once its replicas are up, and repeating the call waits for that"),
        (Error::NoCatalogLeader,
            "the catalog has no leader, so nothing was changed: try again, and start any node that kelda cluster nodes shows as silent"),
        (Error::ChangeUnknown,
            "the catalog lost its leader during the call, so the change may have been made or not: check before you repeat it"),
        (Error::NotReady,
            "the node is starting or stopping: try again or use another node"),
        (Error::Overloaded { limit: "bytes" },
            "too much is in flight (bytes): wait and try again"),
        (Error::DiskFull { free_bytes: 500, reusable_bytes: 0, floor_bytes: 1000 },
            "free disk space of 500 bytes is below the floor of 1000: free space or lower --free-floor-bytes"),
        (Error::ReplicasFull { nodes: vec![node(2), node(3)] },
            "free disk space is below the floor on node n2 and node n3, which must store these records: free space there"),
        (Error::BacklogFull { topic: topic(), partition: PartitionNumber(1), limit_bytes: 500, group: Some("workers".to_owned()), is_held: false, is_staged: false },
            "partition 1 of topic orders has reached its 500 bytes of unsettled records: let consumer group workers catch up, delete it, or raise retention_bytes"),
        (Error::TierUnavailable { topic: topic(), partition: PartitionNumber(1) },
            "the older records of partition 1 of topic orders are in tiered storage, which cannot be read now: try again; kelda doctor shows an operator the cause"),
        (Error::TierDisabled { nodes: vec![node(2)] },
            "a tiered topic needs --tier, which is not set on node n2: start every node with the same --tier"),
        (Error::TopicRestoring { topic: topic() },
            "topic orders is being restored: wait for that, run the same kelda backup restore again if it has stopped, or delete the topic"),
        (Error::NotUpgraded { protocol: 2 },
            "not all nodes support protocol version 2, which this call needs: start the newest kelda on each"),
        (refused(Refusal::SourceGone),
            "consumer group workers no longer reads the topic of a dead letter, or that topic was replaced: redrive it to a topic, or purge it"),
        (refused(Refusal::BudgetFull { limit: 4096 }),
            "consumer group workers would exceed its budget of 4096 bytes for unsettled records: let its members settle some, then try again"),
        (Error::DeadlineExceeded,
            "the deadline passed: allow more time, or ask for less"),
        (Error::CorruptData { topic: topic(), partition: PartitionNumber(1), damage: Damage::Missing },
            "stored data of partition 1 of topic orders is missing and is not served: replace this replica, or restore the topic if there is no other"),
        (Error::NotDamaged { partition: PartitionNumber(1) },
            "partition 1 of topic __groups is not reset, because it works or its other replicas can repair it: check its number, and start any node that kelda cluster nodes shows as silent"),
        (Error::DamagedRecords { topic: topic(), partition: PartitionNumber(1), offsets: 5..8, damage: Damage::Changed, is_in_tier: false },
            "the data at offsets 5 to 7 in partition 1 of topic orders fails its checksum, and no other replica has it: continue at offset 8, or set skip_damaged (--skip-damaged of kelda consume or kelda group alter); in a table, `kelda topic compact --accept-loss` lets all readers pass"),
        (Error::LimitReached { limit: 50_000 },
            "the limit of 50000 topics or partitions is reached: delete some first"),
        (Error::AccessLimitReached { limit: 10_000 },
            "the limit of 10000 valid tokens is reached: revoke some"),
        (Error::AuthDisabled { stored: false },
            "this node runs with --auth off, and manages no tokens or grants: start it with --secrets"),
        (Error::UnknownToken { target: "of token:app".to_owned() },
            "there is no token of token:app: see kelda auth token list"),
        (Error::TooManyDeletedTopics { limit: 4000 },
            "the objects of 4000 deleted topics still wait for their deletion: try again later; kelda doctor shows an operator whether the store fails"),
        (Error::TooManyQuotas { limit: 2000 },
            "the limit of 2000 quotas is reached: delete some first"),
        (Error::QuotaExceeded(Exceeded { key: Key { subject: Subject::Topic(Some(topic())), kind: Kind::BytesIn }, retry_after: Duration::from_millis(250) }),
            "the quota of topic/orders:bytes-in is used up on this node: try again in 250 ms, or raise the quota"),
        (Error::NotEnoughNodes { replication_factor: 3, nodes: 1 },
            "replication factor 3 needs 3 nodes, but the cluster has 1: ask for fewer replicas, or add nodes"),
        (Error::UnknownNode { node: NodeId(9) },
            "node 9 does not exist: list the nodes and choose one of them"),
        (Error::NodeInUse { node: node(2), partitions: 1 },
            "node n2 still holds replicas (partitions: 1): drain it, wait until it is empty, then remove it"),
        (Error::LastNode { node: node(1) },
            "node n1 is the last node of the cluster: stop it instead"),
        (Error::NodeAlive { node: node(2) },
            "node n2 is alive, or was heard from in the last 30 seconds: drain it, or if it is dead try again in 30 seconds"),
        (Error::TooFewNodesLeft { node: node(2), replication_factor: 3, nodes: 2 },
            "a partition needs 3 nodes, but without node n2 the cluster has 2: add a node, or lower the replication factor"),
        (Error::NotAReplica { topic: topic(), partition: PartitionNumber(1), node: node(2) },
            "node n2 has no replica of partition 1 of topic orders: choose a node that has one"),
        (Error::RecoveryOutdated { topic: topic(), partition: PartitionNumber(1) },
            "partition 1 of topic orders is not recovered, because it has its majority or another best replica by now: list the lost partitions again"),
        (Error::QuorumLost { topic: topic(), partition: PartitionNumber(1) },
            "most replicas of partition 1 of topic orders are on silent nodes: start these nodes, run kelda cluster recover-partitions, or delete the topic"),
        (Error::ReplicaBehind { topic: topic(), partition: PartitionNumber(1), node: node(2) },
            "node n2 lacks records of partition 1 of topic orders, has damaged ones, or does not answer: try again"),
        (refused(Refusal::Unknown),
            "consumer group workers does not exist: list the consumer groups, or create it by consuming a topic"),
        (refused(Refusal::Exists),
            "consumer group workers exists already: use it, change it, or choose another name"),
        (refused(Refusal::OtherMode(GroupMode::Log)),
            "consumer group workers has the mode log, which cannot change: use that mode, or another name"),
        (refused(Refusal::NoOffsets),
            "consumer group workers is a queue, which has no committed offsets: describe it to see its position, or reset it to move it"),
        (refused(Refusal::OtherTopics),
            "consumer group workers reads other topics: leave the topics out, change those of the consumer group, or use another name"),
        (refused(Refusal::NoTopics),
            "consumer group workers has no topics yet: name them"),
        (refused(Refusal::NotRead),
            "consumer group workers does not read this topic and partition: describe it to see which it reads"),
        (refused(Refusal::Active),
            "consumer group workers has members or leases: stop its members, and wait until their sessions and leases end"),
        (refused(Refusal::DeadLettersUnwritten),
            "consumer group workers has dead letters that are not written yet: describe it to see why, or force a reset to drop them"),
        (refused(Refusal::SessionEnded("it was silent")),
            "consumer group workers has ended the session of this stream, because it was silent: subscribe again"),
        (refused(Refusal::Fenced),
            "consumer group workers has another member with this instance id: stop this one, and give each process its own id"),
        (refused(Refusal::StaleEpoch),
            "consumer group workers does not let this member own the partition in this epoch: stop processing its records"),
        (refused(Refusal::LeaseLost),
            "consumer group workers has not leased the record to this caller, or the lease has ended: stop processing it"),
        (refused(Refusal::NotScheduled),
            "consumer group workers cannot cancel the record: it has no deliver_at_ms, or that time has come"),
        (refused(Refusal::Limit { what: "members", limit: 1000 }),
            "consumer group workers would exceed the limit of 1000 members: use fewer, or delete some first"),
        (SchemaError::Invalid("it is empty".to_owned()).into(),
            "invalid schema: it is empty"),
        (SchemaError::InUse { topic: topic(), dependents: kelda_proto::v1::SchemaDependents { other_count: 2, ..Default::default() } }.into(),
            "this change would break the filters of 2 consumer groups that you may not describe: change the filters first, or force the change with --force"),
        (SchemaError::Unchecked { topic: topic() }.into(),
            "this change may break filters on topic orders, and not all consumer groups could be checked in time: try again, or force the change with --force"),
        (SchemaError::Incompatible { topic: topic(), reasons: vec![reason], earlier_version: 0 }.into(),
            "the schema cannot read earlier values of topic orders: Order.id: is gone [NO_DELETE]"),
        (SchemaError::NotFound { topic: topic(), version: 0 }.into(),
            "topic orders has no schema: give it one with kelda schema update"),
        (SchemaError::Changed.into(),
            "the topic's schema changed during the call: try again"),
        (SchemaError::LimitReached { limit: 8 << 20 }.into(),
            "the versions of a schema may take 8 MiB: drop the earlier ones with kelda schema update --replace"),
        (Error::InvalidRecords(Box::new(InvalidRecords { topic: topic(), version: 1, count: 3, listed: vec![record] })),
            "record 2 does not fit the schema of topic orders: id: is missing [required]; 3 records are invalid"),
        (Error::InvalidFilter { line: 1, column: 7, message: "no such field".to_owned() },
            "invalid filter: line 1, column 7: no such field"),
        (Error::FilterFailed { topic: topic(), partition: PartitionNumber(1), offset: 5, cause: "overflow".to_owned() },
            "the filter fails at offset 5 in partition 1 of topic orders: overflow; change the filter, or continue after this offset"),
        (Error::InPart(Box::new(Error::Overloaded { limit: "bytes" })),
            "too much is in flight (bytes): wait and try again; other records of the request may have been written"),
        (TransactionError::Conflict.into(),
            "another transaction holds a lock on it, so nothing was changed: try again"),
        (TransactionError::TimedOut.into(),
            "the transaction was not ready to commit in time, so nothing was changed: try again"),
        (TransactionError::OutcomeUnknown { is_repeatable: true }.into(),
            "the transaction may have committed or not: repeat the call unchanged to learn the outcome"),
        (TransactionError::TooLarge { what: "items", limit: 9 }.into(),
            "the transaction has more than the limit of 9 items: split it"),
        (TransactionError::Unknown { id: "1-2-3".to_owned() }.into(),
            "there is no open Kafka transaction 1-2-3: see kelda transaction list"),
        (Error::Internal { detail: "bug".to_owned() },
            "internal error: bug"),
    ]
}

#[test]
fn errors_say_exactly_this() {
    for (error, text) in errors() {
        assert_eq!(status(&error).message(), text);
    }
}

/// What a status tells. Its bytes may differ, since metadata have no order.
fn told(status: &rpc::Status) -> impl PartialEq + std::fmt::Debug + use<> {
    let info = status.get_details_error_info().unwrap();
    let kinds: Vec<_> = status
        .details
        .iter()
        .map(|it| it.type_url.clone())
        .collect();
    (
        status.code,
        status.message.clone(),
        info.reason,
        info.metadata,
        kinds,
    )
}

#[test]
fn every_error_has_a_reason_and_the_metadata_that_the_contract_promises() {
    let mut reasons = BTreeSet::new();
    for (error, _) in errors() {
        let status = status(&error);
        let info = status.get_details_error_info().unwrap();
        let keys: BTreeSet<_> = info.metadata.keys().map(|key| &**key).collect();
        let reason = ErrorReason::of_name(&info.reason).unwrap();
        let mut promised: BTreeSet<_> = reason.meaning().metadata.iter().copied().collect();
        // Damage to a whole partition has no offsets.
        if reason == ErrorReason::CorruptData && error.damaged().is_none() {
            promised.retain(|key| !key.ends_with("_offset"));
        }
        // A lock in a partition has no consumer group.
        if matches!(error, Error::Transaction(TransactionError::Conflict)) {
            promised.remove("group");
        }
        assert_eq!(keys, promised, "{error:?}");
        reasons.insert(info.reason);
        // An error inside a stream says as much as a call, also when another node forwards it.
        let item = item(&error);
        let call = rpc::Status::decode(status.details()).unwrap();
        assert_eq!(told(&item), told(&call));
        let remote = Error::from_peer(&item);
        assert_eq!((error.reason(), remote.reason()), (reason, reason));
        let damaged = match &error {
            Error::DamagedRecords { offsets, .. } => Some(offsets.clone()),
            _ => None,
        };
        assert_eq!((&remote.damaged(), &error.damaged()), (&damaged, &damaged));
        let forwarded = super::item(&remote);
        assert_eq!(told(&forwarded), told(&call));
    }
    // Nodes alone hear NOT_A_MEMBER, and nobody UNSPECIFIED.
    assert_eq!(reasons.len(), 74);
}

#[test]
fn a_forwarded_error_keeps_the_words_and_details_of_another_version() {
    let said = Reply::new(ErrorReason::TopicReplaced, "other words")
        .with("topic", &"orders")
        .with("new_key", &7)
        .with_retry_after(Duration::from_millis(5))
        .into_item();
    let remote = Error::from_peer(&said);
    assert_eq!(remote.reason(), ErrorReason::TopicReplaced);
    assert_eq!(told(&item(&remote)), told(&said));
}

#[test]
fn what_is_worth_repeating_soon_says_when() {
    for (error, _) in errors() {
        let says_when = status(&error).get_details_retry_info().is_some();
        let soon = matches!(
            error,
            Error::NoLeader { .. }
                | Error::AddedWithoutLeader { .. }
                | Error::Transaction(
                    TransactionError::Conflict
                        | TransactionError::TimedOut
                        | TransactionError::OutcomeUnknown { .. }
                )
                | Error::NoCatalogLeader
                | Error::ChangeUnknown
                | Error::TierUnavailable { .. }
                | Error::Overloaded { .. }
                | Error::QuotaExceeded(_)
                | Error::ReplicaBehind { .. }
        );
        assert_eq!(says_when, soon, "{error:?}");
    }
}

#[test]
fn grpc_libraries_do_not_repeat_what_may_have_taken_effect_in_part() {
    let pushback = |error: &Error| {
        let status = status(error);
        let told = status.metadata().get("grpc-retry-pushback-ms");
        told.map(|it| it.to_str().unwrap().to_owned())
    };
    let refused = Error::Overloaded { limit: "bytes" };
    assert_eq!(pushback(&refused).as_deref(), Some("100"));
    let in_part = Error::InPart(Box::new(refused));
    assert_eq!(pushback(&in_part).as_deref(), Some("-1"));
}

#[test]
fn all_fields_at_fault_are_listed() {
    let error = Error::InvalidFields(vec![
        Violation::new("topic", "must be given"),
        Violation::new("partition", "must not be negative"),
    ]);
    let bad_request = status(&error).get_details_bad_request().unwrap();
    let fields: Vec<_> = bad_request
        .field_violations
        .iter()
        .map(|v| &*v.field)
        .collect();
    assert_eq!(fields, ["topic", "partition"]);
}

#[test]
fn a_message_that_cannot_be_decoded_is_the_clients_fault() {
    let made_by_tonic = Status::internal("failed to decode Protobuf message");
    let status = received(made_by_tonic);
    assert_eq!(status.code(), Code::InvalidArgument);
    let given_up = received(Status::cancelled("gone"));
    assert_eq!(given_up.code(), Code::Cancelled);
}

fn node(id: u64) -> NamedNode {
    NamedNode {
        id: NodeId(id),
        name: format!("n{id}"),
    }
}

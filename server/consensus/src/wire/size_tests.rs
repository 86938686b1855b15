//! What is as large as it may be still gets to the other nodes.

use kelda_machine::access::{GRANTS_BYTES_MAX, GRANTS_MAX, TOKENS_BYTES_MAX, TOKENS_MAX};
use kelda_machine::catalog::{
    ADDRESS_BYTES_MAX, CLUSTER_PARTITIONS_MAX, CLUSTER_SCHEMA_BYTES_MAX, Catalog,
    DELETED_TIERED_TOPICS_MAX, DELETIONS_BYTES_MAX, NODE_NAME_BYTES_MAX, NODES_MAX, QUOTAS_MAX,
    REPLICAS_MAX, TOPICS_MAX,
};
use kelda_machine::partition::stages::{
    LOCKED_KEYS_MAX, RECEIPTS_MAX, STAGED_BATCHES_MAX, STAGES_MAX,
};
use kelda_machine::partition::tier::OBJECTS_MAX;
use kelda_machine::protocol::PROTOCOL;
use kelda_machine::recovery::RECOVERIES_MAX;
use kelda_machine::table::{self, Table};
use kelda_machine::topic_config::SETTINGS;
use kelda_proto::{
    internal::v1::{
        CatalogNode, CatalogPartition, CatalogState, CatalogTopic, IdempotencyStamp,
        IdempotencyState, MachineKind, PartitionRecovery, PartitionSnapshot, RaftRequest,
        RecentAppend, SessionState, Snapshot, StageRow, StagedPart, TableRow, TableWrite,
        TierObject, TopicGrowth, TransactionId, raft_request, stage_row,
    },
    limits::{
        PARTITION_IDEMPOTENCY_KEYS_MAX, PARTITION_SESSIONS_MAX, SESSION_ID_BYTES_MAX,
        SESSION_RECENT_MAX, TOPIC_NAME_BYTES_MAX,
    },
    v1::{
        Grant, HashedToken, Quota, QuotaKey, QuotaKind, QuotaScope, Token, TopicConfig,
        TopicRestore,
    },
};
use kelda_types::COUNTER_MAX;
use kelda_types::access::{Operation, Permission, Resource, SCRAM_KEYS_BYTES, TOKEN_GROUPS_MAX};
use prost::Message as _;

use crate::peers::MESSAGE_BYTES_MAX;

/// Ids of nodes, as high as they get.
fn nodes(first: usize, count: usize) -> impl Iterator<Item = u64> {
    (first..first + count).map(|at| COUNTER_MAX - 1 - (at % NODES_MAX) as u64)
}

fn node(id: u64) -> CatalogNode {
    CatalogNode {
        id,
        name: "n".repeat(NODE_NAME_BYTES_MAX),
        address: "a".repeat(ADDRESS_BYTES_MAX),
        version: "v".repeat(64),
        peer_address: "a".repeat(ADDRESS_BYTES_MAX),
        kafka_address: "a".repeat(ADDRESS_BYTES_MAX),
        rack: "r".repeat(NODE_NAME_BYTES_MAX),
        draining: true,
        token: "t".repeat(64),
        given_version: COUNTER_MAX - 1,
        present: true,
        protocol: PROTOCOL,
    }
}

fn topic(number: usize) -> CatalogTopic {
    let id = COUNTER_MAX - 1 - number as u64;
    let each = CLUSTER_PARTITIONS_MAX / TOPICS_MAX;
    let partition = |at: usize| CatalogPartition {
        group: COUNTER_MAX - 1 - (number * each + at) as u64,
        replicas: nodes(number, REPLICAS_MAX).collect(),
        founders: nodes(number + REPLICAS_MAX, REPLICAS_MAX).collect(),
        recovery: Some(PartitionRecovery {
            count: RECOVERIES_MAX,
            emptied_count: RECOVERIES_MAX,
            start_offset: 1 << 54,
        }),
    };
    let mut config = TopicConfig::default();
    for setting in SETTINGS {
        (setting.set)(&mut config, Some(i64::MAX));
    }
    CatalogTopic {
        id,
        name: format!("{number:0>TOPIC_NAME_BYTES_MAX$}"),
        config: Some(config),
        create_time_ms: i64::MAX,
        partitions: (0..each).map(partition).collect(),
        replication_factor: 5,
        unopened: true,
        schema: None,
        growths: (1..each)
            .map(|_| TopicGrowth {
                partition_count_before: 10_000,
                time_ms: i64::MAX,
            })
            .collect(),
        longer_keys_end_ms: i64::MAX,
        tier_id: id,
        was_compacted: false,
        machine: MachineKind::Log.into(),
        restore: Some(TopicRestore {
            state: 3,
            restore_id: u64::MAX,
            source_topic_id: id,
            start_time_ms: i64::MAX,
        }),
    }
}

fn quota(number: usize) -> Quota {
    Quota {
        key: Some(QuotaKey {
            scope: QuotaScope::Topic.into(),
            name: Some(topic(number).name),
            kind: QuotaKind::BytesOut.into(),
        }),
        per_second: 1 << 53,
    }
}

fn token(number: usize) -> HashedToken {
    let groups: Vec<_> = (0..TOKEN_GROUPS_MAX)
        .map(|it| format!("token-group:{it}"))
        .collect();
    let left = TOKENS_BYTES_MAX / TOKENS_MAX - groups.concat().len() - "token:d".len();
    HashedToken {
        token: Some(Token {
            id: format!("{number:016x}"),
            principal: format!("token:{number:0>left$}"),
            groups,
            description: "d".to_owned(),
            create_time_ms: -1,
            expire_time_ms: -1,
            revoke_time_ms: Some(-1),
        }),
        sha256: (number as u64).to_be_bytes().repeat(4).into(),
        scram_keys: vec![0; SCRAM_KEYS_BYTES].into(),
    }
}

fn grant(number: usize) -> Grant {
    let left = GRANTS_BYTES_MAX / GRANTS_MAX - "token:p".len();
    let name = format!("{number:0>left$}");
    let permission = Permission::new(Operation::Manage, Resource::TopicPrefix(&name));
    Grant {
        principal: "token:p".to_owned(),
        permission: Some((&permission).into()),
    }
}

#[test]
fn the_fullest_catalog_fits_into_a_message_to_a_node_that_is_far_behind() {
    let catalog = CatalogState {
        cluster_id: "c".repeat(NODE_NAME_BYTES_MAX),
        nodes: nodes(0, NODES_MAX).map(node).collect(),
        topics: (0..TOPICS_MAX).map(topic).collect(),
        quotas: (0..QUOTAS_MAX).map(quota).collect(),
        tokens: (0..TOKENS_MAX).map(token).collect(),
        grants: (0..GRANTS_MAX).map(grant).collect(),
        descriptor_sets: Vec::new(),
        deletions: Vec::new(),
        forgotten_deletion_ms: i64::MAX,
        tier: None,
        access_version: COUNTER_MAX - 1,
        next_node_id: COUNTER_MAX,
        next_topic_id: COUNTER_MAX,
        next_group_id: COUNTER_MAX,
        version: COUNTER_MAX - 1,
        protocol: PROTOCOL,
    };
    let full = Catalog::restore(catalog).expect("it is within all limits");
    assert_eq!(full.partition_count(), CLUSTER_PARTITIONS_MAX);
    // The catalog's own tests show that schemas add no more than this.
    let schemas = vec![0; CLUSTER_SCHEMA_BYTES_MAX];
    // Each deletion also has a tag and a length.
    let deletions = vec![0; 2 * DELETIONS_BYTES_MAX];
    // The broker's four topics may come on top of the limits.
    let own = vec![0; 16 << 10];
    let tier = vec![0; 14 * DELETED_TIERED_TOPICS_MAX + 32 * NODES_MAX];
    assert_fits([full.state().encode_to_vec(), schemas, deletions, own, tier].concat());
}

#[test]
fn a_full_table_fits_into_a_message_to_a_node_that_is_far_behind() {
    let write = |size| TableWrite {
        group: "g".to_owned(),
        rows: vec![TableRow {
            key: "k".into(),
            value: Some(vec![0; size].into()),
        }],
    };
    let mut full = Table::default();
    full.apply(&write(0)).unwrap();
    // One large row, since small ones count for more than they take.
    full.apply(&write(table::BYTES_MAX - full.bytes())).unwrap();
    assert_fits(full.snapshot().encode_to_vec());
}

const LONGEST_DESCRIPTION: TierObject = TierObject {
    start_offset: u64::MAX,
    end_offset: u64::MAX,
    generation: u64::MAX,
    bytes: u64::MAX,
    start_bytes: u64::MAX,
    end_bytes: u64::MAX,
    crc32c: 1,
    index_bytes: u32::MAX,
    segment_count: u32::MAX,
    first_append_time_ms: -1,
    append_time_ms: -1,
    max_timestamp_ms: -1,
    own_timestamp_ms: Some(-1),
};

#[test]
fn the_fullest_partition_fits_into_a_message_to_a_node_that_is_far_behind() {
    let append = RecentAppend {
        base_offset: i64::MAX,
        record_count: u32::MAX,
        append_time_ms: i64::MAX,
    };
    let session = SessionState {
        epoch: i32::MAX,
        last_sequence: i64::MAX,
        active_ms: i64::MAX,
        recent: vec![append; SESSION_RECENT_MAX],
        first_sequence: Some(i32::MAX.into()),
        owner: 1,
        has_forecasts: true,
        refusal: Some(kelda_proto::internal::v1::session_state::Refusal {
            epoch: i32::MAX,
            sequence: i64::MAX,
            condition: i64::MIN,
            found_revision: Some(i64::MAX),
        }),
    };
    let stamp = IdempotencyStamp {
        key_high: 1,
        key_low: 1,
        fingerprint: 1,
        partition_count: u32::MAX,
        window_ms: u32::MAX,
        owner: 1,
        is_claimed: true,
        canonical_fingerprint: u64::MAX,
    };
    let key = IdempotencyState {
        stamp: Some(stamp),
        clock_ms: i64::MAX,
        append: Some(append),
    };
    let batch = stage_row::Batch {
        source: Some(StagedPart {
            index: u64::MAX,
            part: u32::MAX,
            bytes: u32::MAX,
        }),
        record_count: u32::MAX,
        max_timestamp_ms: i64::MAX,
        lacks_timestamps: true,
    };
    let staged = StageRow {
        number: u64::MAX,
        transaction: Some(TransactionId {
            home: u32::MAX,
            tenure: u64::MAX,
            number: u64::MAX,
        }),
        time_ms: i64::MAX,
        locks_end: true,
        keys: vec![1; LOCKED_KEYS_MAX.div_ceil(STAGED_BATCHES_MAX)],
        batches: vec![batch],
        receipt: None,
    };
    let named = |number| (format!("{number:0>SESSION_ID_BYTES_MAX$}"), session.clone());
    let full = PartitionSnapshot {
        state: None,
        sessions: (0..PARTITION_SESSIONS_MAX).map(named).collect(),
        idempotency_keys: vec![key; PARTITION_IDEMPOTENCY_KEYS_MAX as usize],
        stages: vec![staged; STAGES_MAX + STAGED_BATCHES_MAX + RECEIPTS_MAX],
        tier_objects: vec![LONGEST_DESCRIPTION; OBJECTS_MAX],
    };
    assert_fits(full.encode_to_vec());
}

fn assert_fits(machine: Vec<u8>) {
    let snapshot = Snapshot {
        machine: machine.into(),
        ..Default::default()
    };
    let message = RaftRequest {
        message: Some(raft_request::Message::Snapshot(
            raft_request::SnapshotRequest {
                snapshot: Some(snapshot),
                ..Default::default()
            },
        )),
        ..Default::default()
    };
    // Room for the vote and the members of the group, which are all nodes with their addresses.
    let members = NODES_MAX * (ADDRESS_BYTES_MAX + 32);
    let bytes = message.encoded_len() + members;
    assert!(bytes <= MESSAGE_BYTES_MAX, "{bytes} bytes");
}

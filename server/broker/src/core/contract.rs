//! Numbers, times, limits and topics in the types of the gRPC contract.

use kelda_consensus::Groups;
use kelda_machine::{catalog::Topic, topic_config};
use kelda_proto::{limits, v1};
use kelda_types::Offset;
use prost_types::Timestamp;

/// The limits of this node.
pub(super) fn node_limits(raft_groups: &Groups) -> v1::Limits {
    v1::Limits {
        record_bytes_max: count(limits::RECORD_BYTES_MAX),
        batch_bytes_max: count(limits::BATCH_BYTES_MAX),
        request_bytes_max: count(limits::REQUEST_BYTES_MAX),
        batch_records_max: count(limits::BATCH_RECORDS_MAX),
        record_headers_max: count(limits::RECORD_HEADERS_MAX),
        decompressed_bytes_max: count(limits::DECOMPRESSED_BYTES_MAX),
        partition_sessions_max: count(limits::PARTITION_SESSIONS_MAX),
        zstd_window_bytes_max: count(limits::ZSTD_WINDOW_BYTES_MAX),
        session_bytes_max: i64::try_from(raft_groups.session_bytes_max()).unwrap_or(i64::MAX),
        validates_records: false,
        requires_keys: false,
    }
}

/// A count as the contract has it; none of them comes near its bound.
pub(super) fn count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

pub(super) fn timestamp(time_ms: i64) -> Timestamp {
    let nanos = time_ms.rem_euclid(1000) * 1_000_000;
    Timestamp {
        seconds: time_ms.div_euclid(1000),
        nanos: i32::try_from(nanos).unwrap_or_default(),
    }
}

pub(super) fn describe_topic(topic: &Topic) -> v1::Topic {
    v1::Topic {
        name: topic.name.clone(),
        id: topic.id.0,
        partition_count: count(topic.partitions.len()),
        replication_factor: topic.replication_factor.cast_signed(),
        config: Some(topic_config::Effective::of(&topic.config).into()),
        create_time: Some(timestamp(topic.create_time_ms)),
        partitions: Vec::new(),
        restore: topic.restore,
        schema: topic.current_schema().cloned(),
        stale_nodes: Vec::new(),
    }
}

/// An offset of the contract; none of a node is negative.
pub(crate) fn offset(offset: i64) -> Offset {
    Offset(u64::try_from(offset).unwrap_or_default())
}

//! The APIs for the offsets of a consumer group.

use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Stores offsets.
    OffsetCommitRequest {
        group_id: String;
        generation_id: i32 = -1;
        member_id: String;
        group_instance_id: Option<String>, in 7..;
        retention_time_ms: i64 = -1, in 2..=4;
        topics: Vec<OffsetCommitRequestTopic>;
    }

    /// An element of [`OffsetCommitRequest::topics`].
    OffsetCommitRequestTopic {
        name: String;
        partitions: Vec<OffsetCommitRequestPartition>;
    }

    /// An element of [`OffsetCommitRequestTopic::partitions`].
    OffsetCommitRequestPartition {
        partition_index: i32;
        committed_offset: i64;
        committed_leader_epoch: i32 = -1, in 6..;
        committed_metadata: Option<String>;
    }

    /// The response to [`OffsetCommitRequest`].
    OffsetCommitResponse {
        throttle_time_ms: i32, in 3..;
        topics: Vec<OffsetCommitResponseTopic>;
    }

    /// An element of [`OffsetCommitResponse::topics`].
    OffsetCommitResponseTopic {
        name: String;
        partitions: Vec<OffsetCommitResponsePartition>;
    }

    /// An element of [`OffsetCommitResponseTopic::partitions`].
    OffsetCommitResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
    }

    /// Reads stored offsets.
    OffsetFetchRequest {
        group_id: String;
        /// `None` asks for all.
        topics: Option<Vec<OffsetFetchRequestTopic>>, null from 2;
        require_stable: bool, in 7..;
    }

    /// An element of [`OffsetFetchRequest::topics`].
    OffsetFetchRequestTopic {
        name: String;
        partition_indexes: Vec<i32>;
    }

    /// The response to [`OffsetFetchRequest`].
    OffsetFetchResponse {
        throttle_time_ms: i32, in 3..;
        topics: Vec<OffsetFetchResponseTopic>;
        error_code: ErrorCode, in 2..;
    }

    /// An element of [`OffsetFetchResponse::topics`].
    OffsetFetchResponseTopic {
        name: String;
        partitions: Vec<OffsetFetchResponsePartition>;
    }

    /// An element of [`OffsetFetchResponseTopic::partitions`].
    OffsetFetchResponsePartition {
        partition_index: i32;
        committed_offset: i64;
        committed_leader_epoch: i32 = -1, in 5..;
        metadata: Option<String>;
        error_code: ErrorCode;
    }

    /// Deletes stored offsets.
    OffsetDeleteRequest {
        group_id: String;
        topics: Vec<OffsetDeleteRequestTopic>;
    }

    /// An element of [`OffsetDeleteRequest::topics`].
    OffsetDeleteRequestTopic {
        name: String;
        partitions: Vec<OffsetDeleteRequestPartition>;
    }

    /// An element of [`OffsetDeleteRequestTopic::partitions`].
    OffsetDeleteRequestPartition {
        partition_index: i32;
    }

    /// The response to [`OffsetDeleteRequest`].
    OffsetDeleteResponse {
        error_code: ErrorCode;
        throttle_time_ms: i32;
        topics: Vec<OffsetDeleteResponseTopic>;
    }

    /// An element of [`OffsetDeleteResponse::topics`].
    OffsetDeleteResponseTopic {
        name: String;
        partitions: Vec<OffsetDeleteResponsePartition>;
    }

    /// An element of [`OffsetDeleteResponseTopic::partitions`].
    OffsetDeleteResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
    }
}

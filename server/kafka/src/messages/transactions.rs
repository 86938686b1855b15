//! The APIs of transactions.

use super::OffsetCommitResponseTopic;
use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Names partitions that a transaction will write to. It begins one if none is open.
    AddPartitionsToTxnRequest {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        topics: Vec<AddPartitionsToTxnRequestTopic>;
    }

    /// An element of [`AddPartitionsToTxnRequest::topics`].
    AddPartitionsToTxnRequestTopic {
        name: String;
        partitions: Vec<i32>;
    }

    /// The response to [`AddPartitionsToTxnRequest`].
    AddPartitionsToTxnResponse {
        throttle_time_ms: i32;
        topics: Vec<OffsetCommitResponseTopic>;
    }

    /// Names a consumer group whose offsets a transaction will commit. It begins one if none is open.
    AddOffsetsToTxnRequest {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        group_id: String;
    }

    /// The response to [`AddOffsetsToTxnRequest`].
    AddOffsetsToTxnResponse {
        throttle_time_ms: i32;
        error_code: ErrorCode;
    }

    /// Commits or aborts the open transaction.
    EndTxnRequest {
        transactional_id: String;
        producer_id: i64;
        producer_epoch: i16;
        commit: bool;
    }

    /// The response to [`EndTxnRequest`].
    EndTxnResponse {
        throttle_time_ms: i32;
        error_code: ErrorCode;
    }

    /// Stages offsets in the open transaction.
    TxnOffsetCommitRequest {
        transactional_id: String;
        group_id: String;
        producer_id: i64;
        producer_epoch: i16;
        generation_id: i32 = -1, in 3..;
        member_id: String, in 3..;
        group_instance_id: Option<String>, in 3..;
        topics: Vec<TxnOffsetCommitRequestTopic>;
    }

    /// An element of [`TxnOffsetCommitRequest::topics`].
    TxnOffsetCommitRequestTopic {
        name: String;
        partitions: Vec<TxnOffsetCommitRequestPartition>;
    }

    /// An element of [`TxnOffsetCommitRequestTopic::partitions`].
    TxnOffsetCommitRequestPartition {
        partition_index: i32;
        committed_offset: i64;
        committed_leader_epoch: i32 = -1, in 2..;
        committed_metadata: Option<String>;
    }

    /// The response to [`TxnOffsetCommitRequest`].
    TxnOffsetCommitResponse {
        throttle_time_ms: i32;
        topics: Vec<OffsetCommitResponseTopic>;
    }
}

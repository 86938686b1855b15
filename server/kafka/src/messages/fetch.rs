//! The APIs of readers.

use bytes::Bytes;

use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Reads partitions.
    FetchRequest {
        replica_id: i32 = -1;
        max_wait_ms: i32;
        min_bytes: i32;
        max_bytes: i32 = i32::MAX;
        /// 1 hides the records of open and aborted transactions.
        isolation_level: i8;
        session_id: i32, in 7..;
        session_epoch: i32 = -1, in 7..;
        topics: Vec<FetchRequestTopic>;
        forgotten_topics: Vec<FetchRequestForgottenTopic>, in 7..;
        rack_id: String, in 11..;
    }

    /// An element of [`FetchRequest::topics`].
    FetchRequestTopic {
        name: String;
        partitions: Vec<FetchRequestPartition>;
    }

    /// An element of [`FetchRequestTopic::partitions`].
    FetchRequestPartition {
        partition_index: i32;
        current_leader_epoch: i32 = -1, in 9..;
        fetch_offset: i64;
        last_fetched_epoch: i32 = -1, in 12..;
        log_start_offset: i64 = -1, in 5..;
        partition_max_bytes: i32;
    }

    /// An element of [`FetchRequest::forgotten_topics`].
    FetchRequestForgottenTopic {
        name: String;
        partitions: Vec<i32>;
    }

    /// The response to [`FetchRequest`].
    FetchResponse {
        throttle_time_ms: i32;
        error_code: ErrorCode, in 7..;
        session_id: i32, in 7..;
        topics: Vec<FetchResponseTopic>;
    }

    /// An element of [`FetchResponse::topics`].
    FetchResponseTopic {
        name: String;
        partitions: Vec<FetchResponsePartition>;
    }

    /// An element of [`FetchResponseTopic::partitions`].
    FetchResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
        high_watermark: i64;
        last_stable_offset: i64 = -1;
        log_start_offset: i64 = -1, in 5..;
        aborted_transactions: Option<Vec<FetchResponseAbortedTransaction>>;
        preferred_read_replica: i32 = -1, in 11..;
        /// Empty by default, since not every client accepts null.
        records: Option<Bytes> = Some(Bytes::new());
    }

    /// An element of [`FetchResponsePartition::aborted_transactions`].
    FetchResponseAbortedTransaction {
        producer_id: i64;
        first_offset: i64;
    }

    /// Finds offsets by time, or at either end of a log.
    ListOffsetsRequest {
        replica_id: i32;
        /// 1 hides the records of open and aborted transactions.
        isolation_level: i8, in 2..;
        topics: Vec<ListOffsetsRequestTopic>;
    }

    /// An element of [`ListOffsetsRequest::topics`].
    ListOffsetsRequestTopic {
        name: String;
        partitions: Vec<ListOffsetsRequestPartition>;
    }

    /// An element of [`ListOffsetsRequestTopic::partitions`].
    ListOffsetsRequestPartition {
        partition_index: i32;
        current_leader_epoch: i32 = -1, in 4..;
        /// Milliseconds since 1970; -1 for the end, -2 for the start, -3 for the highest timestamp.
        timestamp: i64;
    }

    /// The response to [`ListOffsetsRequest`].
    ListOffsetsResponse {
        throttle_time_ms: i32, in 2..;
        topics: Vec<ListOffsetsResponseTopic>;
    }

    /// An element of [`ListOffsetsResponse::topics`].
    ListOffsetsResponseTopic {
        name: String;
        partitions: Vec<ListOffsetsResponsePartition>;
    }

    /// An element of [`ListOffsetsResponseTopic::partitions`].
    ListOffsetsResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
        timestamp: i64 = -1;
        offset: i64 = -1;
        leader_epoch: i32 = -1, in 4..;
    }
}

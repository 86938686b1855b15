//! The APIs that manage topics.

use crate::wire::structs;
use crate::{ErrorCode, Uuid};

structs! {
    /// Creates topics.
    CreateTopicsRequest {
        topics: Vec<CreateTopicsRequestTopic>;
        timeout_ms: i32 = 60_000;
        validate_only: bool;
    }

    /// An element of [`CreateTopicsRequest::topics`].
    CreateTopicsRequestTopic {
        name: String;
        /// -1 for the default.
        num_partitions: i32;
        /// -1 for the default.
        replication_factor: i16;
        assignments: Vec<CreateTopicsRequestAssignment>;
        configs: Vec<CreateTopicsRequestConfig>;
    }

    /// An element of [`CreateTopicsRequestTopic::assignments`].
    CreateTopicsRequestAssignment {
        partition_index: i32;
        broker_ids: Vec<i32>;
    }

    /// An element of [`CreateTopicsRequestTopic::configs`].
    CreateTopicsRequestConfig {
        name: String;
        value: Option<String>;
    }

    /// The response to [`CreateTopicsRequest`].
    CreateTopicsResponse {
        throttle_time_ms: i32;
        topics: Vec<CreateTopicsResponseTopic>;
    }

    /// An element of [`CreateTopicsResponse::topics`].
    CreateTopicsResponseTopic {
        name: String;
        topic_id: Uuid, in 7..;
        error_code: ErrorCode;
        error_message: Option<String>;
        num_partitions: i32 = -1, in 5..;
        replication_factor: i16 = -1, in 5..;
        configs: Option<Vec<CreateTopicsResponseConfig>>, in 5..;
    }

    /// An element of [`CreateTopicsResponseTopic::configs`].
    CreateTopicsResponseConfig {
        name: String;
        value: Option<String>;
        read_only: bool;
        config_source: i8 = -1;
        is_sensitive: bool;
    }

    /// Deletes topics.
    DeleteTopicsRequest {
        topic_names: Vec<String>;
        timeout_ms: i32;
    }

    /// The response to [`DeleteTopicsRequest`].
    DeleteTopicsResponse {
        throttle_time_ms: i32;
        topics: Vec<DeleteTopicsResponseTopic>;
    }

    /// An element of [`DeleteTopicsResponse::topics`].
    DeleteTopicsResponseTopic {
        name: String;
        error_code: ErrorCode;
        error_message: Option<String>, in 5..;
    }

    /// Adds partitions to topics.
    CreatePartitionsRequest {
        topics: Vec<CreatePartitionsRequestTopic>;
        timeout_ms: i32;
        validate_only: bool;
    }

    /// An element of [`CreatePartitionsRequest::topics`].
    CreatePartitionsRequestTopic {
        name: String;
        /// The new total of partitions.
        count: i32;
        assignments: Option<Vec<CreatePartitionsRequestAssignment>>;
    }

    /// An element of [`CreatePartitionsRequestTopic::assignments`].
    CreatePartitionsRequestAssignment {
        broker_ids: Vec<i32>;
    }

    /// The response to [`CreatePartitionsRequest`].
    CreatePartitionsResponse {
        throttle_time_ms: i32;
        topics: Vec<CreatePartitionsResponseTopic>;
    }

    /// An element of [`CreatePartitionsResponse::topics`].
    CreatePartitionsResponseTopic {
        name: String;
        error_code: ErrorCode;
        error_message: Option<String>;
    }

    /// Trims partitions.
    DeleteRecordsRequest {
        topics: Vec<DeleteRecordsRequestTopic>;
        timeout_ms: i32;
    }

    /// An element of [`DeleteRecordsRequest::topics`].
    DeleteRecordsRequestTopic {
        name: String;
        partitions: Vec<DeleteRecordsRequestPartition>;
    }

    /// An element of [`DeleteRecordsRequestTopic::partitions`].
    DeleteRecordsRequestPartition {
        partition_index: i32;
        /// The new start, or -1 for the end of the log.
        offset: i64;
    }

    /// The response to [`DeleteRecordsRequest`].
    DeleteRecordsResponse {
        throttle_time_ms: i32;
        topics: Vec<DeleteRecordsResponseTopic>;
    }

    /// An element of [`DeleteRecordsResponse::topics`].
    DeleteRecordsResponseTopic {
        name: String;
        partitions: Vec<DeleteRecordsResponsePartition>;
    }

    /// An element of [`DeleteRecordsResponseTopic::partitions`].
    DeleteRecordsResponsePartition {
        partition_index: i32;
        low_watermark: i64;
        error_code: ErrorCode;
    }
}

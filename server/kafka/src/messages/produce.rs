//! The APIs of producers.

use bytes::Bytes;

use crate::ErrorCode;
use crate::wire::structs;

structs! {
    /// Appends one batch to each of some partitions.
    ProduceRequest {
        transactional_id: Option<String>;
        /// 0 asks for no response, 1 for the leader, and -1 for all replicas.
        acks: i16;
        timeout_ms: i32;
        topics: Vec<ProduceRequestTopic>;
    }

    /// An element of [`ProduceRequest::topics`].
    ProduceRequestTopic {
        name: String;
        partitions: Vec<ProduceRequestPartition>;
    }

    /// An element of [`ProduceRequestTopic::partitions`].
    ProduceRequestPartition {
        partition_index: i32;
        records: Option<Bytes>;
    }

    /// The response to [`ProduceRequest`].
    ProduceResponse {
        topics: Vec<ProduceResponseTopic>;
        throttle_time_ms: i32;
    }

    /// An element of [`ProduceResponse::topics`].
    ProduceResponseTopic {
        name: String;
        partitions: Vec<ProduceResponsePartition>;
    }

    /// An element of [`ProduceResponseTopic::partitions`].
    ProduceResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
        base_offset: i64 = -1;
        log_append_time_ms: i64 = -1;
        log_start_offset: i64 = -1, in 5..;
        record_errors: Vec<ProduceResponseRecordError>, in 8..;
        error_message: Option<String>, in 8..;
    }

    /// An element of [`ProduceResponsePartition::record_errors`].
    ProduceResponseRecordError {
        /// The position of the record in its batch.
        batch_index: i32;
        error_message: Option<String>;
    }

    /// Asks for the id of an idempotent producer.
    InitProducerIdRequest {
        transactional_id: Option<String>;
        transaction_timeout_ms: i32;
        producer_id: i64 = -1, in 3..;
        producer_epoch: i16 = -1, in 3..;
    }

    /// The response to [`InitProducerIdRequest`].
    InitProducerIdResponse {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        producer_id: i64 = -1;
        producer_epoch: i16;
    }
}

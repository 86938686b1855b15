//! Chooses the code and the record errors of a batch that has failed.

use kelda_broker::{ConvertError, Error, SequenceFault, TableError};
use kelda_kafka::{
    ErrorCode,
    messages::{ProduceResponsePartition, ProduceResponseRecordError},
};
use kelda_proto::v1::{ErrorReason, RecordViolation};

use super::retries::Attempt;
use crate::{Call, Failure};

/// Every client retries it on the same connection, and knows that the attempt has stored nothing.
const RETRY: ErrorCode = ErrorCode::NOT_ENOUGH_REPLICAS;

/// The failure of one batch.
pub(super) struct Refusal {
    failure: Failure,
    /// The index and the fault of each invalid record.
    records: Vec<(i32, String)>,
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        let records = Vec::new();
        Self { failure, records }
    }
}

impl Refusal {
    pub(super) fn of(call: &Call, attempt: &Attempt, error: Error) -> Self {
        let code = match (&error, SequenceFault::of(&error)) {
            (Error::InvalidRecords(invalid), _) => {
                let records = invalid.listed.iter().map(describe).collect();
                // A violation may quote its record, which the readers of the log must not see.
                let topic = &invalid.topic;
                let rule = invalid.listed.first().map_or("", |it| &it.rule);
                let logged = format!(
                    "a record breaks the rule {rule} of the schema of topic {topic}: send protobuf messages of its type, not JSON and without the prefix of a schema registry"
                );
                let mut failure = call.refuse(ErrorCode::INVALID_RECORD, logged);
                failure.message = error.to_string();
                return Self { failure, records };
            }
            (Error::Table(TableError::KeyRequired { record_index, .. }), _) => {
                return Self::invalid(call, Some(*record_index), error.to_string());
            }
            (
                Error::Table(TableError::WrongPartition {
                    topic,
                    record_index,
                    expected,
                    ..
                }),
                _,
            ) => {
                let message = format!(
                    "topic {topic} has a key index, so record {record_index} belongs to partition {expected}: partition keys as Java's producer does, in librdkafka with partitioner=murmur2_random"
                );
                return Self::invalid(call, Some(*record_index), message);
            }
            (Error::InvalidTopicName { .. }, _) => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            // The name is empty, or that of the broker's own topic.
            (Error::InvalidFields(_), _) => ErrorCode::INVALID_TOPIC_EXCEPTION,
            (Error::NotUpgraded { .. }, _) | (_, Some(SequenceFault::UnknownSession)) => RETRY,
            (_, Some(SequenceFault::Stored)) => ErrorCode::DUPLICATE_SEQUENCE_NUMBER,
            // The gap is a batch that will come again. Otherwise librdkafka would send it in a new epoch, and may store it twice.
            (_, Some(SequenceFault::OutOfOrder))
                if attempt.session.is_some_and(|it| !it.is_oldest)
                    && call.connection.produce.is_failing(attempt) =>
            {
                RETRY
            }
            _ => return call.failed(error).into(),
        };
        call.refuse(code, error.to_string()).into()
    }

    pub(super) fn of_conversion(call: &Call, attempt: &Attempt, error: ConvertError) -> Self {
        match error {
            ConvertError::Invalid {
                record_index,
                message,
            } => Self::invalid(call, record_index, message),
            ConvertError::Refused(error) => Self::of(call, attempt, error),
        }
    }

    /// For a batch that may have been stored.
    pub(super) fn of_queued(call: &Call, attempt: &Attempt, error: Error) -> Self {
        if !matches!(
            error.reason(),
            ErrorReason::NoLeader | ErrorReason::NotReady | ErrorReason::DeadlineExceeded
        ) {
            return Self::of(call, attempt, error);
        }
        // After a timeout, clients stay with this node. They must look for another one if it cannot reach the leader.
        let is_ready = *call.port.broker.readiness().borrow();
        let code = match is_ready && !call.connection.produce.is_failing(attempt) {
            true => ErrorCode::REQUEST_TIMED_OUT,
            false => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        };
        call.refuse(code, format!("{error}; the batch may have been stored"))
            .into()
    }

    fn invalid(call: &Call, record_index: Option<usize>, message: String) -> Self {
        Self {
            records: Vec::from_iter(record_index.map(|it| (it as i32, message.clone()))),
            failure: call.refuse(ErrorCode::INVALID_RECORD, message),
        }
    }

    pub(super) fn code(&self) -> ErrorCode {
        self.failure.code
    }

    /// Writes the code, and the messages that fit into `bytes_left`.
    pub(super) fn write(self, response: &mut ProduceResponsePartition, bytes_left: &mut usize) {
        let mut fitting = |message: String| {
            *bytes_left = bytes_left.checked_sub(message.len())?;
            Some(message)
        };
        response.error_code = self.failure.code;
        response.error_message = fitting(self.failure.message);
        response
            .record_errors
            .extend(
                self.records
                    .into_iter()
                    .map_while(|(batch_index, message)| {
                        let error_message = Some(fitting(message)?);
                        Some(ProduceResponseRecordError {
                            batch_index,
                            error_message,
                        })
                    }),
            );
    }
}

fn describe(violation: &RecordViolation) -> (i32, String) {
    let RecordViolation {
        field, rule, cause, ..
    } = violation;
    let field = if field.is_empty() { "value" } else { field };
    (violation.record_index, format!("{field}: {cause} [{rule}]"))
}

//! The errors of transactions.

use std::time::Duration;

use kelda_admission::reply::Reply;
use kelda_proto::{TRANSACTIONS_TOPIC, v1::ErrorReason};
use kelda_types::PartitionNumber;

use super::Error;

/// By then a new leader has usually taken over, and a lock is free.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Why a transaction has not committed, or may not have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum TransactionError {
    #[error("another transaction holds a lock on it, so nothing was changed: try again")]
    Conflict,
    #[error("the transaction was not ready to commit in time, so nothing was changed: try again")]
    TimedOut,
    #[error(
        "another call has changed the same state meanwhile, so this one changed nothing: try again"
    )]
    RowChanged,
    #[error("the transaction may have committed or not: {}", advice(*.is_repeatable))]
    OutcomeUnknown { is_repeatable: bool },
    #[error("the transaction has more than the limit of {limit} {what}: split it")]
    TooLarge { what: &'static str, limit: usize },
    #[error(
        "the idempotency keys of this caller's transactions have used up their space: try again when some have expired, or send more with each key"
    )]
    TooManyKeys,
    #[error("there is no open Kafka transaction {id}: see kelda transaction list")]
    Unknown { id: String },
    #[error(
        "partition {partition} of topic {TRANSACTIONS_TOPIC} is damaged, so its transactions and schedules cannot go on: `kelda storage salvage` on the stopped node keeps the schedules that can be read (see docs/run/recovery.md); `kelda cluster recover-partitions --topic {TRANSACTIONS_TOPIC}` gives up what is damaged"
    )]
    HomeDamaged { partition: PartitionNumber },
}

fn advice(is_repeatable: bool) -> &'static str {
    match is_repeatable {
        true => "repeat the call unchanged to learn the outcome",
        false => "check before you repeat it, and send an idempotency key next time",
    }
}

impl TransactionError {
    pub(super) fn reason(&self) -> ErrorReason {
        match self {
            Self::Conflict => ErrorReason::TransactionConflict,
            Self::TimedOut | Self::RowChanged => ErrorReason::TransactionAborted,
            Self::OutcomeUnknown { .. } => ErrorReason::OutcomeUnknown,
            Self::TooLarge { .. } => ErrorReason::TransactionTooLarge,
            Self::TooManyKeys => ErrorReason::TooManyIdempotencyKeys,
            Self::Unknown { .. } => ErrorReason::UnknownTransaction,
            Self::HomeDamaged { .. } => ErrorReason::CorruptData,
        }
    }

    pub(super) fn reply(&self) -> Reply {
        let reply = Reply::new(self.reason(), self.to_string());
        match self {
            Self::OutcomeUnknown {
                is_repeatable: false,
            } => reply.in_part(self.to_string()),
            Self::Conflict | Self::TimedOut | Self::RowChanged | Self::OutcomeUnknown { .. } => {
                reply.with_retry_after(RETRY_AFTER)
            }
            Self::TooLarge { limit, .. } => reply.with("limit", limit),
            Self::TooManyKeys => reply.with_quota("idempotency keys"),
            Self::Unknown { .. } => reply,
            Self::HomeDamaged { partition } => reply
                .with("topic", &TRANSACTIONS_TOPIC)
                .with("partition", partition),
        }
    }
}

impl Error {
    /// Names the item of a transaction that has caused the error, such as `appends[2]`, unless it names one already.
    #[must_use]
    pub fn in_item(self, item: impl Into<String>) -> Self {
        if self.item().is_some() {
            return self;
        }
        Self::InItem {
            item: item.into(),
            cause: Box::new(self),
        }
    }

    /// The item that [`Error::in_item`] has named, on this node or another.
    pub(crate) fn item(&self) -> Option<String> {
        self.reply().get("item")
    }
}

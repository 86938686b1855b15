//! Decides by a status what becomes of the record, and of the worker.

use http::StatusCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    /// The queue retries the record.
    Failed,
    /// The same, and all requests wait.
    Busy,
    /// The receiver says that this record is bad.
    Refused,
    /// The operator wants a dead letter for this status.
    Rejected,
    /// The receiver wants no more requests.
    Gone,
}

impl Outcome {
    pub(super) fn of(status: StatusCode, rejected: &[u16], is_record_to_blame: bool) -> Self {
        match status.as_u16() {
            200..=299 => Self::Accepted,
            status if rejected.contains(&status) => Self::Rejected,
            410 => Self::Gone,
            429 | 503 => Self::Busy,
            // Many receivers also answer a wrong signature like this, and then no record is to blame.
            400 | 413 | 415 | 422 | 431 if is_record_to_blame => Self::Refused,
            _ => Self::Failed,
        }
    }
}

//! Why a record does not fit the schema of its topic.

use std::fmt;

use kelda_proto::v1::{ErrorReason, RecordViolation};

use super::Error;

/// The first fault of a record that the schema of its topic refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// Path of the field, such as `items[2].sku`. Empty: the value as a whole.
    pub field: String,
    /// Id of the rule, such as `string.min_len`.
    pub rule: String,
    /// The cause in words.
    pub cause: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.field.is_empty() {
            write!(formatter, "{}: ", self.field)?;
        }
        write!(formatter, "{} ({})", self.cause, self.rule)
    }
}

impl Error {
    /// With the reason `InvalidRecord`: the fault of the record, which is not written.
    pub fn violation(&self) -> Option<Violation> {
        match self {
            Error::Rpc {
                reason: Some(ErrorReason::InvalidRecord),
                metadata,
                ..
            } => {
                let text = |key: &str| metadata.get(key).cloned().unwrap_or_default();
                Some(Violation {
                    field: text("field"),
                    rule: text("rule"),
                    cause: text("cause"),
                })
            }
            Error::Lost { cause, .. } => cause.violation(),
            _ => None,
        }
    }

    /// The error of one record. Its index in a batch means nothing to the caller.
    pub(crate) fn invalid_record(told: RecordViolation) -> Error {
        let RecordViolation {
            field, rule, cause, ..
        } = told;
        let (reason, fault) = (ErrorReason::InvalidRecord, Violation { field, rule, cause });
        let message = format!("the record does not fit the schema: {fault}");
        let metadata = [
            ("field", fault.field),
            ("rule", fault.rule),
            ("cause", fault.cause),
        ];
        Error::Rpc {
            code: reason.meaning().code,
            reason: Some(reason),
            reason_name: Some(reason.name().to_owned()),
            message,
            metadata: metadata.map(|(key, text)| (key.to_owned(), text)).into(),
            retry_after: None,
        }
    }
}

//! The errors of compacted and indexed topics.

use kelda_proto::v1::ErrorReason;

use super::Error;

/// The features of [`Error::Unsupported`] after an update and after a create.
pub(crate) const TABLE_SETTINGS: &str = "settings for compaction and the key index";
pub(crate) const NEW_TABLE_SETTINGS: &str = "new topic's settings for compaction and the key index";

impl Error {
    /// With the reason `RevisionMismatch`: the present revision of the key, or nothing if it is absent.
    pub fn revision(&self) -> Option<u64> {
        match self {
            Error::Rpc {
                reason: Some(ErrorReason::RevisionMismatch),
                metadata,
                ..
            } => metadata.get("revision")?.parse().ok(),
            _ => None,
        }
    }

    /// The error of one record, for which the broker would refuse its whole batch.
    pub(crate) fn key_required() -> Error {
        let reason = ErrorReason::KeyRequired;
        Error::Rpc {
            code: reason.meaning().code,
            reason: Some(reason),
            reason_name: Some(reason.name().to_owned()),
            message: "the topic is compacted or has a key index: give each record a key".to_owned(),
            metadata: Default::default(),
            retry_after: None,
        }
    }
}

//! Chooses the attributes that become headers of a record whose value is the whole event. That value has the others too.

use kelda_proto::{
    batch::framed_len,
    limits::{HEADER_KEY_BYTES_MAX, RECORD_BYTES_MAX, RECORD_HEADERS_MAX},
    v1::{ErrorReason, Header, LogRecord},
};
use prost::Message as _;
use tonic::Status;

use super::{REQUIRED, has_header};
use crate::status;

/// The limits within which a record gets attributes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fit {
    record_bytes_max: usize,
    attributes_max: usize,
}

impl Fit {
    /// The limits of every topic.
    pub(crate) const WIDEST: Self = Self {
        record_bytes_max: RECORD_BYTES_MAX,
        attributes_max: RECORD_HEADERS_MAX,
    };

    /// Lowers the limits after a refusal for size, since a topic may have its own. False if another attempt cannot help.
    pub(crate) fn narrow(&mut self, refusal: &Status) -> bool {
        match (
            status::reason(refusal),
            status::number::<usize>(refusal, "limit_bytes"),
        ) {
            (ErrorReason::RecordTooLarge, Some(limit)) if limit < self.record_bytes_max => {
                self.record_bytes_max = limit;
            }
            (ErrorReason::RecordTooLarge | ErrorReason::BatchTooLarge, _) => {
                self.attributes_max = match self.attributes_max {
                    0 => return false,
                    RECORD_HEADERS_MAX => REQUIRED.len(),
                    _ => 0,
                };
            }
            _ => return false,
        }
        true
    }

    /// Adds the attributes that fit, the required ones first. The record will grow by `later_bytes`.
    pub(crate) fn add(
        self,
        record: &mut LogRecord,
        mut attributes: Vec<Header>,
        later_bytes: usize,
    ) {
        attributes.retain(|it| it.key.len() <= HEADER_KEY_BYTES_MAX);
        attributes.retain(|it| !has_header(record, &it.key));
        attributes.sort_by_key(|it| {
            let rank = REQUIRED.iter().position(|key| *key == it.key);
            rank.unwrap_or(REQUIRED.len())
        });
        let mut record_bytes = record.encoded_len() + later_bytes;
        attributes.retain(|it| {
            let grown = record_bytes + framed_len(it.encoded_len());
            let fits = grown <= self.record_bytes_max;
            if fits {
                record_bytes = grown;
            }
            fits
        });
        let free = RECORD_HEADERS_MAX.saturating_sub(record.headers.len());
        attributes.truncate(free.min(self.attributes_max));
        attributes.sort_by(|a, b| a.key.cmp(&b.key));
        record.headers.splice(..0, attributes);
    }
}

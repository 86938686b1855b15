//! Why a batch cannot be read or written.

use super::Compression;
use crate::{Cause, ErrorCode};

/// A batch that the format or a limit does not allow. An `index` counts the records of the batch from 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the batch is cut off")]
    Truncated,
    #[error("message format {magic} is too old: set the client to Kafka 0.11 or later")]
    OldFormat { magic: u8 },
    #[error("message format {magic} is unknown: use format 2")]
    UnknownFormat { magic: u8 },
    #[error("the batch has the impossible length {0}")]
    Length(i32),
    #[error("the batch is damaged: its checksum is {computed:08x} instead of {stored:08x}")]
    Checksum { stored: u32, computed: u32 },
    #[error("compression type {0} is unknown: use gzip, snappy, lz4 or zstd")]
    UnknownCompression(u16),
    #[error("the records are not valid {} data", .0.name())]
    Decompression(Compression),
    #[error("the records have more than {limit} bytes uncompressed: send smaller batches")]
    TooLarge { limit: usize },
    #[error("{count} records exceed the limit of {limit}: send smaller batches")]
    TooManyRecords { count: usize, limit: usize },
    #[error("record {index} has {count} headers: send at most {limit}")]
    TooManyHeaders {
        index: usize,
        count: usize,
        limit: usize,
    },
    #[error("the batch does not have the {announced} records that it announces")]
    RecordCount { announced: i64 },
    #[error("the {field} of record {index} {cause}")]
    Record {
        index: usize,
        field: &'static str,
        cause: Cause,
    },
    #[error("record {index} has bytes after its last field")]
    TrailingBytes { index: usize },
    #[error("a producer must not send {0}")]
    NotProducible(&'static str),
    #[error("offset {0} is out of order, or too far from the base offset: begin another batch")]
    Offset(i64),
}

impl Error {
    /// The code for the producer of the batch. Clients retry CORRUPT_MESSAGE, so only damage in transit gets it.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownFormat { .. } | Self::Length(_) | Self::Checksum { .. } => {
                ErrorCode::CORRUPT_MESSAGE
            }
            Self::UnknownCompression(_) => ErrorCode::UNSUPPORTED_COMPRESSION_TYPE,
            Self::TooLarge { .. } | Self::TooManyRecords { .. } => ErrorCode::MESSAGE_TOO_LARGE,
            _ => ErrorCode::INVALID_RECORD,
        }
    }

    /// The index of the record at fault, if it is a single one.
    pub fn record_index(&self) -> Option<usize> {
        match self {
            Self::TooManyHeaders { index, .. }
            | Self::Record { index, .. }
            | Self::TrailingBytes { index } => Some(*index),
            _ => None,
        }
    }
}

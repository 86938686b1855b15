//! Reads a batch of Kafka, and writes its records in Kelda's format in one pass.

use std::sync::Mutex;

use bytes::Bytes;
use kelda_broker::{ConvertError, ForeignBatch, RecordSession};
use kelda_kafka::{
    ErrorCode,
    batch::{self, Batch, BatchHeader, Compression, HEADER_BYTES, Limits, NO_TIMESTAMP},
};
use kelda_proto::{
    batch::{Error as PackError, RecordView, Rules, Writer},
    limits::BATCH_RECORDS_MAX,
    v1,
};
use kelda_types::{Amount, lock::Locked as _};

use crate::{Call, Failure};

const FIRST_VERSION_WITH_ZSTD: i16 = 7;
/// A record or a header usually grows by at most so many bytes, a record mostly for its whole timestamp.
const GROWTH_BYTES: usize = 8;
const SCRATCHES_MAX: usize = 2;
const SCRATCH_BYTES_MAX: usize = 4 << 20;

/// Idle buffers for decompression. A new one must be zeroed, and its size is a guess that may cost a second attempt.
static SCRATCHES: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// A batch whose checksum and header are valid.
#[derive(Clone)]
pub(super) struct SentBatch {
    header: BatchHeader,
    payload: Bytes,
}

impl SentBatch {
    pub(super) fn read(call: &Call, bytes: &Bytes) -> Result<Self, Failure> {
        let refuse = |error: batch::Error| call.refuse(error.code(), error.to_string());
        let Batch { header, payload } = Batch::read_produced(bytes).map_err(refuse)?;
        let (count, limit) = (header.record_count, BATCH_RECORDS_MAX);
        Err(
            if header.compression == Compression::Zstd
                && call.header.version < FIRST_VERSION_WITH_ZSTD
            {
                let message =
                    "zstd needs version 7 of Produce: set the client to Kafka 2.1 or later";
                call.refuse(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, message)
            } else if header.is_log_append_time {
                let message = "the batch has the timestamp type LogAppendTime: send CreateTime";
                call.refuse(ErrorCode::INVALID_TIMESTAMP, message)
            } else if header.base_offset != 0 {
                refuse(batch::Error::NotProducible("a base offset other than 0"))
            } else if header.producer.id >= 0 && header.producer.epoch < 0 {
                refuse(batch::Error::NotProducible(
                    "a producer id with a negative epoch",
                ))
            } else if count > limit {
                refuse(batch::Error::TooManyRecords { count, limit })
            } else {
                let payload = bytes.slice_ref(payload);
                return Ok(Self { header, payload });
            },
        )
    }

    /// Its cost in quotas.
    pub(super) fn amount(&self) -> Amount {
        Amount {
            records: self.record_count().into(),
            bytes: self.sent_bytes() as u64,
        }
    }

    /// The id and the epoch of its producer, if it belongs to a transaction.
    pub(super) fn transactional_producer(&self) -> Option<(i64, i16)> {
        let producer = self.header.producer;
        self.header
            .is_transactional
            .then_some((producer.id, producer.epoch))
    }

    /// `None` unless its producer is idempotent.
    pub(super) fn session(&self) -> Option<RecordSession> {
        let producer = self.header.producer;
        Some(RecordSession {
            producer_id: u64::try_from(producer.id).ok()?,
            epoch: producer.epoch.cast_unsigned(),
            sequence: producer.base_sequence.cast_unsigned(),
            is_oldest: false,
        })
    }

    fn write_with(&self, rules: &Rules, scratch: &mut Vec<u8>) -> Result<Writer, ConvertError> {
        let (header, payload) = (self.header, &self.payload[..]);
        let limits = Limits {
            records: rules.batch_records_max,
            bytes: rules.decompressed_bytes_max,
            headers: rules.record_headers_max,
        };
        let records = Batch { header, payload }.records(limits, scratch);
        let records = records.map_err(|error| unreadable(&error))?;
        // The records of a batch are mostly alike. Their count is not verified yet, so the bytes bound the guess.
        let first = records.clone().next().and_then(Result::ok);
        let items = header.record_count * (1 + first.map_or(0, |it| it.headers.len()));
        let bytes = records.remaining_bytes();
        let mut writer = Writer::new(bytes + bytes.min(items * GROWTH_BYTES), rules);
        for record in records {
            let record = record.map_err(|error| unreadable(&error))?;
            writer.push(RecordView {
                key: record.key,
                value: record.value,
                timestamp_ms: Some(record.timestamp).filter(|it| *it != NO_TIMESTAMP),
                headers: record.headers.map(|it| (it.key, it.value)),
            })?;
        }
        Ok(writer)
    }
}

impl ForeignBatch for SentBatch {
    fn sent_bytes(&self) -> usize {
        HEADER_BYTES + self.payload.len()
    }

    fn record_count(&self) -> u32 {
        self.header.record_count as u32
    }

    fn compression(&self) -> v1::Compression {
        match self.header.compression {
            Compression::None => v1::Compression::None,
            Compression::Snappy | Compression::Lz4 => v1::Compression::Lz4,
            Compression::Gzip | Compression::Zstd => v1::Compression::Zstd,
        }
    }

    fn write(&self, rules: &Rules) -> Result<Writer, ConvertError> {
        if self.header.compression == Compression::None {
            return self.write_with(rules, &mut Vec::new());
        }
        let mut scratch = SCRATCHES.locked().pop().unwrap_or_default();
        let written = self.write_with(rules, &mut scratch);
        let mut idle = SCRATCHES.locked();
        if idle.len() < SCRATCHES_MAX && scratch.capacity() <= SCRATCH_BYTES_MAX {
            idle.push(scratch);
        }
        written
    }
}

fn unreadable(error: &batch::Error) -> ConvertError {
    match *error {
        batch::Error::TooLarge { limit } => PackError::DecompressedTooLarge { limit }.into(),
        _ => ConvertError::Invalid {
            record_index: error.record_index(),
            message: error.to_string(),
        },
    }
}

//! `ProduceService`.

use bytes::Bytes;
use kelda_proto::{
    limits::{BATCH_BYTES_MAX, RECORD_BYTES_MAX},
    v1::{self as new, produce_ack, produce_stream_response::Message as NewResponse},
};
use prost::{Message as _, encoding};
use tonic::Status;

use crate::{
    call::{Call, Translation},
    errors,
    old::{
        self,
        produce_stream_request::Hello,
        produce_stream_response::{Ack, Message as OldResponse, Welcome, ack},
    },
    wire::{Malformed, Value, decode, fields, put_bytes, refuse_later_field, undecodable},
};

/// Fields of `ProduceStreamRequest`.
const HELLO: u32 = 1;
pub(crate) const APPEND: u32 = 2;
/// Fields of today's hello. All five libraries set the second, so none of them gets a stream on this port.
const HELLO_TOPIC_ID: u32 = 6;
const HELLO_WITH_UPDATES: u32 = 7;
/// Fields of `ProduceRequest` and of an append. The first was a list of records, and is one `RecordSet` today.
pub(crate) const RECORDS: u32 = 3;
pub(crate) const BATCH: u32 = 4;
/// Field of `RecordSet`.
pub(crate) const RECORD: u32 = 1;

/// The old contract's number for what is not known.
pub(crate) const UNKNOWN: i64 = -1;

pub(crate) fn request(_: &mut Call, message: &Bytes) -> Translation {
    const TOPIC_ID: u32 = 8;

    refuse_later_field(message, TOPIC_ID)?;
    with_payload(message, &[1, 2, 5, 6, 7]).map(Some)
}

pub(crate) fn stream_request(call: &mut Call, message: &Bytes) -> Translation {
    let mut translated = Vec::new();
    for field in fields(message) {
        let field = field?;
        match (field.tag, field.value) {
            (HELLO, Value::Bytes(hello)) => {
                refuse_later_field(hello, HELLO_TOPIC_ID)?;
                refuse_later_field(hello, HELLO_WITH_UPDATES)?;
                let mut hello: Hello = decode(&message.slice_ref(hello))?;
                call.has_session = !hello.session_id.is_empty();
                // Without a session the old broker ignored epoch and sequence. Today's refuses them.
                if !call.has_session {
                    hello.session_epoch = 0;
                }
                encoding::message::encode(HELLO, &hello, &mut translated);
            }
            (APPEND, Value::Bytes(append)) => {
                let kept: &[u32] = if call.has_session {
                    &[1, 2, 5, 6]
                } else {
                    &[1, 2, 6]
                };
                let append = with_payload(&message.slice_ref(append), kept)?;
                put_bytes(APPEND, &append, &mut translated);
            }
            (HELLO | APPEND, _) => return Err(Malformed.into()),
            _ => {}
        }
    }
    Ok(Some(translated))
}

/// A request or an append with its payload in today's form, and with those of its other fields that are `kept`.
fn with_payload(message: &Bytes, kept: &[u32]) -> Result<Vec<u8>, Status> {
    let (mut translated, mut set, mut record) = (Vec::new(), Vec::new(), Vec::new());
    let mut batch: Option<old::RecordBatch> = None;
    for field in fields(message) {
        let field = field?;
        match (field.tag, field.value) {
            (RECORDS, Value::Bytes(given)) => {
                record.clear();
                put_record(given, &mut record)?;
                put_bytes(RECORD, &record, &mut set);
            }
            (BATCH, Value::Bytes(given)) => {
                let merged = batch
                    .get_or_insert_default()
                    .merge(message.slice_ref(given));
                merged.map_err(|_| Malformed)?;
            }
            (RECORDS | BATCH, _) => return Err(Malformed.into()),
            (tag, _) if kept.contains(&tag) => translated.extend_from_slice(field.encoded),
            _ => {}
        }
    }
    match batch {
        None if !set.is_empty() => put_bytes(RECORDS, &set, &mut translated),
        Some(mut batch) if set.is_empty() => {
            batch.compression = new_compression(batch.compression);
            encoding::message::encode(BATCH, &batch, &mut translated);
        }
        // Of both, today's broker would keep only the later one. It refuses a request with neither.
        _ => {}
    }
    Ok(translated)
}

/// Appends the fields of an old record.
fn put_record(record: &[u8], translated: &mut Vec<u8>) -> Result<(), Status> {
    const KEY: u32 = 1;
    const TIMESTAMP: u32 = 4;

    let mut has_key = false;
    for field in fields(record) {
        let field = field?;
        match (field.tag, field.value) {
            // No encoder writes a key twice: these are the records of today's `RecordSet`.
            (KEY, _) if has_key => {
                let detail =
                    "the records have today's form, but this is the --legacy-port: use --port";
                return Err(undecodable(detail));
            }
            // 0 meant that no time is given. Higher fields had no meaning, and must not get today's.
            (TIMESTAMP, Value::Number(0)) | (5.., _) => {}
            _ => translated.extend_from_slice(field.encoded),
        }
        has_key |= field.tag == KEY;
    }
    Ok(())
}

fn new_compression(number: i32) -> i32 {
    match old::Compression::try_from(number) {
        Ok(old::Compression::Unspecified) => new::Compression::None.into(),
        Ok(old::Compression::Lz4) => new::Compression::Lz4.into(),
        Ok(old::Compression::Zstd) => new::Compression::Zstd.into(),
        Ok(old::Compression::Gzip) => new::Compression::Gzip.into(),
        // The broker must refuse it, although today's contract may have this number.
        Err(_) => -number.saturating_abs(),
    }
}

pub(crate) fn response(_: &mut Call, message: &Bytes) -> Translation {
    Ok(Some(produced(decode(message)?).encode_to_vec()))
}

pub(crate) fn stream_response(call: &mut Call, message: &Bytes) -> Translation {
    let message = match decode::<new::ProduceStreamResponse>(message)?.message {
        Some(NewResponse::Welcome(given)) => OldResponse::Welcome(welcome(&given)?),
        Some(NewResponse::Ack(given)) => OldResponse::Ack(Ack {
            correlation_id: given.correlation_id,
            result: given.result.map(|result| match result {
                produce_ack::Result::Ok(response) => ack::Result::Ok(produced(response)),
                produce_ack::Result::Error(error) => {
                    ack::Result::Error(errors::in_stream(call, &error))
                }
            }),
        }),
        // The old Rust client fails at anything else, such as the note about a quota.
        _ => return Ok(None),
    };
    let message = Some(message);
    Ok(Some(old::ProduceStreamResponse { message }.encode_to_vec()))
}

fn welcome(given: &new::ProduceWelcome) -> Result<Welcome, Status> {
    let mut welcome: Welcome = decode(&given.encode_to_vec().into())?;
    // They were the broker's limits, and are the topic's today.
    if let Some(limits) = &mut welcome.limits {
        limits.record_bytes_max = RECORD_BYTES_MAX as i32;
        limits.batch_bytes_max = BATCH_BYTES_MAX as i32;
    }
    Ok(welcome)
}

fn produced(response: new::ProduceResponse) -> old::ProduceResponse {
    let ack = |ack: new::PartitionAck| old::PartitionAck {
        partition: ack.partition,
        base_offset: ack.base_offset.unwrap_or(UNKNOWN),
        record_count: ack.record_count,
        duplicate: ack.duplicate,
        append_time_ms: ack.append_time_ms.unwrap_or(0),
        record_indexes: ack.record_indexes,
    };
    old::ProduceResponse {
        partitions: response.partitions.into_iter().map(ack).collect(),
        acks: response.acks,
    }
}

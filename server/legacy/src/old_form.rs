//! Recognises requests in the old form on the ordinary port, where they would be misread. Each check takes an encoded request,
//! and fails with words for its client. The decoder refuses whatever else is malformed.
//!
//! Field 3 of a produce was a list of records, and is one `RecordSet` today. Read as a set, an old record has its key where the
//! first record belongs, and its value is skipped. So these tell the old form, and no encoder of today's writes them:
//! field 3 twice, field 3 beside a batch, or fields 2 to 4 in the set. One old record with nothing but a key has none of them;
//! only the key can tell it.

use crate::{
    produce::{APPEND, BATCH, RECORD, RECORDS},
    wire::{Value, fields},
};

macro_rules! way_out {
    ($finding:literal) => {
        concat!(
            $finding,
            "start the node with --legacy-port and connect the program to that port"
        )
    };
}

/// Ends the message of an error that an old request gets, but a wrong one of today's too.
pub const ADVICE: &str = way_out!("if the program was written for release 0.1, ");

const OLD_RECORDS: &str = way_out!("its records have the form of release 0.1: ");
const OLD_COMPRESSION: &str = way_out!("its compression has the number of release 0.1: ");
const OLD_OFFSET: &str = way_out!("its offset has the form of release 0.1: ");
const KEY_ALONE: &str = way_out!(
    "its record is malformed or has no known content; if the program was written for release 0.1, "
);

type Checked = Result<(), &'static str>;

/// The well-formed fields at the start of a message.
fn values(message: &[u8]) -> impl Iterator<Item = (u32, Value<'_>)> {
    fields(message).map_while(|field| field.ok().map(|field| (field.tag, field.value)))
}

/// Checks a `ProduceRequest`.
pub fn produce(request: &[u8]) -> Checked {
    let (mut has_set, mut has_batch) = (false, false);
    for field in values(request) {
        match field {
            (RECORDS, _) if has_set || has_batch => return Err(OLD_RECORDS),
            (BATCH, _) if has_set => return Err(OLD_RECORDS),
            (RECORDS, Value::Bytes(set)) => {
                has_set = true;
                record_set(set)?;
            }
            (BATCH, Value::Bytes(packed)) => {
                has_batch = true;
                batch(packed)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks a `ProduceStreamRequest`.
pub fn produce_stream(request: &[u8]) -> Checked {
    values(request).try_for_each(|field| match field {
        (APPEND, Value::Bytes(append)) => produce(append),
        _ => Ok(()),
    })
}

/// Checks a `FetchRequest`. An old one for offset 0 has the same bytes as today's for the earliest record.
pub fn fetch(request: &[u8]) -> Checked {
    const START: u32 = 3;

    values(request).try_for_each(|field| match field {
        (START, Value::Number(_)) => Err(OLD_OFFSET),
        _ => Ok(()),
    })
}

fn record_set(set: &[u8]) -> Checked {
    let (mut count, mut last) = (0, &[][..]);
    for field in values(set) {
        match field {
            (RECORD, Value::Bytes(record)) => (count, last) = (count + 1, record),
            // Value, headers and timestamp of an old record.
            (2..=4, _) => return Err(OLD_RECORDS),
            _ => {}
        }
    }
    if count == 1 && !is_log_record(last) {
        return Err(KEY_ALONE);
    }
    Ok(())
}

/// Whether a client of today's may mean these bytes as a record, rather than an old one as a key. Many keys, such as
/// `invoice-1`, read as unknown fields alone, of which the broker would store nothing; `0001` reads as `ttl_ms` twice, and `8001`
/// as `ttl_ms` beside an unknown field.
fn is_log_record(bytes: &[u8]) -> bool {
    let (mut has_content, mut times, mut is_odd) = (bytes.is_empty(), 0_u8, false);
    for field in fields(bytes) {
        match field.map(|field| (field.tag, field.value)) {
            // Key, value and headers.
            Ok((1..=3, Value::Bytes(_))) => has_content = true,
            Ok((tag @ 4..=6, Value::Number(_))) => {
                is_odd |= times & (1 << tag) != 0;
                times |= 1 << tag;
            }
            Ok((1..=6, _)) | Err(_) => return false,
            Ok(_) => is_odd = true,
        }
    }
    has_content || (times != 0 && !is_odd)
}

/// Each old number is today's for another compression, which never begins with the same magic number. The broker would refuse
/// the batch too, but inside a stream with an error that old clients cannot read.
fn batch(batch: &[u8]) -> Checked {
    let (mut compression, mut records) = (0, &[][..]);
    for field in values(batch) {
        match field {
            (1, Value::Number(number)) => compression = number,
            (4, Value::Bytes(bytes)) => records = bytes,
            _ => {}
        }
    }
    match (compression, records) {
        // LZ4, Zstandard and gzip.
        (1, [0x04, 0x22, 0x4d, 0x18, ..])
        | (2, [0x28, 0xb5, 0x2f, 0xfd, ..])
        | (3, [0x1f, 0x8b, ..]) => Err(OLD_COMPRESSION),
        _ => Ok(()),
    }
}

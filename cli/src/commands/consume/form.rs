//! How a record is written.

use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kelda_proto::v1::LogRecord;
use kelda_rest::record::Decoded;

use super::view::{self, Delivery};
use crate::{
    failure::Failure,
    output::{Output, write_stderr},
    parse::format::{Format, Located},
    printable::{make_printable, printable_json},
};

/// Most values that are named because they are no messages.
const NOTES_MAX: u64 = 10;

pub(crate) enum Form {
    Text {
        format: Format,
        undecoded: AtomicU64,
    },
    Json {
        for_terminal: bool,
    },
}

impl Form {
    /// The form that `-o` and `--format` ask for.
    pub(crate) fn new(
        output: Output,
        format: Option<Format>,
        default: Format,
        for_terminal: bool,
    ) -> Result<Self, Failure> {
        match (output, format) {
            (Output::Json, Some(_)) => Err(Failure::usage(
                "--format and -o json cannot be combined: leave out one of the two",
            )),
            (Output::Json, None) => Ok(Self::Json { for_terminal }),
            (Output::Text, format) => Ok(Self::Text {
                format: format.unwrap_or(default).for_terminal(for_terminal),
                undecoded: 0.into(),
            }),
        }
    }

    /// A decoded value is written as ProtoJSON.
    pub(crate) fn write(
        &self,
        located: &Located<'_>,
        decoded: Option<&Decoded>,
        delivery: Option<Delivery>,
        out: &mut Vec<u8>,
    ) {
        match (self, decoded) {
            (Self::Text { format, .. }, None) => format.write(located, out),
            (Self::Text { format, .. }, Some(Ok(json))) => {
                let record = &LogRecord {
                    value: Some(Bytes::copy_from_slice(json.get().as_bytes())),
                    ..located.record.clone()
                };
                format.write(&Located { record, ..*located }, out);
            }
            (Self::Text { format, undecoded }, Some(Err(cause))) => {
                note(located, cause, undecoded.fetch_add(1, Ordering::Relaxed));
                format.write(located, out);
            }
            (Self::Json { for_terminal }, decoded) => {
                let start = out.len();
                view::write(located, decoded, delivery, out);
                if *for_terminal {
                    make_printable(out, start, printable_json);
                }
            }
        }
    }
}

fn note(located: &Located<'_>, cause: &str, notes_before: u64) {
    match notes_before {
        ..NOTES_MAX => write_stderr(&format!(
            "note: the value at {}/{}:{} does not fit the schema, and is shown as it is stored: {cause}",
            located.topic, located.partition, located.offset
        )),
        NOTES_MAX => {
            write_stderr("note: more such values follow; -o json marks each with value_error");
        }
        _ => {}
    }
}

//! Walks the fields of an encoded message. Decoded, a long list of tiny messages would take sixty times its bytes.

use bytes::Bytes;
use prost::{
    Message,
    encoding::{self, DecodeContext, WireType},
};
use tonic::Status;

/// A field of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field<'a> {
    pub(crate) tag: u32,
    pub(crate) value: Value<'a>,
    /// The whole field with its key. Its value comes last.
    pub(crate) encoded: &'a [u8],
}

/// The value of a field, by its wire type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
    Other,
}

/// The bytes are not the message that they should be.
#[derive(Debug)]
pub(crate) struct Malformed;

impl From<Malformed> for Status {
    fn from(Malformed: Malformed) -> Self {
        undecodable("a field is malformed")
    }
}

/// The error of tonic's own decoder. The server turns it into MALFORMED_RECORDS.
pub(crate) fn undecodable(detail: impl Into<String>) -> Status {
    Status::internal(detail)
}

/// Refuses a message with a field that only today's contract has: its sender has the wrong port, and would be misread.
pub(crate) fn refuse_later_field(message: &[u8], tag: u32) -> Result<(), Status> {
    if fields(message).flatten().any(|field| field.tag == tag) {
        let detail = "the request has today's form, but this is the --legacy-port: use --port";
        return Err(undecodable(detail));
    }
    Ok(())
}

/// The fields in their order. Nothing comes after an error.
pub(crate) fn fields(mut message: &[u8]) -> impl Iterator<Item = Result<Field<'_>, Malformed>> {
    std::iter::from_fn(move || {
        if message.is_empty() {
            return None;
        }
        let field = first_field(message);
        message = field.map_or(&[], |field| &message[field.encoded.len()..]);
        Some(field.ok_or(Malformed))
    })
}

#[inline]
fn first_field(message: &[u8]) -> Option<Field<'_>> {
    let mut rest = message;
    let (tag, wire_type) = encoding::decode_key(&mut rest).ok()?;
    let value = match wire_type {
        WireType::Varint => Value::Number(encoding::decode_varint(&mut rest).ok()?),
        WireType::LengthDelimited => {
            let length = encoding::decode_varint(&mut rest).ok()?;
            Value::Bytes(rest.split_off(..usize::try_from(length).ok()?)?)
        }
        other => {
            encoding::skip_field(other, tag, &mut rest, DecodeContext::default()).ok()?;
            Value::Other
        }
    };
    Some(Field {
        tag,
        value,
        encoded: &message[..message.len() - rest.len()],
    })
}

/// Appends a field whose value is encoded already.
pub(crate) fn put_bytes(tag: u32, value: &[u8], message: &mut Vec<u8>) {
    encoding::encode_key(tag, WireType::LengthDelimited, message);
    encoding::encode_varint(value.len() as u64, message);
    message.extend_from_slice(value);
}

/// Decodes a response, or a request without lists. Fields that `M` lacks are dropped.
pub(crate) fn decode<M: Message + Default>(message: &Bytes) -> Result<M, Status> {
    M::decode(message.clone()).map_err(|error| undecodable(error.to_string()))
}

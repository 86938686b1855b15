//! Protobuf's wire format: reads the fields of a message in place, without allocating, and writes them.
//!
//! The reader knows no schema. It yields fields in the order of the bytes, so the caller decides what a repeated number means.

use prost_reflect::Kind;

/// The deepest nesting of messages and groups in a value. Protobuf's parsers for C++, Java and Rust stop here too.
pub const DEPTH_MAX: usize = 100;
/// The largest number of a field.
pub const NUMBER_MAX: u32 = (1 << 29) - 1;

const END_GROUP: u8 = 4;

/// The fields of an encoded message. Ends after the first error.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    rest: &'a [u8],
}

/// The elements of a packed field. Ends after the first error.
#[derive(Clone, Debug)]
pub struct Packed<'a> {
    rest: &'a [u8],
    element: WireType,
}

/// One occurrence of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// From 1 to [`NUMBER_MAX`].
    pub number: u32,
    pub value: Value<'a>,
}

/// The payload of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    Varint(u64),
    Fixed64(u64),
    /// A string, bytes, a message or packed elements.
    Bytes(&'a [u8]),
    /// The fields between the tags that start and end a group.
    Group(&'a [u8]),
    Fixed32(u32),
}

/// How a payload is encoded, with the number that tags use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireType {
    Varint = 0,
    Fixed64 = 1,
    Bytes = 2,
    Group = 3,
    Fixed32 = 5,
}

/// Why bytes are not a protobuf message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the bytes end in the middle of a field")]
    Truncated,
    #[error("a varint has more than 64 bits")]
    Varint,
    #[error("a field number is not between 1 and {NUMBER_MAX}")]
    Number,
    #[error("a field has an unknown wire type")]
    WireType,
    #[error("the end of a group does not match its start")]
    Group,
    #[error("messages are nested more than {DEPTH_MAX} deep")]
    Depth,
}

/// Reads the fields of `message`.
#[inline]
pub fn fields(message: &[u8]) -> Fields<'_> {
    Fields { rest: message }
}

/// Reads the payload of a packed field, whose elements are varints or have a fixed size.
#[inline]
pub fn packed(payload: &[u8], element: WireType) -> Packed<'_> {
    Packed {
        rest: payload,
        element,
    }
}

impl<'a> Fields<'a> {
    /// The bytes that have not been read.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Result<Field<'a>, Error>;

    // Otherwise each field is returned through memory, and the caller branches on its wire type a second time.
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let field = field(&mut self.rest);
        if field.is_err() {
            self.rest = &[];
        }
        Some(field)
    }
}

impl<'a> Iterator for Packed<'a> {
    type Item = Result<Value<'a>, Error>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return None;
        }
        let value = payload(&mut self.rest, self.element as u8);
        if value.is_err() {
            self.rest = &[];
        }
        Some(value)
    }
}

impl Value<'_> {
    #[inline]
    pub fn wire_type(&self) -> WireType {
        match self {
            Self::Varint(_) => WireType::Varint,
            Self::Fixed64(_) => WireType::Fixed64,
            Self::Bytes(_) => WireType::Bytes,
            Self::Group(_) => WireType::Group,
            Self::Fixed32(_) => WireType::Fixed32,
        }
    }
}

impl WireType {
    /// The wire type of one unpacked value of a field or an extension.
    pub fn of(kind: &Kind, is_group: bool) -> Self {
        match kind {
            Kind::Message(_) if is_group => Self::Group,
            Kind::Message(_) | Kind::String | Kind::Bytes => Self::Bytes,
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => Self::Fixed64,
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => Self::Fixed32,
            _ => Self::Varint,
        }
    }

    /// Whether a repeated field of this type may come packed.
    #[inline]
    pub fn is_packable(self) -> bool {
        !matches!(self, Self::Bytes | Self::Group)
    }
}

/// The value of a `sint32` field.
#[inline]
pub fn zigzag32(varint: u64) -> i32 {
    zigzag64(u64::from(varint as u32)) as i32
}

/// The value of a `sint64` field.
#[inline]
pub fn zigzag64(varint: u64) -> i64 {
    (varint >> 1) as i64 ^ -((varint & 1) as i64)
}

/// Appends a field with its tag.
pub fn put(out: &mut Vec<u8>, number: u32, value: Value<'_>) {
    let tag = u64::from(number) << 3;
    put_varint(out, tag | value.wire_type() as u64);
    match value {
        Value::Varint(value) => put_varint(out, value),
        Value::Fixed64(value) => out.extend_from_slice(&value.to_le_bytes()),
        Value::Fixed32(value) => out.extend_from_slice(&value.to_le_bytes()),
        Value::Bytes(bytes) => {
            put_varint(out, bytes.len() as u64);
            out.extend_from_slice(bytes);
        }
        Value::Group(body) => {
            out.extend_from_slice(body);
            put_varint(out, tag | u64::from(END_GROUP));
        }
    }
}

/// Appends a varint without a tag.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, value: u64) {
    prost::encoding::encode_varint(value, out);
}

#[inline(always)]
fn field<'a>(rest: &mut &'a [u8]) -> Result<Field<'a>, Error> {
    let (number, wire_type) = tag(rest)?;
    let value = if wire_type == WireType::Group as u8 {
        let (body, after) = group(rest, number, 1)?;
        *rest = after;
        Value::Group(body)
    } else {
        payload(rest, wire_type)?
    };
    Ok(Field { number, value })
}

#[inline(always)]
fn tag(rest: &mut &[u8]) -> Result<(u32, u8), Error> {
    let tag = varint(rest)?;
    if tag < 8 || tag > u64::from(u32::MAX) {
        return Err(Error::Number);
    }
    Ok(((tag >> 3) as u32, tag as u8 & 7))
}

#[inline(always)]
fn payload<'a>(rest: &mut &'a [u8], wire_type: u8) -> Result<Value<'a>, Error> {
    match wire_type {
        0 => Ok(Value::Varint(varint(rest)?)),
        1 => Ok(Value::Fixed64(u64::from_le_bytes(fixed(rest)?))),
        2 => {
            let length = usize::try_from(varint(rest)?).unwrap_or(usize::MAX);
            let (bytes, after) = rest.split_at_checked(length).ok_or(Error::Truncated)?;
            *rest = after;
            Ok(Value::Bytes(bytes))
        }
        5 => Ok(Value::Fixed32(u32::from_le_bytes(fixed(rest)?))),
        END_GROUP => Err(Error::Group),
        _ => Err(Error::WireType),
    }
}

#[inline(always)]
fn fixed<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], Error> {
    let (bytes, after) = rest.split_first_chunk().ok_or(Error::Truncated)?;
    *rest = after;
    Ok(*bytes)
}

#[inline(always)]
fn varint(rest: &mut &[u8]) -> Result<u64, Error> {
    let (value, after) = match *rest {
        [byte @ 0..0x80, after @ ..] => (u64::from(*byte), after),
        bytes => long_varint(bytes)?,
    };
    *rest = after;
    Ok(value)
}

#[inline]
fn long_varint(bytes: &[u8]) -> Result<(u64, &[u8]), Error> {
    let mut value = 0;
    for index in 0..10 {
        let byte = *bytes.get(index).ok_or(Error::Truncated)?;
        value |= u64::from(byte & 0x7f) << (7 * index);
        // The tenth byte has room for one bit.
        if byte < 0x80 && (index < 9 || byte < 2) {
            return Ok((value, &bytes[index + 1..]));
        }
    }
    Err(Error::Varint)
}

/// Splits what follows the start of a group into its body and the bytes after its end.
#[cold]
fn group(bytes: &[u8], number: u32, depth: usize) -> Result<(&[u8], &[u8]), Error> {
    if depth > DEPTH_MAX {
        return Err(Error::Depth);
    }
    let mut rest = bytes;
    loop {
        let length = bytes.len() - rest.len();
        let (inner, wire_type) = tag(&mut rest)?;
        if wire_type == END_GROUP && inner == number {
            return Ok((&bytes[..length], rest));
        } else if wire_type == WireType::Group as u8 {
            rest = group(rest, inner, depth + 1)?.1;
        } else {
            payload(&mut rest, wire_type)?;
        }
    }
}

//! The types of fields.

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;

use super::primitives::array;
use super::{Reader, Wire, Writer};
use crate::{Cause, ErrorCode};

/// The id of a topic. All zeros mean none.
pub type Uuid = [u8; 16];

/// Bytes with credentials, which `Debug` hides so that they reach no log.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Bytes);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

macro_rules! fixed_size {
    ($($type:ty: $from_bytes:expr, $to_bytes:expr;)*) => {$(
        impl Wire for $type {
            fn read(reader: &mut Reader<'_>) -> Result<Self, Cause> {
                array(&mut reader.rest).map($from_bytes)
            }

            fn write(&self, writer: &mut Writer) {
                writer.put(&$to_bytes(*self));
            }
        }
    )*};
}

fixed_size! {
    i8: i8::from_be_bytes, i8::to_be_bytes;
    i16: i16::from_be_bytes, i16::to_be_bytes;
    i32: i32::from_be_bytes, i32::to_be_bytes;
    i64: i64::from_be_bytes, i64::to_be_bytes;
    bool: |bytes: [u8; 1]| bytes != [0], |value| [u8::from(value)];
    Uuid: Uuid::from, Uuid::from;
    ErrorCode: |bytes| Self(i16::from_be_bytes(bytes)), |code: Self| code.0.to_be_bytes();
}

impl Wire for Secret {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Cause> {
        Bytes::read(reader).map(Self)
    }

    fn write(&self, writer: &mut Writer) {
        self.0.write(writer);
    }
}

/// A type that begins with a length, which can also say null.
trait Nullable: Sized {
    fn read_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Cause>;
    fn write_nullable(value: Option<&Self>, writer: &mut Writer);
}

impl<T: Nullable> Wire for T {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Cause> {
        T::read_nullable(reader)?.ok_or(Cause::Null)
    }

    fn write(&self, writer: &mut Writer) {
        T::write_nullable(Some(self), writer);
    }
}

impl<T: Nullable> Wire for Option<T> {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Cause> {
        T::read_nullable(reader)
    }

    fn write(&self, writer: &mut Writer) {
        T::write_nullable(self.as_ref(), writer);
    }
}

impl Nullable for String {
    fn read_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Cause> {
        let text = reader.string()?.map(str::from_utf8).transpose();
        Ok(text.map_err(|_| Cause::Utf8)?.map(str::to_owned))
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.string(value.map(Self::as_str));
    }
}

impl Nullable for Bytes {
    fn read_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Cause> {
        reader.bytes()
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.bytes(value);
    }
}

impl<T: Wire> Nullable for Vec<T> {
    fn read_nullable(reader: &mut Reader<'_>) -> Result<Option<Self>, Cause> {
        let Some(count) = reader.count()? else {
            return Ok(None);
        };
        // The count is only a claim, so the vector grows with the elements that are there.
        let mut elements = Self::with_capacity(count.min(4));
        for _ in 0..count {
            elements.push(T::read(reader)?);
        }
        Ok(Some(elements))
    }

    fn write_nullable(value: Option<&Self>, writer: &mut Writer) {
        writer.length(value.map(Self::len));
        if let Some(elements) = value {
            for element in elements {
                element.write(writer);
            }
        }
    }
}

/// Replaces `None` with an empty value in a version that has no null.
pub(crate) fn or_empty<T: Clone + Default>(
    value: &Option<T>,
    is_nullable: bool,
) -> Cow<'_, Option<T>> {
    match value {
        None if !is_nullable => Cow::Owned(Some(T::default())),
        _ => Cow::Borrowed(value),
    }
}

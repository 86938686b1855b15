//! The message `Header` of `record.proto`.
//!
//! Releases up to 0.3 stored any field 3 of a packed batch, since they did not know it. Protobuf treats a field with another
//! wire type as unknown, but prost's generated decoder fails on it. So this decoder is written by hand.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{self, DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::batch::wire::{KEY, NULL_VALUE, VALUE};

/// A header of a record. Headers keep their order, and a key may occur several times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Header {
    /// Name, at most 255 bytes.
    pub key: String,
    /// Value: any bytes.
    pub value: Bytes,
    /// Whether an empty value is null, which Kafka's clients tell from empty. It has no effect if `value` has bytes.
    pub null_value: bool,
}

impl Header {
    /// A header whose value is not null.
    pub fn new(key: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self::nullable(key.into(), Some(value.into()))
    }

    /// A header whose value may be null, as in Kafka.
    pub fn nullable(key: String, value: Option<Bytes>) -> Self {
        Self {
            key,
            null_value: value.is_none(),
            value: value.unwrap_or_default(),
        }
    }

    /// The value, unless it is null.
    pub fn nullable_value(&self) -> Option<&[u8]> {
        (!self.null_value || !self.value.is_empty()).then_some(&self.value)
    }
}

impl Message for Header {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        if !self.key.is_empty() {
            encoding::string::encode(KEY, &self.key, buf);
        }
        if !self.value.is_empty() {
            encoding::bytes::encode(VALUE, &self.value, buf);
        }
        if self.null_value {
            encoding::bool::encode(NULL_VALUE, &true, buf);
        }
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        ctx: DecodeContext,
    ) -> Result<(), DecodeError> {
        let (field, merged) = match (tag, wire_type) {
            (KEY, _) => (
                "key",
                encoding::string::merge(wire_type, &mut self.key, buf, ctx),
            ),
            (VALUE, _) => (
                "value",
                encoding::bytes::merge(wire_type, &mut self.value, buf, ctx),
            ),
            (NULL_VALUE, WireType::Varint) => (
                "null_value",
                encoding::bool::merge(wire_type, &mut self.null_value, buf, ctx),
            ),
            _ => return encoding::skip_field(wire_type, tag, buf, ctx),
        };
        merged.map_err(|mut error| {
            error.push("Header", field);
            error
        })
    }

    #[inline]
    fn encoded_len(&self) -> usize {
        let mut len = 0;
        if !self.key.is_empty() {
            len += encoding::string::encoded_len(KEY, &self.key);
        }
        if !self.value.is_empty() {
            len += encoding::bytes::encoded_len(VALUE, &self.value);
        }
        if self.null_value {
            len += encoding::bool::encoded_len(NULL_VALUE, &true);
        }
        len
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{self, Error, RecordView, Rules};
    use crate::v1::Compression;

    #[test]
    fn the_contract_has_no_other_fields() {
        let contract = include_str!("kelda/v1/record.proto").lines();
        let fields = contract
            .skip_while(|it| *it != "message Header {")
            .take_while(|it| *it != "}")
            .filter_map(|it| it.trim().strip_suffix(';'));
        assert_eq!(
            Vec::from_iter(fields),
            ["string key = 1", "bytes value = 2", "bool null_value = 3"]
        );
    }

    #[test]
    fn a_field_3_of_another_type_is_read_if_it_is_stored_and_refused_if_it_is_new() {
        let framed = |key: u8, bytes: &[u8]| [&[key, bytes.len() as u8][..], bytes].concat();
        let fields: [&[u8]; 4] = [b"\x19abcdefgh", b"\x1a\x01x", b"\x1b\x1c", b"\x1dabcd"];
        for field in fields {
            let header = [field, b"\x0a\x01k"].concat();
            let set = framed(0x0a, &framed(0x1a, &header));
            let packed = batch::pack_encoded(&set.into(), 1, Compression::Lz4).unwrap();
            let stored = batch::check_stored(&packed, &Rules::default(), |record| {
                assert!(RecordView::of(record).headers.eq([("k", Some(&b""[..]))]));
            });
            assert_eq!(stored.unwrap().record_count, 1);
            let expected = Header::nullable("k".to_owned(), Some(Bytes::new()));
            assert_eq!(batch::unpack(&packed, 100).unwrap()[0].headers, [expected]);
            let new = batch::check(&packed, &Rules::default());
            assert!(matches!(new, Err(Error::Malformed { .. })));
        }
    }
}

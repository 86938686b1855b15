//! Walks encoded messages without decoding or allocating.
//!
//! The walk accepts what a protobuf decoder accepts, with the same depth limit, and nothing else: whatever
//! [`super::scan`] passes, `prost` decodes to `record_count` records. Two properties in the tests compare the two.

use super::{Error, QueueTimes, Rules};

/// Field `RecordSet.records`.
pub(super) const RECORD_TAG: u32 = 1;
/// How deep unknown groups may be nested, counted as the decoder does: from the outermost message.
pub(super) const DEPTH_MAX: u32 = 100;
/// Longest varint.
pub(super) const VARINT_BYTES_MAX: usize = 10;

pub(super) const VARINT: u8 = 0;
const FIXED64: u8 = 1;
pub(crate) const BYTES: u8 = 2;
pub(crate) const GROUP_START: u8 = 3;
pub(crate) const GROUP_END: u8 = 4;
const FIXED32: u8 = 5;

/// Field `key` of both `LogRecord` and `Header`.
pub(crate) const KEY: u32 = 1;
/// Field `value` of both.
pub(crate) const VALUE: u32 = 2;
/// Field `Header.null_value`.
pub(crate) const NULL_VALUE: u32 = 3;
/// Field `LogRecord.headers`.
pub(super) const HEADER: u32 = 3;
/// Field `LogRecord.timestamp_ms`.
pub(super) const TIMESTAMP: u32 = 4;
/// Field `LogRecord.deliver_at_ms`.
const DELIVER_AT: u32 = 5;
/// Field `LogRecord.ttl_ms`.
const TTL: u32 = 6;

pub(super) const TRUNCATED: Error = malformed("a field is longer than its message");

pub(super) const fn malformed(detail: &'static str) -> Error {
    Error::Malformed { detail }
}

/// Counts the messages at the end of a path of field numbers, and those on the way to them.
pub(crate) fn nested_items(message: &[u8], path: &[u32]) -> Result<usize, Error> {
    let Some((wanted, rest)) = path.split_first() else {
        return Ok(0);
    };
    let mut items = 0;
    let mut fields = Fields(message);
    while !fields.is_empty() {
        match fields.key()? {
            (tag, BYTES) if tag == *wanted => {
                items += 1 + nested_items(fields.bytes(BYTES)?, rest)?;
            }
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX)?,
        }
    }
    Ok(items)
}

/// Counts the varints at the end of a path of field numbers, packed or not.
pub(crate) fn nested_numbers(message: &[u8], path: &[u32]) -> Result<usize, Error> {
    let Some((wanted, rest)) = path.split_first() else {
        return Ok(message.iter().filter(|byte| **byte < 0x80).count());
    };
    let mut numbers = 0;
    let mut fields = Fields(message);
    while !fields.is_empty() {
        match fields.key()? {
            (tag, BYTES) if tag == *wanted => {
                numbers += nested_numbers(fields.bytes(BYTES)?, rest)?;
            }
            (tag, wire_type) => {
                numbers += usize::from(tag == *wanted);
                fields.skip(tag, wire_type, DEPTH_MAX)?;
            }
        }
    }
    Ok(numbers)
}

/// The value of the first header with this key in an encoded `LogRecord`, without decoding the rest of it.
pub fn header_of<'a>(record: &'a [u8], key: &str) -> Option<&'a [u8]> {
    let is_meant = |header: &&[u8]| values(header, KEY).last() == Some(key.as_bytes());
    values(values(record, HEADER).find(is_meant)?, VALUE).last()
}

/// The value of an encoded `LogRecord`, without decoding the rest of it. As for a decoder, the last one counts.
pub fn value_of(record: &[u8]) -> Option<&[u8]> {
    values(record, VALUE).last()
}

/// As [`value_of`], for the timestamp.
pub fn timestamp_of(record: &[u8]) -> Option<i64> {
    let (mut fields, mut found) = (Fields(record), None);
    while !fields.is_empty() {
        match fields.key().ok()? {
            (TIMESTAMP, VARINT) => found = Some(fields.varint().ok()? as i64),
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX).ok()?,
        }
    }
    found
}

/// The fields of a record that decide when a queue delivers it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueFields<'a> {
    /// `LogRecord.key`.
    pub key: Option<&'a [u8]>,
    /// `LogRecord.deliver_at_ms`.
    pub deliver_at_ms: Option<i64>,
    /// `LogRecord.ttl_ms`.
    pub ttl_ms: Option<i64>,
}

/// Reads them from an encoded `LogRecord`, as far as it is well-formed, without decoding the rest of it.
pub fn queue_fields(record: &[u8]) -> QueueFields<'_> {
    let mut found = QueueFields::default();
    let mut fields = Fields(record);
    let mut read_field = || -> Result<(), Error> {
        match fields.key()? {
            (KEY, BYTES) => found.key = Some(fields.bytes(BYTES)?),
            (DELIVER_AT, VARINT) => found.deliver_at_ms = Some(fields.varint()? as i64),
            (TTL, VARINT) => found.ttl_ms = Some(fields.varint()? as i64),
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX)?,
        }
        Ok(())
    };
    while read_field().is_ok() {}
    found
}

/// The values of a field of bytes, as far as the message is well-formed.
pub(super) fn values(message: &[u8], wanted: u32) -> impl Iterator<Item = &[u8]> {
    let mut fields = Fields(message);
    std::iter::from_fn(move || {
        loop {
            match fields.key().ok()? {
                (tag, BYTES) if tag == wanted => return fields.bytes(BYTES).ok(),
                (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX).ok()?,
            }
        }
    })
}

/// Where a record comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Producer,
    /// An earlier release may have stored a field that it did not know, with another type than the field has now.
    Log,
}

/// Checks the fields of an encoded record, the `index`th, adds it to `queue_times`, and returns its timestamp.
pub(super) fn scan_record(
    record: &[u8],
    index: usize,
    rules: &Rules,
    origin: Origin,
    queue_times: &mut QueueTimes,
) -> Result<Option<i64>, Error> {
    let (mut timestamp_ms, mut deliver_at_ms, mut ttl_ms) = (None, None, None);
    let mut headers = 0;
    let mut fields = Fields(record);
    while !fields.is_empty() {
        match fields.key()? {
            (KEY | VALUE, wire_type) => {
                fields.bytes(wire_type)?;
            }
            (HEADER, wire_type) => {
                headers += 1;
                if headers > rules.record_headers_max {
                    return Err(Error::TooManyHeaders {
                        index,
                        limit: rules.record_headers_max,
                    });
                }
                scan_header(fields.bytes(wire_type)?, index, rules, origin)?;
            }
            // A repeated field's last value counts. The bits of an int64 are those of the varint.
            (TIMESTAMP, VARINT) => timestamp_ms = Some(fields.varint()? as i64),
            (TIMESTAMP, _) => return Err(malformed("a timestamp is not a varint")),
            (DELIVER_AT, VARINT) => deliver_at_ms = Some(fields.varint()? as i64),
            (TTL, VARINT) => ttl_ms = Some(fields.varint()? as i64),
            (DELIVER_AT | TTL, _) => {
                return Err(malformed("deliver_at_ms or ttl_ms is not a varint"));
            }
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX - 1)?,
        }
    }
    queue_times.include(deliver_at_ms, ttl_ms);
    Ok(timestamp_ms)
}

fn scan_header(header: &[u8], index: usize, rules: &Rules, origin: Origin) -> Result<(), Error> {
    let mut fields = Fields(header);
    while !fields.is_empty() {
        match fields.key()? {
            (KEY, wire_type) => {
                let key = fields.bytes(wire_type)?;
                if key.len() > rules.header_key_bytes_max {
                    return Err(Error::HeaderKeyTooLong {
                        index,
                        size: key.len(),
                        limit: rules.header_key_bytes_max,
                    });
                }
                std::str::from_utf8(key).map_err(|_| malformed("a header key is not UTF-8"))?;
            }
            (VALUE, wire_type) => {
                fields.bytes(wire_type)?;
            }
            (NULL_VALUE, wire_type) if wire_type != VARINT && origin == Origin::Producer => {
                return Err(malformed("null_value is not a varint"));
            }
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX - 2)?,
        }
    }
    Ok(())
}

/// Reads a message field by field, wherever its bytes come from.
pub(crate) trait Walk {
    fn varint(&mut self) -> Result<u64, Error>;

    /// Passes over `size` bytes.
    fn pass(&mut self, size: usize) -> Result<(), Error>;

    /// Tag and wire type of the next field.
    #[inline]
    fn key(&mut self) -> Result<(u32, u8), Error> {
        let key =
            u32::try_from(self.varint()?).map_err(|_| malformed("a field number is too large"))?;
        match key >> 3 {
            0 => Err(malformed("a field number is 0")),
            tag => Ok((tag, (key & 7) as u8)),
        }
    }

    /// Size of a field that must be length-delimited. Its content comes next.
    #[inline]
    fn size(&mut self, wire_type: u8) -> Result<usize, Error> {
        if wire_type != BYTES {
            return Err(malformed("a field has the wrong wire type"));
        }
        usize::try_from(self.varint()?).map_err(|_| TRUNCATED)
    }

    /// Skips an unknown field. The recursion ends at `depth` 0.
    fn skip(&mut self, tag: u32, wire_type: u8, depth: u32) -> Result<(), Error> {
        if depth == 0 {
            return Err(malformed("groups are nested too deeply"));
        }
        match wire_type {
            VARINT => self.varint().map(drop),
            FIXED64 => self.pass(8),
            BYTES => {
                let size = self.size(wire_type)?;
                self.pass(size)
            }
            FIXED32 => self.pass(4),
            GROUP_START => loop {
                match self.key()? {
                    (end, GROUP_END) if end == tag => return Ok(()),
                    (inner, inner_type) => self.skip(inner, inner_type, depth - 1)?,
                }
            },
            GROUP_END => Err(malformed("a group ends that did not start")),
            _ => Err(malformed("unknown wire type")),
        }
    }
}

/// The bytes of a message that are not read yet.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl Walk for Fields<'_> {
    #[inline]
    fn varint(&mut self) -> Result<u64, Error> {
        match self.0 {
            [byte, rest @ ..] if *byte < 0x80 => {
                self.0 = rest;
                Ok(u64::from(*byte))
            }
            // The lengths of most records and values.
            [low, high, rest @ ..] if *high < 0x80 => {
                self.0 = rest;
                Ok(u64::from(low & 0x7f) | (u64::from(*high) << 7))
            }
            _ => self.long_varint(),
        }
    }

    #[inline]
    fn pass(&mut self, size: usize) -> Result<(), Error> {
        self.take(size).map(drop)
    }
}

impl<'a> Fields<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn long_varint(&mut self) -> Result<u64, Error> {
        let mut value = 0;
        for (position, byte) in self.0.iter().take(VARINT_BYTES_MAX).enumerate() {
            value |= u64::from(byte & 0x7f) << (7 * position);
            if *byte < 0x80 {
                // The tenth byte has room for one bit.
                if position == 9 && *byte > 1 {
                    break;
                }
                self.0 = &self.0[position + 1..];
                return Ok(value);
            }
        }
        Err(malformed("a varint does not end"))
    }

    /// Content of a field that must be length-delimited.
    #[inline]
    pub(crate) fn bytes(&mut self, wire_type: u8) -> Result<&'a [u8], Error> {
        let size = self.size(wire_type)?;
        self.take(size)
    }

    #[inline]
    fn take(&mut self, size: usize) -> Result<&'a [u8], Error> {
        let (taken, rest) = self.0.split_at_checked(size).ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(taken)
    }
}

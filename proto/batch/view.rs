//! Reads an encoded record without copying or allocating.

use super::Error;
use super::wire::{
    BYTES, DEPTH_MAX, Fields, HEADER, KEY, NULL_VALUE, TIMESTAMP, VALUE, VARINT, Walk as _,
};

/// The fields of a `LogRecord` that other protocols have too. For a [`super::Writer`], `H` is any iterator like [`HeaderViews`].
#[derive(Clone, Debug, Default)]
pub struct RecordView<'a, H = HeaderViews<'a>> {
    /// `LogRecord.key`.
    pub key: Option<&'a [u8]>,
    /// `LogRecord.value`.
    pub value: Option<&'a [u8]>,
    /// `LogRecord.timestamp_ms`.
    pub timestamp_ms: Option<i64>,
    /// `LogRecord.headers`.
    pub headers: H,
}

/// The key and the value of each header. A null value is `None`.
#[derive(Clone, Debug, Default)]
pub struct HeaderViews<'a> {
    rest: &'a [u8],
    count: usize,
}

impl<'a> RecordView<'a> {
    /// Reads an encoded `LogRecord`, as far as it is well-formed.
    #[inline]
    pub fn of(record: &'a [u8]) -> Self {
        let (mut view, mut fields) = (Self::default(), Fields(record));
        view.headers.rest = record;
        while !fields.is_empty() && view.read_field(&mut fields).is_ok() {}
        view
    }

    #[inline]
    fn read_field(&mut self, fields: &mut Fields<'a>) -> Result<(), Error> {
        match fields.key()? {
            (KEY, BYTES) => self.key = Some(fields.bytes(BYTES)?),
            (VALUE, BYTES) => self.value = Some(fields.bytes(BYTES)?),
            (HEADER, BYTES) => {
                fields.bytes(BYTES)?;
                self.headers.count += 1;
            }
            (TIMESTAMP, VARINT) => self.timestamp_ms = Some(fields.varint()?.cast_signed()),
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX)?,
        }
        Ok(())
    }
}

impl<'a> Iterator for HeaderViews<'a> {
    type Item = (&'a str, Option<&'a [u8]>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        let mut fields = Fields(self.rest);
        let header = loop {
            match fields.key().ok()? {
                (HEADER, BYTES) => break fields.bytes(BYTES).ok()?,
                (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX).ok()?,
            }
        };
        self.rest = fields.0;
        // A malformed header is still an item, so that the length holds.
        Some(read_header(header).unwrap_or_default())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for HeaderViews<'_> {}

fn read_header(header: &[u8]) -> Option<(&str, Option<&[u8]>)> {
    let (mut key, mut value, mut is_null) = ("", &b""[..], false);
    let mut fields = Fields(header);
    while !fields.is_empty() {
        match fields.key().ok()? {
            (KEY, BYTES) => key = std::str::from_utf8(fields.bytes(BYTES).ok()?).ok()?,
            (VALUE, BYTES) => value = fields.bytes(BYTES).ok()?,
            (NULL_VALUE, VARINT) => is_null = fields.varint().ok()? != 0,
            (tag, wire_type) => fields.skip(tag, wire_type, DEPTH_MAX).ok()?,
        }
    }
    Some((key, (!is_null || !value.is_empty()).then_some(value)))
}

//! Reads the records of a batch in one pass, without copying or allocating.

use super::{BatchHeader, Error};
use crate::Cause;
use crate::wire::primitives::{nullable, signed, take};

/// A record. To write one, `H` can be any iterator of [`Header`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<'a, H = Headers<'a>> {
    /// The reader does not check its order, since the broker assigns the offsets of produced records anew.
    pub offset: i64,
    /// Milliseconds since 1970, or [`super::NO_TIMESTAMP`].
    pub timestamp: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: H,
}

/// A header of a record. Several may have the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header<'a> {
    pub key: &'a str,
    pub value: Option<&'a [u8]>,
}

/// The headers of a record in their order. They were checked with the record.
#[derive(Clone, Debug, Default)]
pub struct Headers<'a> {
    rest: &'a [u8],
    count: usize,
}

impl<'a> Iterator for Headers<'a> {
    type Item = Header<'a>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        Some(Header {
            key: text(&mut self.rest).ok()?,
            value: bytes(&mut self.rest).ok()?,
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.count, Some(self.count))
    }
}

impl ExactSizeIterator for Headers<'_> {}

impl PartialEq for Headers<'_> {
    fn eq(&self, other: &Self) -> bool {
        Iterator::eq(self.clone(), other.clone())
    }
}

/// The records of a batch. It ends after its first error, and the batch is valid only if it ends without one.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    batch: BatchHeader,
    rest: &'a [u8],
    index: usize,
    headers_max: usize,
}

impl<'a> Records<'a> {
    pub(super) fn new(batch: BatchHeader, rest: &'a [u8], headers_max: usize) -> Self {
        Self {
            batch,
            rest,
            index: 0,
            headers_max,
        }
    }

    /// Uncompressed bytes of the unread records, with which a caller can size its output.
    pub fn remaining_bytes(&self) -> usize {
        self.rest.len()
    }

    #[inline]
    fn read(&mut self) -> Result<Record<'a>, Error> {
        let (index, limit) = (self.index, self.headers_max);
        let at = |field| {
            move |cause| Error::Record {
                index,
                field,
                cause,
            }
        };
        let size = length(&mut self.rest).map_err(at("start"))?;
        let body = &mut take(&mut self.rest, size).map_err(at("body"))?;
        take(body, 1).map_err(at("attribute byte"))?;
        let timestamp_delta = signed::<64>(body).map_err(at("timestamp"))?;
        let offset_delta = signed::<32>(body).map_err(at("offset"))?;
        let key = bytes(body).map_err(at("key"))?;
        let value = bytes(body).map_err(at("value"))?;
        let count = length(body).map_err(at("header list"))?;
        if count > limit {
            return Err(Error::TooManyHeaders {
                index,
                count,
                limit,
            });
        }
        let headers = Headers { rest: body, count };
        for _ in 0..count {
            text(body).map_err(at("header key"))?;
            bytes(body).map_err(at("header value"))?;
        }
        if !body.is_empty() {
            return Err(Error::TrailingBytes { index });
        }
        let timestamp = if self.batch.is_log_append_time {
            self.batch.max_timestamp
        } else {
            // Writers let the difference wrap, so any two timestamps fit into one batch.
            self.batch.base_timestamp.wrapping_add(timestamp_delta)
        };
        Ok(Record {
            offset: self.batch.base_offset.wrapping_add(offset_delta),
            timestamp,
            key,
            value,
            headers,
        })
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Error>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let count = self.batch.record_count;
        let record = match (self.index == count, self.rest.is_empty()) {
            (true, true) => return None,
            (false, false) => self.read(),
            _ => Err(Error::RecordCount {
                announced: count as i64,
            }),
        };
        self.index += 1;
        if record.is_err() {
            self.index = count;
            self.rest = &[];
        }
        Some(record)
    }
}

#[inline]
fn length(input: &mut &[u8]) -> Result<usize, Cause> {
    usize::try_from(signed::<32>(input)?).map_err(|_| Cause::Negative)
}

#[inline]
fn bytes<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Cause> {
    let length = nullable(signed::<32>(input)?)?;
    length.map(|length| take(input, length)).transpose()
}

#[inline]
fn text<'a>(input: &mut &'a [u8]) -> Result<&'a str, Cause> {
    str::from_utf8(bytes(input)?.ok_or(Cause::Null)?).map_err(|_| Cause::Utf8)
}

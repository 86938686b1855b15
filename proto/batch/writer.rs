//! Packs records from borrowed fields, and checks them on the way, so that nobody has to read the batch again.

use prost::encoding::encoded_len_varint;

use super::wire::{BYTES, HEADER, KEY, NULL_VALUE, RECORD_TAG, TIMESTAMP, VALUE, VARINT, values};
use super::{Error, QueueTimes, RecordView, Rules, Summary, framed_len, pack_encoded};
use crate::v1::{Compression, RecordBatch};

/// A batch under construction.
#[derive(Debug)]
pub struct Writer {
    encoded: Vec<u8>,
    summary: Summary,
    rules: Rules,
}

impl Writer {
    /// An empty batch with room for `capacity` encoded bytes.
    pub fn new(capacity: usize, rules: &Rules) -> Self {
        Self {
            encoded: Vec::with_capacity(capacity.min(rules.decompressed_bytes_max)),
            summary: Summary {
                record_count: 0,
                max_timestamp_ms: None,
                timestamp_missing: false,
                largest_record_bytes: 0,
                queue_times: QueueTimes::default(),
            },
            rules: *rules,
        }
    }

    /// Appends a record.
    ///
    /// # Errors
    /// If it breaks a rule. The batch is unchanged then.
    #[inline]
    pub fn push<'a, H>(&mut self, record: RecordView<'a, H>) -> Result<(), Error>
    where
        H: Clone + ExactSizeIterator<Item = (&'a str, Option<&'a [u8]>)>,
    {
        let index = self.summary.record_count as usize;
        if record.headers.len() > self.rules.record_headers_max {
            let limit = self.rules.record_headers_max;
            return Err(Error::TooManyHeaders { index, limit });
        }
        let timestamp = record.timestamp_ms.map(i64::cast_unsigned);
        let mut size = field_len(record.key) + field_len(record.value);
        size += timestamp.map_or(0, |it| 1 + encoded_len_varint(it));
        for (key, value) in record.headers.clone() {
            if key.len() > self.rules.header_key_bytes_max {
                let (size, limit) = (key.len(), self.rules.header_key_bytes_max);
                return Err(Error::HeaderKeyTooLong { index, size, limit });
            }
            size += framed_len(header_len(key, value));
        }
        self.count(size, record.timestamp_ms)?;
        self.put(RECORD_TAG, BYTES, size as u64);
        self.put_bytes(KEY, record.key);
        self.put_bytes(VALUE, record.value);
        for (key, value) in record.headers {
            self.put(HEADER, BYTES, header_len(key, value) as u64);
            self.put_bytes(KEY, unless_empty(key.as_bytes()));
            match value {
                Some(value) => self.put_bytes(VALUE, unless_empty(value)),
                None => self.put(NULL_VALUE, VARINT, 1),
            }
        }
        if let Some(timestamp) = timestamp {
            self.put(TIMESTAMP, VARINT, timestamp);
        }
        Ok(())
    }

    /// Bytes of the records so far, before compression.
    pub fn bytes(&self) -> usize {
        self.encoded.len()
    }

    /// The encoded records so far.
    pub fn records(&self) -> impl Iterator<Item = &[u8]> {
        values(&self.encoded, RECORD_TAG)
    }

    /// The batch, and the result that [`super::check`] would give for it.
    ///
    /// # Errors
    /// [`Error::Empty`], [`Error::BatchTooLarge`].
    pub fn finish(self, compression: Compression) -> Result<(RecordBatch, Summary), Error> {
        let count = self.summary.record_count as usize;
        let mut batch = pack_encoded(&self.encoded.into(), count, compression)?;
        let (size, limit) = (batch.records.len(), self.rules.batch_bytes_max);
        if size > limit {
            return Err(Error::BatchTooLarge { size, limit });
        }
        // No budget counts spare capacity. The bytes have one owner, so neither conversion copies them.
        let mut records = Vec::from(batch.records);
        records.shrink_to(size + size / 8);
        batch.records = records.into();
        Ok((batch, self.summary))
    }

    /// Adds a record of `size` encoded bytes to the summary, if it fits.
    #[inline]
    fn count(&mut self, size: usize, timestamp_ms: Option<i64>) -> Result<(), Error> {
        let (summary, rules) = (&mut self.summary, &self.rules);
        let index = summary.record_count as usize;
        if index >= rules.batch_records_max {
            let limit = rules.batch_records_max;
            return Err(Error::TooManyRecords { limit });
        }
        if size > rules.record_bytes_max {
            let limit = rules.record_bytes_max;
            return Err(Error::RecordTooLarge { index, size, limit });
        }
        if self.encoded.len() + framed_len(size) > rules.decompressed_bytes_max {
            let limit = rules.decompressed_bytes_max;
            return Err(Error::DecompressedTooLarge { limit });
        }
        summary.record_count += 1;
        summary.max_timestamp_ms = summary.max_timestamp_ms.max(timestamp_ms);
        summary.timestamp_missing |= timestamp_ms.is_none();
        summary.largest_record_bytes = summary.largest_record_bytes.max(size);
        Ok(())
    }

    /// Writes the key of a field, which has one byte, and its number or length.
    #[inline]
    fn put(&mut self, tag: u32, wire_type: u8, mut number: u64) {
        self.encoded.push(((tag as u8) << 3) | wire_type);
        while number >= 0x80 {
            self.encoded.push(number as u8 | 0x80);
            number >>= 7;
        }
        self.encoded.push(number as u8);
    }

    #[inline]
    fn put_bytes(&mut self, tag: u32, bytes: Option<&[u8]>) {
        if let Some(bytes) = bytes {
            self.put(tag, BYTES, bytes.len() as u64);
            self.encoded.extend_from_slice(bytes);
        }
    }
}

#[inline]
fn field_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(0, |it| framed_len(it.len()))
}

fn header_len(key: &str, value: Option<&[u8]>) -> usize {
    const NULL_BYTES: usize = 2;

    let len = |bytes: &[u8]| field_len(unless_empty(bytes));
    len(key.as_bytes()) + value.map_or(NULL_BYTES, len)
}

/// Protobuf leaves out an empty field that is not `optional`.
fn unless_empty(bytes: &[u8]) -> Option<&[u8]> {
    Some(bytes).filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};
    use prost::Message as _;

    use super::super::tests::{CODECS, any_record};
    use super::super::{check, pack};
    use super::*;

    #[test]
    fn the_flag_of_a_null_header_is_a_varint() {
        let with_flag = |key: u8| {
            let set = vec![0x0a, 4, 0x1a, 2, key, 0].into();
            let packed = pack_encoded(&set, 1, Compression::None).unwrap();
            check(&packed, &Rules::default())
        };
        assert!(with_flag(0x18).is_ok());
        assert!(matches!(with_flag(0x1a), Err(Error::Malformed { .. })));
    }

    proptest! {
        #[test]
        fn written_views_are_what_packing_and_checking_give(
            mut records in vec(any_record(), 1..6),
            codec in select(&CODECS[..]),
            limits in (0..2000_usize, 0..9000_usize, 1..20_usize, 0..20_usize, 0..99_usize),
        ) {
            let rules = Rules {
                record_bytes_max: limits.0,
                batch_bytes_max: limits.1 / 2,
                decompressed_bytes_max: limits.1,
                batch_records_max: limits.2,
                record_headers_max: limits.3,
                header_key_bytes_max: limits.4,
            };
            let mut writer = Writer::new(0, &rules);
            let pushed = records.iter().try_for_each(|it| writer.push(RecordView::of(&it.encode_to_vec())));
            let written = pushed.and_then(|()| writer.finish(codec));
            for record in &mut records {
                (record.deliver_at_ms, record.ttl_ms) = (None, None);
            }
            let packed = pack(&records, codec).unwrap();
            let summary = check(&packed, &rules).ok();
            prop_assert_eq!(written.ok(), summary.map(|it| (packed, it)));
        }

        #[test]
        fn a_view_of_any_bytes_has_the_headers_that_it_announces(
            bytes in vec(prop_oneof![Just(0x1a), 0..4_u8, any::<u8>()], 0..40),
        ) {
            let headers = RecordView::of(&bytes).headers;
            prop_assert_eq!(headers.len(), headers.clone().count());
        }
    }
}

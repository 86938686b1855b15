//! Reads the records of a batch one by one. Of a compressed batch, only some are in memory at a time.

use std::borrow::Cow;
use std::ops::Range;

use super::codec::{self, Decoder};
use super::wire::{self, Fields, Origin, Walk};
use super::{Error, QueueTimes, Rules, Summary};
use crate::v1::Compression;

/// Bytes that are decompressed at a time, unless a record is larger.
const PIECE_BYTES: usize = 64 << 10;

/// An encoded record, and the timestamp in it.
type EncodedRecord<'a> = (&'a [u8], Option<i64>);

/// The records of a batch, in order.
///
/// It holds a decoder with its window, and at most twice the largest record. A Zstandard batch whose window is its
/// content, or more than 2 MiB, is decompressed as a whole instead.
pub struct Records<'a> {
    /// What is decompressed, or all of a batch that is not compressed.
    buffer: Cow<'a, [u8]>,
    /// The part of the buffer that is still to be read.
    unread: Range<usize>,
    /// Until everything is decompressed.
    decoder: Option<Decoder<'a>>,
    /// Records that are read or passed over.
    position: usize,
    rules: Rules,
    pub(super) origin: Origin,
    /// Of the records that are read.
    queue_times: QueueTimes,
}

impl<'a> Records<'a> {
    /// Reads `bytes`, an encoded `RecordSet` compressed by `compression`.
    ///
    /// # Errors
    /// As [`super::decompress`]. Some damage is found only when it is reached.
    pub fn new(compression: Compression, bytes: &'a [u8], rules: &Rules) -> Result<Self, Error> {
        let (buffer, decoder) = codec::open(compression, bytes, rules.decompressed_bytes_max)?;
        Ok(Self {
            unread: 0..buffer.len(),
            buffer,
            decoder,
            position: 0,
            rules: *rules,
            origin: Origin::Log,
            queue_times: QueueTimes::default(),
        })
    }

    /// Passes over `count` records, or those that there are, at the cost of their lengths.
    pub fn pass_over(&mut self, count: usize) -> Result<(), Error> {
        for _ in 0..count {
            let Some(size) = self.next_size()? else {
                break;
            };
            self.pass(size)?;
            self.position += 1;
        }
        Ok(())
    }

    /// The next record, its structure and limits checked. Nothing more comes after an error.
    pub fn next_record(&mut self) -> Result<Option<EncodedRecord<'_>>, Error> {
        match self.read_record() {
            Ok(Some((size, timestamp_ms))) => {
                let end = self.unread.start;
                Ok(Some((&self.buffer[end - size..end], timestamp_ms)))
            }
            Ok(None) => Ok(None),
            Err(error) => {
                // If the batch cannot be decompressed either, that is the cause.
                while !self.is_at_end()? {
                    self.unread.start = self.unread.end;
                }
                Err(error)
            }
        }
    }

    /// Reads all records, and shows each to `visit`.
    pub(super) fn summary(mut self, mut visit: impl FnMut(&[u8])) -> Result<Summary, Error> {
        let mut max_timestamp_ms = None;
        let mut timestamp_missing = false;
        let mut largest_record_bytes = 0;
        while let Some((record, timestamp_ms)) = self.next_record()? {
            visit(record);
            timestamp_missing |= timestamp_ms.is_none();
            max_timestamp_ms = max_timestamp_ms.max(timestamp_ms);
            largest_record_bytes = largest_record_bytes.max(record.len());
        }
        if self.position == 0 {
            return Err(Error::Empty);
        }
        Ok(Summary {
            record_count: u32::try_from(self.position).map_err(|_| Error::TooManyRecords {
                limit: self.rules.batch_records_max,
            })?,
            max_timestamp_ms,
            timestamp_missing,
            largest_record_bytes,
            queue_times: self.queue_times,
        })
    }

    /// Size and timestamp of the next record, which is then in the buffer before what is unread.
    fn read_record(&mut self) -> Result<Option<(usize, Option<i64>)>, Error> {
        let Some(size) = self.next_size()? else {
            return Ok(None);
        };
        let index = self.position;
        if index >= self.rules.batch_records_max {
            return Err(Error::TooManyRecords {
                limit: self.rules.batch_records_max,
            });
        }
        if size > self.rules.record_bytes_max {
            // It is not held, but must be there: its size may be damage.
            self.pass(size)?;
            return Err(Error::RecordTooLarge {
                index,
                size,
                limit: self.rules.record_bytes_max,
            });
        }
        self.fill(size)?;
        let rest = &self.buffer[self.unread.clone()];
        let record = rest.get(..size).ok_or(wire::TRUNCATED)?;
        let timestamp_ms = wire::scan_record(
            record,
            index,
            &self.rules,
            self.origin,
            &mut self.queue_times,
        )?;
        self.unread.start += size;
        self.position += 1;
        Ok(Some((size, timestamp_ms)))
    }

    /// Size of the next record, whose bytes come next.
    fn next_size(&mut self) -> Result<Option<usize>, Error> {
        while !self.is_at_end()? {
            match self.key()? {
                (wire::RECORD_TAG, wire_type) => return self.size(wire_type).map(Some),
                (tag, wire_type) => self.skip(tag, wire_type, wire::DEPTH_MAX)?,
            }
        }
        Ok(None)
    }

    #[inline]
    fn is_at_end(&mut self) -> Result<bool, Error> {
        self.fill(1)?;
        Ok(self.unread.is_empty())
    }

    #[inline]
    fn rest(&self) -> &[u8] {
        &self.buffer[self.unread.clone()]
    }

    /// Decompresses until `size` bytes are unread, or as many as there are.
    #[inline]
    fn fill(&mut self, size: usize) -> Result<(), Error> {
        while self.unread.len() < size && self.decoder.is_some() {
            self.decompress_more()?;
        }
        Ok(())
    }

    fn decompress_more(&mut self) -> Result<(), Error> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(());
        };
        let buffer = self.buffer.to_mut();
        if self.unread.start > 0 {
            buffer.copy_within(self.unread.clone(), 0);
            self.unread = 0..self.unread.len();
        }
        if self.unread.end == buffer.len() {
            // Not at once to the size that a record claims.
            buffer.resize((2 * buffer.len()).max(PIECE_BYTES), 0);
        }
        let read = decoder.read(&mut buffer[self.unread.end..]);
        if !matches!(read, Ok(1..)) {
            self.decoder = None;
        }
        self.unread.end += read?;
        Ok(())
    }
}

impl Walk for Records<'_> {
    #[inline]
    fn varint(&mut self) -> Result<u64, Error> {
        self.fill(wire::VARINT_BYTES_MAX)?;
        let mut fields = Fields(self.rest());
        let value = fields.varint()?;
        let left = fields.0.len();
        self.unread.start = self.unread.end - left;
        Ok(value)
    }

    fn pass(&mut self, mut size: usize) -> Result<(), Error> {
        while size > self.unread.len() {
            size -= self.unread.len();
            self.unread.start = self.unread.end;
            if self.is_at_end()? {
                return Err(wire::TRUNCATED);
            }
        }
        self.unread.start += size;
        Ok(())
    }
}

/// Checks an encoded `RecordSet`: the structure of every record and header, and their limits under `rules`.
pub fn scan(records: &[u8], rules: &Rules) -> Result<Summary, Error> {
    Records::new(Compression::None, records, rules)?.summary(|_| {})
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};
    use prost::Message;

    use super::super::tests::{CODECS, LIMIT, any_record};
    use super::super::{check, decompress, encode_records, pack, pack_encoded};
    use super::*;
    use crate::limits;
    use crate::v1::LogRecord;

    /// Records of which some are larger than what is decompressed at a time.
    fn any_records() -> impl Strategy<Value = Vec<LogRecord>> {
        let size = prop_oneof![9 => 0_usize..300, 1 => 0_usize..200_000];
        let record = (any_record(), size).prop_map(|(record, size)| LogRecord {
            value: Some((0..size).map(|at| (at / 3) as u8).collect()),
            ..record
        });
        vec(record, 1..20)
    }

    /// A codec, and for Zstandard perhaps the window: `log2` of its bytes.
    type Encoder = (Compression, Option<u32>);

    fn any_encoder() -> impl Strategy<Value = Encoder> {
        prop_oneof![
            select(&CODECS[..]).prop_map(|codec| (codec, None)),
            (10_u32..24).prop_map(|window_log| (Compression::Zstd, Some(window_log))),
        ]
    }

    fn compressed(records: &[LogRecord], (codec, window_log): Encoder) -> Bytes {
        let Some(window_log) = window_log else {
            let packed = pack(records, codec);
            return packed.expect("records within the limits").records;
        };
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).expect("an encoder");
        encoder.window_log(window_log).expect("a parameter");
        let written = encoder.write_all(&encode_records(records));
        written.expect("memory");
        encoder.finish().expect("memory").into()
    }

    type Read = Vec<(Vec<u8>, Option<i64>)>;

    fn read_from(compression: Compression, bytes: &[u8], position: usize) -> Result<Read, Error> {
        let mut records = Records::new(compression, bytes, &Rules::default())?;
        records.pass_over(position)?;
        let mut read = Vec::new();
        while let Some((record, timestamp_ms)) = records.next_record()? {
            read.push((record.to_vec(), timestamp_ms));
        }
        Ok(read)
    }

    proptest! {
        #[test]
        fn all_records_come_from_any_position_on(
            records in any_records(),
            encoder in any_encoder(),
            position in 0_usize..25,
        ) {
            let bytes = compressed(&records, encoder);
            let left = records.iter().skip(position);
            let left: Read = left.map(|it| (it.encode_to_vec(), it.timestamp_ms)).collect();
            // Not `prop_assert_eq`, which would print them.
            prop_assert!(read_from(encoder.0, &bytes, position) == Ok(left));
        }

        #[test]
        fn damage_is_found_as_in_a_batch_that_is_decompressed_as_a_whole(
            records in any_records(),
            encoder in any_encoder(),
            position in 0_usize..25,
            mutations in vec((any::<Index>(), any::<u8>()), 0..4),
            cut in option::of(any::<Index>()),
        ) {
            let mut bytes = compressed(&records, encoder).to_vec();
            for (place, byte) in mutations {
                *place.get_mut(&mut bytes) = byte;
            }
            if let Some(cut) = cut {
                bytes.truncate(cut.index(bytes.len()));
            }
            let bytes = Bytes::from(bytes);
            let whole = decompress(encoder.0, &bytes, LIMIT);
            let whole = whole.and_then(|set| read_from(Compression::None, &set, position));
            prop_assert!(read_from(encoder.0, &bytes, position).ok() == whole.ok());
        }
    }

    #[test]
    fn records_of_every_codec_may_be_as_large_as_the_limit() {
        let sized = |size: usize| LogRecord {
            // Before it come a tag and three bytes of length.
            value: Some(vec![b'x'; size - 4].into()),
            ..LogRecord::default()
        };
        let limit = limits::RECORD_BYTES_MAX;
        let rules = Rules {
            batch_bytes_max: LIMIT,
            ..Rules::default()
        };
        for codec in CODECS {
            let batch = pack(&vec![sized(limit); 5], codec).expect("valid");
            let summary = check(&batch, &rules).expect("valid");
            assert_eq!(summary.largest_record_bytes, limit);

            let records = encode_records(&[sized(limit), sized(limit + 1)]);
            let batch = pack_encoded(&records, 2, codec).expect("two records");
            let (index, size) = (1, limit + 1);
            let refused = Err(Error::RecordTooLarge { index, size, limit });
            assert_eq!(check(&batch, &rules), refused);
        }
    }
}

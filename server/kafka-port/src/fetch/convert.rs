//! Converts stored batches into Kafka's, with one copy of each key and value. It joins small batches and splits large ones.

use bytes::Bytes;
use kelda_broker::{PageRecord, ReadBatch};
use kelda_kafka::batch::{BatchWriter, Compression, HEADER_BYTES, Header, Producer, Record};
use kelda_proto::{batch::RecordView, v1};

/// Kafka's form of a usual record is at most so much longer than the stored one.
const RECORD_GROWTH_BYTES: usize = 12;
/// The buffer for compressed records is sized for this ratio. Its unused part is never touched.
const COMPRESSION_RATIO: usize = 16;
/// Up to this estimate, a conversion takes no longer than a change of threads.
const QUICK_BYTES_MAX: usize = 128 << 10;
/// The fixed cost of an encoder or a decoder, as bytes of that estimate.
const CODEC_BYTES: usize = 8 << 10;

/// The limits and the codec of the batches for one partition. Only a batch of one record may exceed the limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Format {
    /// Before compression.
    pub(super) bytes_max: usize,
    pub(super) records_max: u64,
    pub(super) compression: Compression,
}

/// One of Kafka's batches, with at least one record.
pub(super) struct Batch {
    pub(super) bytes: Bytes,
    pub(super) records: u64,
    /// The offset after its last record.
    pub(super) next_offset: i64,
}

/// The result of [`convert`].
pub(super) struct Converted {
    pub(super) batches: Vec<Batch>,
    /// The bytes that one stored byte has become, before compression.
    pub(super) expansion: f64,
}

/// A batch that still takes records.
struct Open {
    writer: BatchWriter,
    records: u64,
    next_offset: i64,
}

struct Output {
    format: Format,
    open: Option<Open>,
    closed: Vec<Batch>,
    /// Of the closed batches, before compression.
    bytes: usize,
    bytes_max: usize,
    estimate: usize,
}

/// Converts the records from an offset on. It stops before a further batch could take the total beyond `bytes_max`.
///
/// Returns `None` if a stored batch cannot be decoded.
pub(super) fn convert(
    stored: &[ReadBatch],
    from: i64,
    format: Format,
    bytes_max: usize,
) -> Option<Converted> {
    let mut output = Output {
        format,
        open: None,
        closed: Vec::new(),
        bytes: 0,
        bytes_max,
        estimate: estimate(stored),
    };
    let mut used_bytes = 0.0;
    'all: for batch in stored {
        let record_bytes = batch.records.len() as f64 / f64::from(batch.record_count.max(1));
        let mut records = batch.records_from(from)?;
        while let Some(record) = records.next_record().ok()? {
            if !output.push(record) {
                break 'all;
            }
            used_bytes += record_bytes;
        }
    }
    output.close();
    Some(Converted {
        expansion: (output.bytes as f64 / used_bytes).max(1.0),
        batches: output.closed,
    })
}

/// Whether the conversion may run on the thread of the connection. Of the codecs, only LZ4 has a low bound on its ratio.
pub(super) fn is_quick(stored: &[ReadBatch], format: Format) -> bool {
    let decoders = stored.iter().filter(|it| !is_plain(it)).count();
    stored
        .iter()
        .all(|it| is_plain(it) || it.compression == i32::from(v1::Compression::Lz4))
        && matches!(format.compression, Compression::None | Compression::Lz4)
        && estimate(stored) + decoders * CODEC_BYTES <= QUICK_BYTES_MAX
}

/// A batch without records, which moves a client on to this offset.
pub(super) fn empty_batch(next_offset: i64) -> Bytes {
    let mut writer = BatchWriter::new(Vec::new(), next_offset - 1, Producer::NONE);
    writer
        .extend_to(next_offset - 1)
        .expect("a batch can cover its base offset");
    writer.finish(Compression::None).into()
}

fn is_plain(batch: &ReadBatch) -> bool {
    matches!(
        v1::Compression::try_from(batch.compression),
        Ok(v1::Compression::None | v1::Compression::Unspecified)
    )
}

/// A size that the converted records seldom exceed.
fn estimate(stored: &[ReadBatch]) -> usize {
    let size = |it: &ReadBatch| {
        let ratio = if is_plain(it) { 1 } else { COMPRESSION_RATIO };
        it.records.len() * ratio + it.record_count as usize * RECORD_GROWTH_BYTES
    };
    stored.iter().map(size).sum()
}

impl Output {
    /// Returns whether there was room for the record.
    fn push(&mut self, stored: PageRecord<'_>) -> bool {
        let view = RecordView::of(stored.encoded);
        let record = Record {
            offset: stored.offset,
            timestamp: view.timestamp_ms.unwrap_or(stored.append_time_ms),
            key: view.key,
            value: view.value,
            headers: view.headers.map(|(key, value)| Header { key, value }),
        };
        let Format {
            bytes_max,
            records_max,
            ..
        } = self.format;
        // A hole that is too long for a delta of offsets ends a batch too.
        if let Some(open) = &mut self.open
            && open.records < records_max
            && open.writer.push_within(&record, bytes_max).is_ok()
        {
            open.records += 1;
            open.next_offset = record.offset + 1;
            return true;
        }
        self.close();
        let alone = HEADER_BYTES + stored.encoded.len() + RECORD_GROWTH_BYTES;
        if self.bytes > 0 && self.bytes + bytes_max.max(alone) > self.bytes_max {
            return false;
        }
        let rest = self.estimate.checked_sub(self.bytes).unwrap_or(bytes_max);
        let buffer = Vec::with_capacity((HEADER_BYTES + rest).min(bytes_max).max(alone));
        let mut writer = BatchWriter::new(buffer, record.offset, Producer::NONE);
        writer
            .push(&record)
            .expect("a stored record fits into an empty batch");
        self.open = Some(Open {
            writer,
            records: 1,
            next_offset: record.offset + 1,
        });
        true
    }

    fn close(&mut self) {
        let Some(Open {
            writer,
            records,
            next_offset,
        }) = self.open.take()
        else {
            return;
        };
        self.bytes += writer.size();
        let mut bytes = writer.finish(self.format.compression);
        // The budget counts only the length.
        if bytes.len() < bytes.capacity() / 2 {
            bytes.shrink_to_fit();
        }
        self.closed.push(Batch {
            bytes: bytes.into(),
            records,
            next_offset,
        });
    }
}

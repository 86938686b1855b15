use std::io::Write;

use bytes::Bytes;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::*;
use crate::ErrorCode;
use crate::testing::{Random, Sample};

const LIMITS: Limits = Limits {
    records: 100,
    bytes: 600_000,
    headers: 3,
};

fn record(offset: i64) -> Record<'static> {
    Record {
        offset,
        timestamp: 5,
        key: None,
        value: Some(b"v"),
        headers: Headers::default(),
    }
}

fn writer(base_offset: i64) -> BatchWriter {
    BatchWriter::new(Vec::new(), base_offset, Producer::NONE)
}

fn one_record() -> Vec<u8> {
    let mut writer = writer(0);
    writer.push(&record(0)).unwrap();
    writer.finish(Compression::None)
}

fn produce(bytes: &[u8]) -> Result<(), Error> {
    Batch::read_produced(bytes)?
        .records(LIMITS, &mut Vec::new())?
        .try_for_each(|record| record.map(drop))
}

#[test]
fn random_records_survive_a_round_trip_with_every_codec() {
    let (random, mut scratch) = (&mut Random(1), Vec::new());
    let data: Vec<Option<Bytes>> = (0..200).map(|_| Sample::sample(0, random)).collect();
    let pick = |random: &mut Random| data[random.below(data.len())].as_deref();
    for compression in Compression::ALL.repeat(40) {
        let (mut writer, mut written) = (writer(10), Vec::new());
        for index in 1..2 + random.below(20) {
            let headers: Vec<_> = (0..random.below(4))
                .map(|_| Header {
                    key: ["", "é"][random.below(2)],
                    value: pick(random),
                })
                .collect();
            let record = Record {
                offset: (index * 10 + random.below(10)) as i64,
                timestamp: random.number() as i64 >> random.below(64),
                key: pick(random),
                value: pick(random),
                headers: headers.into_iter(),
            };
            writer.push(&record).unwrap();
            written.push(record);
        }
        let bytes = writer.finish(compression);
        let batch = Batch::read(&mut &bytes[..]).unwrap();
        assert_eq!(batch.header.compression, compression);
        let mut records = batch.records(LIMITS, &mut scratch).unwrap();
        for sent in written {
            let read = records.next().unwrap().unwrap();
            assert_eq!((read.offset, read.timestamp), (sent.offset, sent.timestamp));
            assert_eq!((read.key, read.value), (sent.key, sent.value));
            assert!(read.headers.eq(sent.headers));
        }
        assert_eq!(records.next(), None);
    }
}

#[test]
fn an_empty_batch_covers_a_hole() {
    assert!(writer(5).finish(Compression::Lz4).is_empty());
    let mut writer = BatchWriter::new(one_record(), 1, Producer::NONE);
    writer.extend_to(9).unwrap();
    let bytes = writer.finish(Compression::Lz4);
    let input = &mut &bytes[..];
    assert_eq!(Batch::read(input).unwrap().header.next_offset(), 1);
    assert_eq!(input.len(), HEADER_BYTES);
    let batch = Batch::read(input).unwrap();
    assert_eq!(batch.header.next_offset(), 10);
    assert_eq!(batch.records(LIMITS, &mut Vec::new()).unwrap().count(), 0);
}

#[test]
fn a_refused_record_leaves_the_batch_as_it_was() {
    let (mut writer, limit) = (writer(0), one_record().len());
    writer.push_within(&record(0), limit).unwrap();
    for offset in [i64::MIN, -1, 0, 1 << 31] {
        assert_eq!(writer.push(&record(offset)), Err(Error::Offset(offset)));
    }
    assert_eq!(writer.extend_to(-1), Err(Error::Offset(-1)));
    assert_eq!(
        writer.push_within(&record(1), limit),
        Err(Error::TooLarge { limit })
    );
    assert_eq!(writer.finish(Compression::None), one_record());
}

#[test]
fn damage_in_transit_is_noticed() {
    let bytes = one_record();
    assert_eq!(produce(&bytes), Ok(()));
    for end in 1..bytes.len() {
        assert_eq!(produce(&bytes[..end]), Err(Error::Truncated));
    }
    for position in (8..12).chain(16..bytes.len()) {
        let mut damaged = bytes.clone();
        damaged[position] ^= 0x80;
        let error = produce(&damaged).unwrap_err();
        let is_longer = position < 12 && error == Error::Truncated;
        assert!(is_longer || error.code() == ErrorCode::CORRUPT_MESSAGE);
    }
}

#[test]
fn a_bad_header_is_refused_with_its_cause() {
    let cases: [(&[(usize, u8)], &str); 11] = [
        (&[(16, 0)], "format 0 is too old"),
        (&[(16, 1)], "format 1 is too old"),
        (&[(22, 5)], "compression type 5"),
        (&[(22, 3)], "not valid lz4"),
        (&[(22, 32)], "a control batch"),
        (&[(26, 1)], "offsets do not match"),
        (&[(43, 0)], "negative sequence"),
        (&[(57, 0xff)], "does not have the -"),
        (&[(60, 0)], "an empty batch"),
        (&[(26, 1), (60, 2)], "does not have the 2 records"),
        (&[(26, 100), (60, 101)], "exceed the limit of 100"),
    ];
    for (edits, expected) in cases {
        let mut bytes = one_record();
        for (position, byte) in edits {
            bytes[*position] = *byte;
        }
        reseal(&mut bytes);
        let error = produce(&bytes).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    for count in [0, 2] {
        assert!(matches!(
            produce(&one_record().repeat(count)),
            Err(Error::NotProducible(_))
        ));
    }
}

#[test]
fn a_bad_record_is_refused_with_its_cause() {
    // The fields after the offset, with zigzag lengths: 1 is null, and 2 is one byte.
    let cases: [(&[u8], &str); 6] = [
        (&[3], "the key of record 0 has a negative"),
        (&[1, 100], "the value of record 0 is cut off"),
        (&[1, 1, 8], "has 4 headers"),
        (&[1, 1, 2, 1, 1], "header key of record 0 must not be null"),
        (&[1, 1, 2, 2, 0xff, 1], "is not UTF-8"),
        (&[1, 1, 0, 0], "bytes after its last field"),
    ];
    for (fields, expected) in cases {
        let start = [(3 + fields.len() as u8) * 2, 0, 0, 0];
        let mut bytes = [&one_record()[..HEADER_BYTES], &start, fields].concat();
        reseal(&mut bytes);
        let error = produce(&bytes).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
        assert_eq!(error.record_index(), Some(0));
    }
}

#[test]
fn every_kind_of_frame_is_decompressed_up_to_the_limit() {
    let content = b"abcde".repeat(LIMITS.bytes / 5);
    let mut frames = Vec::from(
        Compression::ALL.map(|it| (it, it.compress(&content).unwrap_or_else(|| content.clone()))),
    );
    let raw = snap::raw::Encoder::new().compress_vec(&content).unwrap();
    frames.push((Compression::Snappy, raw));
    frames.push((
        Compression::Zstd,
        zstd::encode_all(&content[..], 1).unwrap(),
    ));
    for size in [BlockSize::Max64KB, BlockSize::Max4MB] {
        let info = FrameInfo::new()
            .block_size(size)
            .block_mode(BlockMode::Linked)
            .block_checksums(true)
            .content_checksum(true)
            .content_size(Some(content.len() as u64));
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&content).unwrap();
        frames.push((Compression::Lz4, encoder.finish().unwrap()));
    }
    for (codec, frame) in frames {
        for limit in [1000, LIMITS.bytes - 1] {
            let output = &mut Vec::new();
            assert_eq!(
                codec.decompress(&frame, limit, output).err(),
                Some(Error::TooLarge { limit })
            );
            assert!(output.capacity() <= 2 * limit, "{codec:?}");
        }
        assert!(
            codec.decompress(&frame, LIMITS.bytes, &mut Vec::new()) == Ok(&content),
            "{codec:?}"
        );
        let cut = &frame[..frame.len() - 1];
        assert!(
            codec == Compression::None
                || codec
                    .decompress(cut, LIMITS.bytes, &mut Vec::new())
                    .is_err()
        );
    }
}

#[test]
fn an_announced_size_allocates_nothing() {
    let claims: [(Compression, &[u8]); 3] = [
        (Compression::Snappy, b"\xff\xff\xff\x7f\0x"),
        (
            Compression::Zstd,
            b"\x28\xb5\x2f\xfd\xa0\0\0\0\x10\x09\0\0x",
        ),
        (Compression::Lz4, b"\x04\x22\x4d\x18\x60\x70\x73\0\0\x40\0x"),
    ];
    for (codec, claim) in claims {
        let output = &mut Vec::new();
        assert_eq!(
            codec.decompress(claim, 1 << 30, output),
            Err(Error::Decompression(codec))
        );
        assert!(output.capacity() <= 128 << 10);
    }
}

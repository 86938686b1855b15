//! The objects of a tier. Their checksums are made to fit, so that an edit reaches the decoders behind them.

use bytes::{BufMut as _, Bytes};
use kelda_proto::batch::{crc32c, pack};
use kelda_proto::internal::v1::TierObject;
use kelda_proto::v1::{Compression, LogRecord, StoredBatch};
use kelda_tier::{names, object, page, segment};

use super::edit::Edit;

/// Edits a block, an index, a page or a name.
pub fn tier_objects(input: &[u8]) {
    let Some((kind, edit)) = Edit::of(input) else {
        return;
    };
    let records = [LogRecord {
        value: Some(Bytes::from_static(b"value")),
        ..Default::default()
    }];
    let batches = [0, 1].map(|base_offset| StoredBatch {
        base_offset,
        batch: pack(&records, Compression::None).ok(),
        ..Default::default()
    });
    let (described, bytes) = object::encode(&batches).expect("they are sound");
    let block = &bytes[..object::index_range(&described).start as usize];
    match kind % 4 {
        0 => {
            let block = edit.bytes(block);
            read_segment(&described, &block, &index_of(&block));
        }
        1 => read_segment(&described, block, &edit.bytes(&index_of(block))),
        2 => read_page(&described, edit.bytes(&page::encode(&[described]).1).into()),
        _ => {
            let name = names::parse(&edit.text(&names::object("c/1/0", &described)));
            assert!(name.is_none_or(|it| it.start_offset < it.end_offset));
        }
    }
}

/// One entry, and the count.
fn index_of(block: &[u8]) -> Vec<u8> {
    let mut index = vec![0_u8; 16];
    for field in [block.len() as u32, crc32c(block), 1] {
        index.put_u32(field);
    }
    index
}

fn read_segment(sample: &TierObject, block: &[u8], index: &[u8]) {
    let mut bytes = [block, index].concat();
    bytes.put_u32(crc32c(index));
    bytes.put_slice(b"KELDASG1");
    let described = TierObject {
        crc32c: crc32c(index),
        bytes: bytes.len() as u64,
        index_bytes: (bytes.len() - block.len()) as u32,
        ..*sample
    };
    if let Ok(batches) = object::decode(&described, bytes.into()) {
        assert!(batches.iter().all(segment::is_sound));
        assert_eq!(batches.last().map(segment::end_offset), Some(2));
    }
}

fn read_page(sample: &TierObject, bytes: Bytes) {
    let described = TierObject {
        crc32c: crc32c(&bytes),
        bytes: bytes.len() as u64,
        segment_count: 1,
        ..*sample
    };
    if let Ok(segments) = page::decode(&described, bytes) {
        assert_eq!((segments[0].start_offset, segments[0].end_offset), (0, 2));
    }
}

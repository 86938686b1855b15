//! Tests of the objects of a tier. Those of backups also cover `segment`.

use std::{fs, path::Path};

use bytes::Bytes;
use kelda_proto::{
    batch::pack,
    internal::v1::TierObject,
    v1::{Compression, LogRecord, StoredBatch},
};

use crate::{
    Damage, names,
    object::{self, Index},
    page,
};

/// Batches of one record each, from offset 10 on.
fn batches(count: i64, value_bytes: usize) -> Vec<StoredBatch> {
    let records = [LogRecord {
        value: Some(vec![7; value_bytes].into()),
        ..Default::default()
    }];
    Vec::from_iter((10..10 + count).map(|base_offset| StoredBatch {
        base_offset,
        append_time_ms: 1000 + base_offset,
        batch: pack(&records, Compression::None).ok(),
        ..Default::default()
    }))
}

fn flipped(bytes: &[u8], bit: usize) -> Bytes {
    let mut bytes = bytes.to_vec();
    bytes[bit / 8] ^= 1 << (bit % 8);
    bytes.into()
}

fn sample(object: &TierObject) -> Bytes {
    let name = names::object("samples/format-1", object);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    fs::read(path).unwrap().into()
}

fn sample_page() -> TierObject {
    TierObject {
        end_offset: 3,
        crc32c: 0x3580_6717,
        bytes: 44,
        segment_count: 1,
        ..TierObject::default()
    }
}

#[test]
fn the_samples_keep_their_names_and_their_bytes() {
    let described = sample_page();
    let segments = page::decode(&described, sample(&described)).unwrap();
    assert_eq!(
        page::encode(&segments),
        (described.crc32c, sample(&described))
    );
    for segment in &segments {
        let batches = object::decode(segment, sample(segment)).unwrap();
        assert_eq!(object::encode(&batches).unwrap().1, sample(segment));
    }
}

#[test]
fn a_run_is_read_by_the_index_and_damage_costs_one_block() {
    let batches = batches(7, 100_000);
    let (described, bytes) = object::encode(&batches).unwrap();
    let tail = bytes.slice(object::index_range(&described).start as usize..);
    let index = Index::decode(&described, tail).unwrap();
    assert_eq!(
        [9, 10, 12, 13, 16, 17].map(|it| index.block_of(it)),
        [None, Some(0), Some(0), Some(1), Some(2), None]
    );
    let blocks = index.blocks();
    let start = blocks[1].bytes.start;
    let run = bytes.slice(start as usize..blocks[2].bytes.end as usize);
    assert!(blocks[1].decode(start, &run).unwrap() == batches[3..6]);
    assert_eq!(blocks[0].decode(start, &run), Err(Damage::Size));
    assert_eq!(blocks[2].decode(start, &run.slice(1..)), Err(Damage::Size));
    let run = flipped(&run, 999);
    assert_eq!(blocks[1].decode(start, &run), Err(Damage::Checksum));
    assert!(blocks[2].decode(start, &run).unwrap() == batches[6..]);
}

#[test]
fn every_flipped_bit_and_every_cut_is_found() {
    let (mut described, bytes) = object::encode(&batches(3, 5)).unwrap();
    for bit in 0..bytes.len() * 8 {
        assert!(object::decode(&described, flipped(&bytes, bit)).is_err());
    }
    for size in 0..bytes.len() {
        described.bytes = size as u64;
        assert!(object::decode(&described, bytes.slice(..size)).is_err());
        assert!(object::decode(&described, bytes.slice(bytes.len() - size..)).is_err());
    }
    let (described, bytes) = (sample_page(), sample(&sample_page()));
    for bit in 0..bytes.len() * 8 {
        assert!(page::decode(&described, flipped(&bytes, bit)).is_err());
        assert!(page::decode(&described, bytes.slice(..bit / 8)).is_err());
    }
}

#[test]
fn batches_with_a_gap_or_damage_make_no_segment() {
    let mut batches = batches(3, 5);
    batches.remove(1);
    assert_eq!(object::encode(&batches), Err(Damage::Malformed));
    batches[0].batch.as_mut().unwrap().crc32c ^= 1;
    assert_eq!(object::encode(&batches[..1]), Err(Damage::Checksum));
    assert_eq!(object::encode(&[]), Err(Damage::Size));
}

#[test]
fn names_sort_by_offset_and_only_exact_ones_parse() {
    let (described, _) = object::encode(&batches(3, 5)).unwrap();
    let folder = names::partition("c", 1, 0);
    let name = names::object(&folder, &described);
    assert!(names::before(&folder, 10) < name && name < names::before(&folder, 11));
    let found = names::parse(&name).unwrap();
    assert_eq!(
        (found.is_page, found.start_offset, found.end_offset),
        (false, 10, 13)
    );
    assert!(
        names::parse(&names::object(&folder, &sample_page()))
            .unwrap()
            .is_page
    );
    for other in [
        format!("{name}.bak"),
        name.replace("/00", "/"),
        names::owner("c"),
    ] {
        assert_eq!(names::parse(&other), None, "{other}");
    }
}

use chrono::DateTime;
use kelda_proto::{
    batch::{crc32c, pack},
    v1::{self, Compression, LogRecord, StoredBatch},
};
use proptest::{collection::vec, prelude::*};

use super::{
    group,
    manifest::{Encoded, Manifest, Partition, Topic},
    names, segment,
};
use crate::{Damage, Error};

const ID: &str = "20260131T120000.000Z-00ff";

/// Batches of one record each, with values of these sizes.
fn batches(start: i64, sizes: &[usize]) -> Vec<StoredBatch> {
    let batch = |(base_offset, size): (i64, &usize)| {
        let record = LogRecord {
            value: Some(vec![7; *size].into()),
            ..Default::default()
        };
        StoredBatch {
            base_offset,
            append_time_ms: 1000 + base_offset % 3,
            batch: pack(&[record], Compression::None).ok(),
            ..Default::default()
        }
    };
    (start..).zip(sizes).map(batch).collect()
}

/// A log from 5 to 9 with segments of two records that begin at `starts`.
fn manifest(starts: &[i64]) -> Manifest {
    let segments = starts
        .iter()
        .map(|it| segment::encode(&batches(*it, &[1, 1]), None).0);
    let topic = Topic {
        name: "orders".to_owned(),
        source: Encoded(v1::Topic {
            partition_count: 1,
            ..Default::default()
        }),
        schema_versions: Vec::new(),
        partitions: vec![Partition {
            log_start_offset: 5,
            end_offset: 9,
            segments: segments.collect(),
            ..Default::default()
        }],
    };
    Manifest {
        id: ID.to_owned(),
        topics: vec![topic],
        ..Default::default()
    }
}

fn each_bit_flipped(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len() * 8).map(|bit| {
        let mut flipped = bytes.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        flipped
    })
}

proptest! {
    #[test]
    fn a_segment_and_its_name_give_back_what_went_in(start in 0..1_i64 << 60, sizes in vec(0..200_000_usize, 1..8)) {
        let batches = batches(start, &sizes);
        let (described, bytes) = segment::encode(&batches, None);
        prop_assert!(segment::decode(&described, bytes) == Ok(batches));
        let name = names::segment("segments/1-2/3", &described);
        prop_assert_eq!(names::parse_segment(&name, described.bytes), Some(("segments/1-2/3", described)));
    }
}

#[test]
fn every_flipped_bit_and_every_cut_of_a_segment_is_found() {
    let (mut described, bytes) = segment::encode(&batches(5, &[3, 0, 9]), None);
    for flipped in each_bit_flipped(&bytes) {
        assert!(segment::decode(&described, flipped.into()).is_err());
    }
    let (_, other) = segment::encode(&batches(5, &[9, 0, 3]), None);
    assert_eq!(
        segment::decode(&described, other).map_err(Damage::from),
        Err(Damage::Checksum)
    );
    for size in 0..bytes.len() {
        described.bytes = size as u64;
        assert!(segment::decode(&described, bytes.slice(..size)).is_err());
        assert!(segment::decode(&described, bytes.slice(bytes.len() - size..)).is_err());
    }
}

#[test]
fn every_flipped_bit_of_a_manifest_is_found() {
    let bytes = manifest(&[4, 7]).encode();
    let decoded = Manifest::decode(ID, &bytes).unwrap();
    assert_eq!(decoded.topics[0].partitions[0].records(), 3);
    assert!(each_bit_flipped(&bytes).all(|it| Manifest::decode(ID, &it).is_err()));
}

#[test]
fn segments_that_overlap_or_lie_outside_their_log_are_refused() {
    for starts in [&[5, 6][..], &[7, 5], &[3], &[8]] {
        let decoded = Manifest::decode(ID, &manifest(starts).encode());
        assert!(matches!(decoded, Err(Error::Damaged { .. })), "{starts:?}");
    }
}

#[test]
fn nothing_of_a_later_version_is_dropped_in_silence() {
    let today = serde_json::to_string(&manifest(&[5])).unwrap();
    for (format, backup) in [
        (7, today.clone()),
        (1, today.replace(r#""quotas""#, r#""schemas":[],"quotas""#)),
        // A quota with a field 15.
        (1, today.replace(r#""quotas":[]"#, r#""quotas":["eAE="]"#)),
    ] {
        let checksum = crc32c(backup.as_bytes());
        let text = format!(r#"{{"format":{format},"crc32c":{checksum},"backup":{backup}}}"#);
        let decoded = Manifest::decode(ID, text.as_bytes());
        assert!(matches!(decoded, Err(Error::TooNew { .. })), "{text}");
    }
}

fn typed_manifest() -> Manifest {
    let mut typed = manifest(&[5]);
    typed.topics[0]
        .source
        .0
        .schema
        .get_or_insert_default()
        .version = 7;
    typed.topics[0]
        .schema_versions
        .push(Encoded(v1::SchemaVersion {
            version: 7,
            schema: Some(v1::Schema::default()),
            sha256: "ab".to_owned(),
            ..Default::default()
        }));
    typed
        .descriptor_sets
        .insert("ab".to_owned(), Encoded("set".into()));
    typed
}

#[test]
fn only_schemas_and_filters_need_format_3() {
    let with_group = |filter: &str| {
        let page = v1::GroupExport {
            filter: filter.to_owned(),
            ..Default::default()
        };
        Manifest {
            groups: vec![group::encode("workers", 0, &[page]).0],
            ..manifest(&[5])
        }
    };
    for new in [typed_manifest(), with_group("offset > 1")] {
        assert!(new.encode().starts_with(br#"{"format":3,"#));
    }
    let old = String::from_utf8(with_group("").encode().into()).unwrap();
    assert!(old.starts_with(r#"{"format":1,"#));
    for field in ["descriptor_sets", "schema_versions", "has_filter"] {
        assert!(!old.contains(field), "{old}");
    }
}

/// A version before format 4 then refuses the location, and does not prune the last backup of a cluster or a log.
#[test]
fn a_cluster_and_the_history_of_a_log_each_need_format_4() {
    let (mut with_cluster, mut with_history) = (manifest(&[5]), manifest(&[5]));
    with_cluster.cluster = Some("ab".to_owned());
    with_history.topics[0].partitions[0].since = ID.to_owned();
    for new in [with_cluster, with_history] {
        let bytes = new.encode();
        assert!(bytes.starts_with(br#"{"format":4,"#));
        assert_eq!(Manifest::decode(ID, &bytes).unwrap().encode(), bytes);
    }
}

#[test]
fn a_manifest_that_lacks_a_part_of_a_schema_is_damaged() {
    assert!(Manifest::decode(ID, &typed_manifest().encode()).is_ok());
    let (mut without_set, mut without_version) = (typed_manifest(), typed_manifest());
    without_set.descriptor_sets.clear();
    without_version.topics[0].schema_versions.clear();
    for broken in [without_set, without_version] {
        let decoded = Manifest::decode(ID, &broken.encode());
        assert!(matches!(decoded, Err(Error::Damaged { .. })));
    }
}

#[test]
fn ids_rise_although_the_clock_went_back() {
    let id = names::backup_id(DateTime::UNIX_EPOCH, Some(ID), 0);
    assert_eq!(id, "20260131T120000.001Z-0000");
}

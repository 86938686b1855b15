use kelda_proto::{batch, payload};
use proptest::{collection::vec, option, prelude::*};

use super::*;
use crate::{old_form, wire::put_bytes};

/// Whether a produce is refused, alone and as an append.
fn is_refused(request: &[u8]) -> bool {
    let mut streamed = Vec::new();
    put_bytes(2, request, &mut streamed);
    let checked = old_form::produce(request);
    assert_eq!(old_form::produce_stream(&streamed), checked);
    checked.is_err_and(|words| {
        assert!(words.contains("--legacy-port"), "{words}");
        true
    })
}

fn old_request(records: Vec<old::Record>, batch: Option<old::RecordBatch>) -> Vec<u8> {
    let request = old::ProduceRequest {
        topic: "orders".into(),
        records,
        batch,
        ..Default::default()
    };
    request.encode_to_vec()
}

fn tombstone(key: &[u8]) -> old::Record {
    old::Record {
        key: Some(Bytes::copy_from_slice(key)),
        ..Default::default()
    }
}

fn any_bytes() -> impl Strategy<Value = Option<Bytes>> {
    option::of(vec(any::<u8>(), 0..4).prop_map(Bytes::from))
}

fn any_new_record() -> impl Strategy<Value = new::LogRecord> {
    let time = || option::of(-1..2_i64);
    let parts = (any_bytes(), any_bytes(), 0..2_usize, time(), time(), time());
    parts.prop_map(
        |(key, value, headers, timestamp_ms, deliver_at_ms, ttl_ms)| new::LogRecord {
            key,
            value,
            headers: vec![new::Header::default(); headers],
            timestamp_ms,
            deliver_at_ms,
            ttl_ms,
        },
    )
}

fn any_old_record() -> impl Strategy<Value = old::Record> {
    // Keys that read as a record are the hard ones.
    let parsing = any_new_record().prop_map(|it| Some(Bytes::from(it.encode_to_vec())));
    let parts = (
        prop_oneof![any_bytes(), parsing],
        any_bytes(),
        0..2_usize,
        0..2_i64,
    );
    parts.prop_map(|(key, value, headers, timestamp_ms)| old::Record {
        key,
        value,
        headers: vec![old::Header::default(); headers],
        timestamp_ms,
    })
}

proptest! {
    #[test]
    fn old_records_are_refused_unless_there_is_one_with_at_most_a_key(records in vec(any_old_record(), 1..4)) {
        let has_more = |it: &old::Record| it.value.is_some() || !it.headers.is_empty() || it.timestamp_ms != 0;
        if records.len() > 1 || has_more(&records[0]) {
            prop_assert!(is_refused(&old_request(records, None)));
        }
    }

    #[test]
    fn todays_records_pass(records in vec(any_new_record(), 0..3)) {
        let request = new::ProduceRequest { payload: payload::records(records), ..Default::default() };
        prop_assert!(!is_refused(&request.encode_to_vec()));
    }

    #[test]
    fn a_lone_record_with_unknown_fields_passes_if_it_has_a_key_a_value_or_a_header(record in any_new_record()) {
        let has_content = record.key.is_some() || record.value.is_some() || !record.headers.is_empty();
        let with_unknown = [&record.encode_to_vec()[..], b"\x38\x01\x7a\x01x"].concat();
        prop_assert_eq!(is_refused(&old_request(vec![tombstone(&with_unknown)], None)), !has_content);
    }
}

#[test]
fn a_key_alone_is_refused_unless_it_is_also_a_record_of_todays() {
    for key in [
        "invoice-1",
        "account-1",
        "alexander",
        "pl",
        "8001",
        "h1",
        "88",
        "anna",
        "1",
        "0001",
        "\x08\x01",
    ] {
        assert!(
            is_refused(&old_request(vec![tombstone(key.as_bytes())], None)),
            "{key}"
        );
    }
    // An empty record, one with a key, and one with `ttl_ms`.
    for key in ["", "\x0a\x04anna", "01"] {
        assert!(
            !is_refused(&old_request(vec![tombstone(key.as_bytes())], None)),
            "{key}"
        );
    }
}

#[test]
fn records_beside_a_batch_are_refused() {
    let records = old_request(vec![tombstone(b"")], None);
    let batch = old_request(vec![], Some(old::RecordBatch::default()));
    assert!(is_refused(&[&records[..], &batch].concat()));
    assert!(is_refused(&[batch, records].concat()));
}

#[test]
fn a_batch_is_refused_with_the_old_number_of_its_compression_only() {
    use new::Compression::{Gzip, Lz4, None, Zstd};

    for (compression, old_number) in [(None, 0), (Lz4, 1), (Zstd, 2), (Gzip, 3)] {
        let packed = batch::pack(&[new::LogRecord::default()], compression).unwrap();
        for number in 0..=4 {
            let batch = old::RecordBatch {
                compression: number,
                records: packed.records.clone(),
                ..Default::default()
            };
            let is_old = number == old_number && compression != None;
            assert_eq!(is_refused(&old_request(vec![], Some(batch))), is_old);
        }
    }
}

#[test]
fn a_fetch_is_refused_with_a_number_for_its_start() {
    let old = old::FetchRequest {
        offset: 5,
        ..Default::default()
    };
    let refused = old_form::fetch(&old.encode_to_vec()).unwrap_err();
    assert!(refused.contains("--legacy-port"));
    let new = new::FetchRequest {
        start: Some(new::StartPosition::at(5)),
        partition: 3,
        wait_ms_max: 3,
        ..Default::default()
    };
    assert_eq!(old_form::fetch(&new.encode_to_vec()), Ok(()));
}

#[test]
fn the_legacy_port_refuses_fields_that_only_today_has() {
    let produce = new::ProduceRequest {
        topic_id: Some(7),
        ..Default::default()
    };
    let greet = |topic_id, with_updates| {
        let hello = new::produce_stream_request::Message::Hello(new::ProduceHello {
            topic_id,
            with_updates,
            ..Default::default()
        });
        let hello = new::ProduceStreamRequest {
            message: Some(hello),
        };
        request::<()>(&call("ProduceService/ProduceStream"), &hello)
    };
    let trim = new::DeleteRecordsRequest {
        partitions: vec![new::PartitionTrim::all(0)],
        ..Default::default()
    };
    for refused in [
        request::<()>(&call("ProduceService/Produce"), &produce),
        greet(Some(7), false),
        greet(None, true),
        request::<()>(&call("TopicService/DeleteRecords"), &trim),
    ] {
        assert!(refused.unwrap_err().message().contains("use --port"));
    }
}

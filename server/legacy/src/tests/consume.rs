use tonic::Code;

use super::*;

const FETCH: &str = "ConsumeService/Fetch";
const CONSUME: &str = "ConsumeService/Consume";

#[test]
fn a_fetch_starts_at_its_offset_also_at_zero() {
    for offset in [0, 5, -1] {
        let sent = old::FetchRequest {
            topic: "orders".into(),
            partition: 2,
            offset,
            max_wait_ms: 10,
            min_bytes: 20,
            max_bytes: 30,
            format: 2,
        };
        let expected = new::FetchRequest {
            topic: "orders".into(),
            partition: 2,
            start: Some(new::StartPosition::at(offset)),
            wait_ms_max: 10,
            bytes_min: 20,
            bytes_max: 30,
            format: 2,
            ..Default::default()
        };
        let got: new::FetchRequest = request(&call(FETCH), &sent).unwrap();
        assert_eq!(got, expected);
    }
}

/// A batch of each compression. Their other numbers are those of compressions too, and must stay.
fn batches() -> (Vec<new::StoredBatch>, Vec<old::StoredBatch>) {
    let pair = |(new, old)| {
        let new = new::StoredBatch {
            base_offset: 1,
            append_time_ms: 2,
            batch: Some(new::RecordBatch {
                compression: new,
                record_count: 3,
                crc32c: 4,
                records: vec![8; 300].into(),
            }),
            ..Default::default()
        };
        let old = old::StoredBatch {
            base_offset: 1,
            append_time_ms: 2,
            batch: Some(old::RecordBatch {
                compression: old,
                record_count: 3,
                crc32c: 4,
                records: vec![8; 300].into(),
            }),
        };
        (new, old)
    };
    [(0, 0), (1, 0), (2, 1), (3, 2), (4, 3)]
        .map(pair)
        .into_iter()
        .unzip()
}

fn records() -> (Vec<new::ConsumedRecord>, Vec<old::ConsumedRecord>) {
    let new = new::ConsumedRecord {
        offset: 2,
        record: Some(new::LogRecord {
            value: Some("v".into()),
            timestamp_ms: Some(3),
            ..Default::default()
        }),
        ..Default::default()
    };
    let old = old::ConsumedRecord {
        offset: 2,
        record: Some(old::Record {
            value: Some("v".into()),
            timestamp_ms: 3,
            ..Default::default()
        }),
    };
    (vec![new], vec![old])
}

#[test]
fn fetched_batches_have_the_old_compressions() {
    let sent = new::FetchResponse {
        records: records().0,
        batches: batches().0,
        next_offset: 1,
        log_start_offset: 2,
        end_offset: 3,
        topic_id: 7,
        ..Default::default()
    };
    let expected = old::FetchResponse {
        records: records().1,
        batches: batches().1,
        next_offset: 1,
        log_start_offset: 2,
        end_offset: 3,
    };
    assert_eq!(
        response::<old::FetchResponse>(&call(FETCH), &sent),
        expected
    );
    assert_eq!(
        response::<new::FetchResponse>(&call(FETCH), &sent).topic_id,
        0
    );
}

fn event(event: new::consume_response::Event) -> Vec<u8> {
    let event = Some(event);
    new::ConsumeResponse { event }.encode_to_vec()
}

#[test]
fn streamed_batches_have_the_old_compressions_and_keep_their_length() {
    let sent = event(new::consume_response::Event::Records(new::ConsumeRecords {
        partition: 1,
        records: records().0,
        batches: batches().0,
        next_offset: 2,
        end_offset: 3,
        end_age_ms: 4,
        throttled_ms: 5,
        schema_version: 6,
        ..Default::default()
    }));
    let expected = old::consume_response::Event::Records(old::consume_response::Records {
        partition: 1,
        records: records().1,
        batches: batches().1,
        next_offset: 2,
        end_offset: 3,
    });
    let length = sent.len();
    let got = read(call(CONSUME).responses(messages(&[sent]))).unwrap();
    assert_eq!(got[0].len(), length);
    assert_eq!(only::<old::ConsumeResponse>(got).event, Some(expected));
}

#[test]
fn a_stream_that_follows_all_partitions_names_those_of_its_start() {
    for (topic, follow, named, expected) in [
        ("orders", true, &[][..], &[0, 1, 2][..]),
        ("orders", true, &[1], &[1]),
        ("orders", false, &[], &[]),
        ("unknown", true, &[], &[]),
    ] {
        let start = |partition: &i32| old::PartitionStart {
            partition: *partition,
            start: None,
        };
        let sent = |partitions: &[i32]| old::ConsumeRequest {
            topic: topic.into(),
            follow,
            partitions: partitions.iter().map(start).collect(),
            start: Some(old::StartPosition::default()),
            max_message_bytes: 9,
            ..Default::default()
        };
        let got: old::ConsumeRequest = request(&call(CONSUME), &sent(named)).unwrap();
        assert_eq!(got, sent(expected));
    }
}

#[test]
fn a_stream_that_hears_of_added_partitions_ends_so_that_its_client_resumes() {
    use new::consume_response::Event::{Heartbeat, PartitionsAdded};
    let sent = [
        PartitionsAdded(Default::default()),
        Heartbeat(Default::default()),
    ];
    let got = block_on(
        call(CONSUME)
            .responses(messages(&sent.map(event)))
            .collect(),
    )
    .unwrap();
    let end = got.trailers().and_then(Status::from_header_map).unwrap();
    assert_eq!(end.code(), Code::Unavailable);
    assert!(got.to_bytes().is_empty());
}

use kelda_proto::payload;

use super::*;
use crate::old::{produce_stream_request as sent, produce_stream_response as got};

const PRODUCE: &str = "ProduceService/Produce";
const STREAM: &str = "ProduceService/ProduceStream";

fn records() -> (Vec<old::Record>, Vec<new::LogRecord>) {
    let old = vec![
        old::Record {
            key: Some("invoice-1".into()),
            value: Some("paid".into()),
            headers: vec![old::Header {
                key: "h".into(),
                value: "1".into(),
            }],
            timestamp_ms: 17,
        },
        old::Record {
            key: Some("".into()),
            ..Default::default()
        },
        old::Record::default(),
    ];
    let new = vec![
        new::LogRecord {
            key: Some("invoice-1".into()),
            value: Some("paid".into()),
            headers: vec![new::Header {
                key: "h".into(),
                value: "1".into(),
                null_value: false,
            }],
            timestamp_ms: Some(17),
            ..Default::default()
        },
        new::LogRecord {
            key: Some("".into()),
            ..Default::default()
        },
        new::LogRecord::default(),
    ];
    (old, new)
}

#[test]
fn a_request_keeps_all_that_it_says() {
    let (old_records, new_records) = records();
    let sent = old::ProduceRequest {
        topic: "orders".into(),
        partition: Some(0),
        records: old_records,
        batch: None,
        acks: 2,
        session: Some(old::ProducerSession {
            id: "till".into(),
            epoch: 3,
            sequence: 4,
        }),
        expected_offset: Some(0),
    };
    let expected = new::ProduceRequest {
        topic: "orders".into(),
        partition: Some(0),
        payload: payload::records(new_records),
        acks: 2,
        session: Some(new::ProducerSession {
            id: "till".into(),
            epoch: 3,
            sequence: 4,
        }),
        expected_offset: Some(0),
        ..Default::default()
    };
    let got: new::ProduceRequest = request(&call(PRODUCE), &sent).unwrap();
    assert_eq!(got, expected);
}

#[test]
fn a_timestamp_of_zero_and_unknown_fields_get_no_new_meaning() {
    // A record with a value, timestamp 0, and fields 5 and 6; then field 9 of the request.
    let sent = b"\x1a\x09\x12\x01v\x20\x00\x28\x01\x30\x01\x48\x07".to_vec();
    let got: new::ProduceRequest = only(read(call(PRODUCE).requests(messages(&[sent]))).unwrap());
    let record = new::LogRecord {
        value: Some("v".into()),
        ..Default::default()
    };
    assert_eq!(
        (got.payload, got.topic_id),
        (payload::records(vec![record]), None)
    );
}

#[test]
fn compressions_get_their_new_numbers_and_unknown_ones_stay_unknown() {
    for (old, new) in [
        (0, 1),
        (1, 2),
        (2, 3),
        (3, 4),
        (4, -4),
        (-1, -1),
        (i32::MIN, -i32::MAX),
    ] {
        let sent = old::ProduceRequest {
            batch: Some(old::RecordBatch {
                compression: old,
                record_count: 2,
                crc32c: 9,
                records: "frame".into(),
            }),
            ..Default::default()
        };
        let expected = payload::batch(new::RecordBatch {
            compression: new,
            record_count: 2,
            crc32c: 9,
            records: "frame".into(),
        });
        let got: new::ProduceRequest = request(&call(PRODUCE), &sent).unwrap();
        assert_eq!(got.payload, expected);
    }
}

#[test]
fn of_records_and_a_batch_together_neither_is_stored() {
    let sent = old::ProduceRequest {
        records: records().0,
        batch: Some(old::RecordBatch::default()),
        ..Default::default()
    };
    let got: new::ProduceRequest = request(&call(PRODUCE), &sent).unwrap();
    assert_eq!(got.payload, None);
}

#[test]
fn records_in_todays_form_are_refused() {
    let sent = new::ProduceRequest {
        payload: payload::records(records().1),
        ..Default::default()
    };
    let refused = request::<new::ProduceRequest>(&call(PRODUCE), &sent).unwrap_err();
    assert!(refused.message().ends_with("use --port"), "{refused:?}");
}

#[test]
fn a_stream_keeps_epoch_and_sequence_only_with_a_session() {
    for (session_id, epoch, sequence) in [("till", 3, 4), ("", 0, 0)] {
        let (old_records, new_records) = records();
        let hello = sent::Message::Hello(sent::Hello {
            topic: "orders".into(),
            acks: 1,
            session_id: session_id.into(),
            session_epoch: 3,
            without_sequences: true,
        });
        let append = sent::Message::Append(sent::Append {
            correlation_id: 9,
            partition: Some(0),
            records: old_records,
            batch: None,
            sequence: 4,
            expected_offset: Some(0),
        });
        let sent = [hello, append].map(|it| old::ProduceStreamRequest { message: Some(it) });
        let got = read(call(STREAM).requests(messages(&sent.map(|it| it.encode_to_vec()))));
        let decode = |it| {
            new::ProduceStreamRequest::decode(it)
                .unwrap()
                .message
                .unwrap()
        };
        let got: Vec<_> = got.unwrap().into_iter().map(decode).collect();
        let hello = new::produce_stream_request::Message::Hello(new::ProduceHello {
            topic: "orders".into(),
            acks: 1,
            session_id: session_id.into(),
            session_epoch: epoch,
            without_sequences: true,
            ..Default::default()
        });
        let append = new::produce_stream_request::Message::Append(new::ProduceAppend {
            correlation_id: 9,
            partition: Some(0),
            payload: payload::records(new_records),
            sequence,
            expected_offset: Some(0),
        });
        assert_eq!(got, [hello, append]);
    }
}

fn answer(message: new::produce_stream_response::Message) -> new::ProduceStreamResponse {
    let message = Some(message);
    new::ProduceStreamResponse { message }
}

fn old_answer(message: got::Message) -> old::ProduceStreamResponse {
    let message = Some(message);
    old::ProduceStreamResponse { message }
}

#[test]
fn an_offset_that_is_not_known_is_minus_one() {
    for (offset, time, old_offset, old_time) in [(Some(0), Some(8), 0, 8), (None, None, -1, 0)] {
        let sent = new::ProduceResponse {
            partitions: vec![new::PartitionAck {
                partition: 2,
                base_offset: offset,
                record_count: 3,
                duplicate: true,
                append_time_ms: time,
                record_indexes: vec![4, 5],
            }],
            acks: 2,
            topic_id: 7,
        };
        let expected = old::ProduceResponse {
            partitions: vec![old::PartitionAck {
                partition: 2,
                base_offset: old_offset,
                record_count: 3,
                duplicate: true,
                append_time_ms: old_time,
                record_indexes: vec![4, 5],
            }],
            acks: 2,
        };
        assert_response(&call(PRODUCE), &sent, &expected);
        let ack = new::produce_stream_response::Message::Ack(new::ProduceAck {
            correlation_id: 9,
            result: Some(new::produce_ack::Result::Ok(sent)),
            throttled_ms: 5,
            invalid_records: Vec::new(),
        });
        let expected = got::Message::Ack(got::Ack {
            correlation_id: 9,
            result: Some(got::ack::Result::Ok(expected)),
        });
        assert_response(&call(STREAM), &answer(ack), &old_answer(expected));
    }
}

#[test]
fn a_welcome_has_the_limits_of_the_broker() {
    let welcome = new::produce_stream_response::Message::Welcome(new::ProduceWelcome {
        window: 32,
        limits: Some(new::Limits {
            record_bytes_max: 20,
            batch_bytes_max: 50,
            request_bytes_max: 60,
            partition_sessions_max: 70,
            ..Default::default()
        }),
        partition_count: 3,
        last_sequences: vec![new::PartitionSequence {
            partition: 1,
            last_sequence: 2,
        }],
        topic_id: 7,
        schema_version: 1,
    });
    let expected = got::Message::Welcome(got::Welcome {
        window: 32,
        limits: Some(old::Limits {
            record_bytes_max: 1 << 20,
            batch_bytes_max: 8 << 20,
            request_bytes_max: 60,
            ..Default::default()
        }),
        partition_count: 3,
        last_sequences: vec![old::PartitionSequence {
            partition: 1,
            last_sequence: 2,
        }],
    });
    assert_response(&call(STREAM), &answer(welcome), &old_answer(expected));
}

#[test]
fn a_note_about_a_quota_is_left_out() {
    use new::produce_stream_response::Message::{Ack, Throttled};
    let sent = [Throttled(Default::default()), Ack(Default::default())];
    let got = read(call(STREAM).responses(messages(&sent.map(|it| answer(it).encode_to_vec()))));
    let got: old::ProduceStreamResponse = only(got.unwrap());
    assert!(matches!(got.message, Some(got::Message::Ack(_))));
}

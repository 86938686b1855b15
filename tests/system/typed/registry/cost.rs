//! A request that runs out of fuel calls no valid record invalid.

use kelda_proto::batch;

use super::*;
use crate::typed::fixtures::compile;

const SOURCE: &str = "syntax = 'proto3'; import 'buf/validate/validate.proto';
    message M { M next = 1; bytes blob = 2 [(buf.validate.field).bytes.max_len = 2000000]; }";

fn delimited(number: u32, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(number, &payload.to_vec(), &mut bytes);
    bytes
}

/// A valid message in parts. Joining them takes much fuel and little time.
fn costly() -> v1::LogRecord {
    let split = |inner: Vec<u8>, _| [delimited(1, &inner), delimited(1, b"\x12\0")].concat();
    raw((0..3).fold(delimited(2, &vec![0; 1_000_000]), split))
}

#[tokio::test]
async fn records_beyond_the_fuel_of_a_request_are_neither_named_nor_counted() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create_typed(channel, TOPIC, 1, compile(SOURCE, "M")).await;
    let send = |key: &str, records: &[v1::LogRecord]| {
        let request = v1::ProduceRequest {
            payload: payload::batch(batch::pack(records, v1::Compression::Zstd).unwrap()),
            idempotency_key: key.to_owned(),
            ..request(TOPIC, Vec::new())
        };
        produce(channel, request)
    };
    let mut records = vec![costly(); 12];
    let metadata = refused(send("all", &records).await, ErrorReason::TooManyRecords);
    let limit: usize = metadata["limit_records"].parse().unwrap();
    let fewer = send("", &records[..limit]).await.unwrap();
    assert_eq!(fewer.partitions[0].base_offset, Some(0));

    for (mode, is_duplicate) in [
        (ValidationMode::Count, false),
        (ValidationMode::Enforce, true),
    ] {
        set_validation(channel, TOPIC, mode).await;
        let produced = send("all", &records).await.unwrap();
        assert_eq!(produced.partitions[0].duplicate, is_duplicate);
    }
    assert_eq!(counts(channel).await, [4 * limit as i64, 0, 0]);

    records[1] = raw("garbage");
    let metadata = refused(send("", &records).await, ErrorReason::InvalidRecord);
    assert_eq!([&*metadata["record_index"], &*metadata["count"]], ["1"; 2]);
}

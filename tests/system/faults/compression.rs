//! gRPC's own compression, as libraries use it, and what they would never send.

use std::io::{Read as _, Write as _};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use kelda_proto::{
    payload,
    v1::{self, ErrorReason},
};
use kelda_server::config::Config;
use prost::Message as _;
use tonic::Code;

use super::transport::{
    CONSUME, FETCH, PRODUCE, PRODUCE_STREAM, begin, call, framed, plain_connection,
};
use support::{
    TestNode, assert_refused, config,
    orders::{self, Orders, TOPIC},
    record,
};

const ENCODINGS: [&str; 2] = ["gzip", "zstd"];
const MIB: usize = 1 << 20;

/// A compressed message with its prefix.
fn compressed(encoding: &str, message: &[u8]) -> Vec<u8> {
    let mut frame = framed(&if encoding == "gzip" {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(message).unwrap();
        encoder.finish().unwrap()
    } else {
        zstd::encode_all(message, 1).unwrap()
    });
    frame[0] = 1;
    frame
}

/// The plain messages of a response, and how many of them came compressed.
async fn responses(
    node: &TestNode,
    path: &str,
    headers: &[(&str, &str)],
    body: Vec<u8>,
) -> (Vec<Vec<u8>>, usize) {
    let connection = plain_connection(node).await;
    let (response, _stream) = begin(&connection, path, headers, body.into(), true).await;
    let (head, mut body) = response.await.unwrap().into_parts();
    assert_eq!(head.headers.get("grpc-message"), None);
    let mut bytes = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.unwrap();
        body.flow_control().release_capacity(data.len()).unwrap();
        bytes.extend(data);
    }
    let trailers = body.trailers().await.unwrap().unwrap();
    assert_eq!(trailers["grpc-status"], "0", "{trailers:?}");
    let (mut rest, mut messages, mut count) = (&bytes[..], Vec::new(), 0);
    while let Some((&[flag, ref length @ ..], after)) = rest.split_first_chunk::<5>() {
        let message;
        (message, rest) = after.split_at(u32::from_be_bytes(*length) as usize);
        count += usize::from(flag);
        let mut plain = Vec::new();
        if flag == 0 {
            plain.extend(message);
        } else if head.headers["grpc-encoding"] == "gzip" {
            GzDecoder::new(message).read_to_end(&mut plain).unwrap();
        } else {
            plain = zstd::decode_all(message).unwrap();
        }
        messages.push(plain);
    }
    (messages, count)
}

fn produce_of(value: &str) -> Vec<u8> {
    let request = v1::ProduceRequest {
        payload: payload::records(vec![record(value)]),
        ..orders::good()
    };
    request.encode_to_vec()
}

#[tokio::test]
async fn a_client_that_compresses_gets_compressed_responses_if_it_accepts_them() {
    let mut orders = Orders::start().await;
    let value = "compressible ".repeat(50_000);
    for encoding in ENCODINGS {
        let headers = [
            ("grpc-encoding", encoding),
            ("grpc-accept-encoding", "identity, zstd,gzip"),
        ];
        let fetch = orders::fetch(orders.end());
        let consume = v1::ConsumeRequest {
            topic: TOPIC.to_owned(),
            ..Default::default()
        };
        let body = compressed(encoding, &produce_of(&value));
        responses(&orders.node, PRODUCE, &headers, body).await;
        orders.note(&value);
        for (path, request) in [
            (FETCH, fetch.encode_to_vec()),
            (CONSUME, consume.encode_to_vec()),
        ] {
            let body = compressed(encoding, &request);
            let (plain, count) = responses(&orders.node, path, &headers[..1], body.clone()).await;
            assert_eq!(count, 0, "{path}");
            let (found, count) = responses(&orders.node, path, &headers, body).await;
            assert!(count > 0, "{path}");
            let large = |it: &&Vec<u8>| it.len() > value.len();
            assert!(plain.iter().any(|it| large(&it)));
            assert!(found.iter().filter(large).eq(plain.iter().filter(large)));
        }
    }
    orders.check().await;
}

#[tokio::test]
async fn a_stream_may_mix_compressed_and_plain_messages() {
    use v1::produce_stream_request::Message;

    let mut orders = Orders::start().await;
    let encoded = |message| {
        let message = Some(message);
        v1::ProduceStreamRequest { message }.encode_to_vec()
    };
    let append = |value| {
        encoded(Message::Append(v1::ProduceAppend {
            partition: Some(0),
            payload: payload::records(vec![record(value)]),
            ..Default::default()
        }))
    };
    let hello = encoded(Message::Hello(v1::ProduceHello {
        topic: TOPIC.to_owned(),
        ..Default::default()
    }));
    for encoding in ENCODINGS {
        let body = [
            compressed(encoding, &hello),
            framed(&append("a")),
            compressed(encoding, &append("b")),
            framed(&append("c")),
        ];
        let headers = [("grpc-encoding", encoding)];
        responses(&orders.node, PRODUCE_STREAM, &headers, body.concat()).await;
        for value in ["a", "b", "c"] {
            orders.note(value);
        }
    }
    orders.check().await;
}

#[tokio::test]
async fn decompressed_bytes_count_in_the_limits_and_the_budget() {
    let small = Config {
        receive_bytes: 34 * MIB,
        ..config(None)
    };
    let mut orders = Orders::create_on(TestNode::start(small).await).await;
    let connection = plain_connection(&orders.node).await;
    let invalid = Code::InvalidArgument;
    let refused = async |encoding, path, body, code, reason| {
        let status = call(&connection, path, &[("grpc-encoding", encoding)], body).await;
        assert_refused(&status, code, reason);
    };
    for encoding in ENCODINGS {
        let whole = compressed(encoding, &produce_of("bad"));
        let mut short = framed(&whole[5..whole.len() - 2]);
        short[0] = 1;
        for (body, reason) in [
            (
                whole[..whole.len() - 1].to_vec(),
                ErrorReason::MalformedRequest,
            ),
            (short, ErrorReason::MalformedRequest),
            (vec![1, 0], ErrorReason::MalformedRecords),
        ] {
            refused(encoding, PRODUCE, body, invalid, reason).await;
        }
        let (health, body) = (
            "/grpc.health.v1.Health/Check",
            compressed(encoding, &[0; 5000]),
        );
        refused(encoding, health, body, invalid, ErrorReason::BatchTooLarge).await;
    }
    let bomb = compressed("gzip", &vec![0; 17 * MIB]);
    refused("gzip", PRODUCE, bomb, invalid, ErrorReason::BatchTooLarge).await;
    // With the window of its decoder, this needs more than the half that a connection gets.
    let (large, full) = (
        compressed("zstd", &vec![0; 15 * MIB]),
        Code::ResourceExhausted,
    );
    refused("zstd", PRODUCE, large, full, ErrorReason::Overloaded).await;
    orders.check().await;
}

//! Records of 200 bytes and ten fields, their topics, and a producer that costs almost nothing.

use std::{fs, path::Path, time::Instant};

use anyhow::{Result, bail, ensure};
use kelda_proto::{
    batch, payload,
    v1::{self, produce_ack, produce_stream_request, produce_stream_response},
};
use prost::Message as _;

use crate::{
    broker::Broker,
    cases::block_on,
    client::Client,
    grpc::{self, Connection, PRODUCE},
};

pub(super) const TOPIC: &str = "orders";
/// One record in a hundred matches.
pub(super) const FILTER: &str = "value.total > 9900";
const VALUE_BYTES: usize = 200;
/// About 64 KiB.
const BATCH_RECORDS: i32 = 300;
const IN_FLIGHT: u64 = 16;

/// How much the broker knows about the records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Typing {
    Untyped,
    Typed,
    FiveRules,
}

/// The message of `order.proto`.
#[derive(prost::Message)]
struct Order {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    email: String,
    #[prost(int64, tag = "3")]
    total: i64,
    #[prost(string, tag = "4")]
    currency: String,
    #[prost(int32, tag = "5")]
    quantity: i32,
    #[prost(double, tag = "6")]
    weight: f64,
    #[prost(bool, tag = "7")]
    paid: bool,
    #[prost(int64, tag = "8")]
    create_time_ms: i64,
    #[prost(string, tag = "9")]
    sku: String,
    #[prost(string, tag = "10")]
    note: String,
}

pub(super) fn create_topic(client: &Client<'_>, directory: &Path, typing: Typing) -> Result<()> {
    if typing == Typing::Untyped {
        return client.create_topic(TOPIC);
    }
    let lines = include_str!("order.proto")
        .lines()
        .map(|line| match line.split_once(" [") {
            Some((field, _)) if typing == Typing::Typed => format!("{field};\n"),
            _ => format!("{line}\n"),
        });
    let file = directory.join("order.proto");
    fs::write(&file, lines.collect::<String>())?;
    client.create_typed(TOPIC, &file, "Order")
}

/// Fails unless the broker refuses exactly the values that it should.
pub(super) fn ensure_validation(broker: &Broker, typing: Typing) -> Result<()> {
    block_on(async {
        let connection = Connection::open(broker.address()).await?;
        // One byte is no message, and an empty message breaks the rules.
        for (bytes, is_valid) in [
            (1, typing == Typing::Untyped),
            (0, typing != Typing::FiveRules),
        ] {
            let request = grpc::append(TOPIC, vec![grpc::record(None, bytes)]);
            let response = connection.unary::<()>(PRODUCE, &request).await;
            ensure!(
                response.is_ok() == is_valid,
                "a value of {bytes} bytes got {response:?}"
            );
        }
        Ok(())
    })
}

/// Sends one packed batch again and again while `goes_on` says so of the records sent. Returns the records and the seconds.
pub(super) fn produce(broker: &Broker, goes_on: impl Fn(u64) -> bool) -> Result<(f64, f64)> {
    use produce_stream_request::Message::{Append, Hello};
    use produce_stream_response::Message::Ack;

    let records: Vec<_> = (0..BATCH_RECORDS).map(record).collect();
    let batch = batch::pack(&records, v1::Compression::None)?;
    let request = |message| v1::ProduceStreamRequest {
        message: Some(message),
    };
    let hello = request(Hello(v1::ProduceHello {
        topic: TOPIC.to_owned(),
        ..Default::default()
    }));
    block_on(async {
        let connection = Connection::open(broker.address()).await?;
        let mut call = connection
            .begin("ProduceService/ProduceStream", &hello, false)
            .await?;
        let start = Instant::now();
        let (mut sent, mut acked) = (0, 0);
        loop {
            while sent - acked < IN_FLIGHT && goes_on(sent * BATCH_RECORDS as u64) {
                sent += 1;
                call.send(&request(Append(v1::ProduceAppend {
                    correlation_id: sent,
                    partition: Some(0),
                    payload: payload::batch(batch.clone()),
                    ..Default::default()
                })));
            }
            if sent == acked {
                return Ok((
                    acked as f64 * f64::from(BATCH_RECORDS),
                    start.elapsed().as_secs_f64(),
                ));
            }
            match call
                .next::<v1::ProduceStreamResponse>()
                .await?
                .and_then(|it| it.message)
            {
                Some(Ack(ack)) if matches!(ack.result, Some(produce_ack::Result::Ok(_))) => {
                    acked += 1;
                }
                Some(Ack(ack)) => bail!("an append failed: {:?}", ack.result),
                Some(_) => {}
                None => bail!("the stream ended before its acks"),
            }
        }
    })
}

fn record(number: i32) -> v1::LogRecord {
    let mixed = number.wrapping_mul(0x61c8_8647);
    let mut order = Order {
        id: format!("{mixed:08x}-7c1e-4a5b-9d3f-{mixed:08x}{number:04x}"),
        email: format!("customer{number}@example.com"),
        total: i64::from(number % 100 + 1) * 100,
        currency: "EUR".to_owned(),
        quantity: number + 1,
        weight: f64::from(number) + 0.5,
        paid: true,
        create_time_ms: 1_800_000_000_000 + i64::from(number),
        sku: format!("SKU-{}", number * 7919),
        note: "x".to_owned(),
    };
    order.note = "x".repeat(1 + VALUE_BYTES - order.encoded_len());
    v1::LogRecord {
        value: Some(order.encode_to_vec().into()),
        ..Default::default()
    }
}

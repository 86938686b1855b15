//! Producers.

use std::time::Duration;

use kelda_client::v1::{Header, LogRecord};
use kelda_client::{AppendOptions, Client, Error, Producer, ProducerOptions, RecordValue as _};
use opentelemetry::trace::{FutureExt as _, SpanContext, TraceContextExt as _, TraceState};
use opentelemetry::{Context, SpanId, TraceFlags, TraceId};
use serde_json::{Value, json};

use crate::wire::{self, Request};
use crate::{Answer, say};

pub(crate) async fn open(client: &Client, request: &Request) -> Result<Producer, Error> {
    let defaults = ProducerOptions::default();
    let options = ProducerOptions {
        compression: request.compression(),
        linger: wire::duration(request.linger_ms, defaults.linger),
        batch_bytes: request.batch_bytes.unwrap_or(defaults.batch_bytes),
        buffer_bytes: request.buffer_bytes,
        delivery_timeout: wire::duration(request.delivery_timeout_ms, defaults.delivery_timeout),
        ..defaults
    };
    client.producer(&request.topic, options).await
}

pub(crate) async fn send(producer: &Producer, request: Request) -> Value {
    let mut deliveries = Vec::new();
    let sending = async {
        for record in request.records {
            deliveries.push(match request.partition {
                Some(partition) => producer.send_to(partition, record.into()).await,
                None => producer.send(record.into()).await,
            });
        }
    };
    let context = request.traceparent.as_deref().and_then(context);
    sending.with_context(context.unwrap_or_default()).await;
    say(&json!({"id": request.id, "event": "accepted"}));
    let mut results = Vec::new();
    for delivery in deliveries {
        results.push(match async { delivery?.await }.await {
            Ok(at) => json!({"partition": at.partition, "offset": at.offset}),
            Err(error) => json!({"error": wire::error(&error)}),
        });
    }
    json!({"results": results})
}

pub(crate) async fn append(client: &Client, request: Request) -> Answer {
    let mut options = AppendOptions::default();
    if let Some(partition) = request.partition {
        options = options.partition(partition);
    }
    if let Some(key) = request.idempotency_key {
        options = options.idempotency_key(key);
    }
    if let Some(offset) = request.expected_offset {
        options = options.expected_offset(offset.cast_unsigned());
    }
    let records = request.records.into_iter().map(LogRecord::from).collect();
    let context = request.traceparent.as_deref().and_then(context);
    let appending = client.append(&request.topic, records, options);
    let appended = appending.with_context(context.unwrap_or_default()).await?;
    let results = appended.receipts.iter();
    let results = results.map(|at| json!({"partition": at.partition, "offset": at.offset}));
    Ok(json!({"results": results.collect::<Value>(), "duplicate": appended.duplicate}))
}

pub(crate) async fn send_value(producer: &Producer, request: Request) -> Result<(), Error> {
    let record = match request.format.as_str() {
        "text" => LogRecord::from_text(request.text),
        "json" => LogRecord::from_json(&json!({"text": request.text}))?,
        _ => LogRecord::from_protobuf(&Header {
            key: request.text,
            ..Header::default()
        }),
    };
    producer.send(record).await?.await.map(drop)
}

/// Wrong shapes, types and names do not compile, which leaves values out of range.
pub(crate) async fn wrong_calls(producer: &Producer) -> Value {
    let expired = LogRecord {
        ttl_ms: Some(-1),
        ..LogRecord::default()
    };
    let calls = [
        ("a negative time to live", producer.send(expired).await),
        (
            "a missing partition",
            producer.send_to(u32::MAX, LogRecord::default()).await,
        ),
    ];
    let calls = calls
        .map(|(call, sent)| json!({"call": call, "error": sent.as_ref().err().map(wire::error)}));
    json!({"calls": calls})
}

pub(crate) async fn close(producer: &Producer, request: &Request) -> Result<(), Error> {
    let timeout = wire::duration(request.timeout_ms, Duration::MAX);
    producer.close_within(timeout).await.map(drop)
}

fn context(traceparent: &str) -> Option<Context> {
    let mut fields = traceparent.split('-').skip(1);
    let span = SpanContext::new(
        TraceId::from_hex(fields.next()?).ok()?,
        SpanId::from_hex(fields.next()?).ok()?,
        TraceFlags::new(u8::from_str_radix(fields.next()?, 16).ok()?),
        true,
        TraceState::NONE,
    );
    Some(Context::new().with_remote_span_context(span))
}

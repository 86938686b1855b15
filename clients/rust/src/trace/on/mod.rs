//! Spans by the messaging conventions, from the global tracer provider. Without one, contexts only pass through.

use std::borrow::Borrow;

use kelda_proto::v1::{Header, LogRecord};
use opentelemetry::global::{self, BoxedSpan};
use opentelemetry::trace::{
    FutureExt as _, Link, Span as _, SpanBuilder, SpanContext, SpanKind, Status,
    TraceContextExt as _, TraceState,
};
use opentelemetry::{Context, KeyValue, SpanId, TraceFlags, TraceId};

use super::{TRACEPARENT, TRACESTATE, fields, header, is_traced};
use crate::error::Error;
use crate::member::{Job, Verdict};
use crate::producer::{Delivery, RecordPosition};

const TRACER: &str = "kelda-client";
const PARTITION: &str = "messaging.destination.partition.id";

/// The span `send <topic>` of one record.
pub(crate) struct Sending(BoxedSpan);

impl Sending {
    /// Starts the span, and returns the record with its `traceparent` and `tracestate`. Nothing outside of a trace: that costs one
    /// look at a thread-local value.
    pub(crate) fn start(topic: &str, record: &LogRecord) -> Option<(Sending, LogRecord)> {
        if !Context::map_current(|context| context.span().span_context().is_valid()) {
            return None;
        }
        let span = builder("send", topic, [])
            .with_kind(SpanKind::Producer)
            .start(&global::tracer(TRACER));
        let mut record = record.clone();
        if !is_traced(&record) {
            let parent = format(span.span_context());
            record.headers.push(Header::new(TRACEPARENT, parent));
            let state = span.span_context().trace_state().header();
            if !state.is_empty() && header(&record, TRACESTATE).is_none() {
                record.headers.push(Header::new(TRACESTATE, state));
            }
        }
        Some((Sending(span), record))
    }

    /// Ends the span when the record has its result. Only a span that is recorded gets a task for that.
    pub(crate) fn end_with(self, taken: Result<&Delivery, &Error>) {
        if !self.0.is_recording() {
            return;
        }
        let taken = taken.map(Delivery::for_trace).map_err(Error::clone);
        tokio::spawn(async move {
            let result = async { taken?.await }.await;
            self.end(result.as_ref().copied());
        });
    }

    pub(crate) fn end(self, result: Result<RecordPosition, &Error>) {
        let Sending(mut span) = self;
        match result {
            Ok(at) => span.set_attribute(KeyValue::new(PARTITION, at.partition.to_string())),
            Err(error) => {
                let kind = error.reason_name().map(str::to_owned);
                let kind = kind.unwrap_or_else(|| format!("{:?}", error.code()));
                span.set_attribute(KeyValue::new("error.type", kind));
                span.set_status(Status::error(error.to_string()));
            }
        }
    }
}

/// The span `process <topic>` of one job.
pub(crate) struct Processing(Context);

impl Processing {
    /// Starts the span: linked to the context of each record, and below that of a single one.
    pub(crate) fn start(group: &str, job: &Job) -> Processing {
        let records = job.records.iter();
        let senders: Vec<_> = records.filter_map(|it| sender(&it.record)).collect();
        let parent = match senders.as_slice() {
            [only] if job.records.len() == 1 => {
                Context::current().with_remote_span_context(only.clone())
            }
            _ => Context::current(),
        };
        let attributes = [
            KeyValue::new("messaging.consumer.group.name", group.to_owned()),
            KeyValue::new(PARTITION, job.partition.to_string()),
            KeyValue::new("messaging.batch.message_count", job.records.len() as i64),
        ];
        let span = builder("process", &job.topic, attributes)
            .with_kind(SpanKind::Consumer)
            .with_links(senders.into_iter().map(Link::with_context).collect())
            .start_with_context(&global::tracer(TRACER), &parent);
        Processing(parent.with_span(span))
    }

    /// Makes the span the current one for a call.
    pub(crate) fn within<T>(&self, call: impl FnOnce() -> T) -> T {
        let _current = self.0.clone().attach();
        call()
    }

    /// Makes the span the current one for `work`, and ends it with the verdict.
    pub(crate) async fn around<T: Borrow<Verdict>>(self, work: impl Future<Output = T>) -> T {
        let verdict = work.with_context(self.0.clone()).await;
        let span = self.0.span();
        if let Verdict::Nack { detail, .. } | Verdict::Reject { detail } = verdict.borrow() {
            span.set_status(Status::error(detail.clone()));
        }
        span.end();
        verdict
    }
}

fn builder(
    operation: &'static str,
    topic: &str,
    more: impl IntoIterator<Item = KeyValue>,
) -> SpanBuilder {
    let attributes = [
        KeyValue::new("messaging.system", "kelda"),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.operation.type", operation),
        KeyValue::new("messaging.destination.name", topic.to_owned()),
    ];
    SpanBuilder::from_name(format!("{operation} {topic}"))
        .with_attributes(attributes.into_iter().chain(more))
}

fn format(context: &SpanContext) -> String {
    let (trace, span) = (context.trace_id(), context.span_id());
    format!("00-{trace}-{span}-{:02x}", context.trace_flags())
}

/// The context that a record has brought.
fn sender(record: &LogRecord) -> Option<SpanContext> {
    let parent = header(record, TRACEPARENT)?;
    parse(parent, header(record, TRACESTATE).unwrap_or_default())
}

/// A malformed `tracestate` counts as an empty one.
fn parse(parent: &[u8], state: &[u8]) -> Option<SpanContext> {
    let [trace, span, flags] = fields(parent)?;
    let state = str::from_utf8(state).ok().and_then(|it| it.parse().ok());
    Some(SpanContext::new(
        TraceId::from_hex(trace).ok()?,
        SpanId::from_hex(span).ok()?,
        TraceFlags::new(u8::from_str_radix(flags, 16).ok()?),
        true,
        state.unwrap_or(TraceState::NONE),
    ))
}

#[cfg(test)]
mod tests;

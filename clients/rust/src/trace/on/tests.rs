//! Spans and headers, with an SDK.

use std::sync::{Arc, Mutex};

use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};

use super::*;
use crate::JobRecord;

const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[derive(Clone, Debug, Default)]
struct Ended(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Ended {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

#[test]
fn only_a_well_formed_traceparent_is_read() {
    assert_eq!(format(&parse(PARENT.as_bytes(), b"").unwrap()), PARENT);
    for bad in [
        PARENT.to_uppercase(),
        PARENT.replacen("00", "ff", 1),
        PARENT.replace("b7ad6b7169203331", "0000000000000000"),
        format!("{PARENT}-00"),
        PARENT[1..].to_owned(),
    ] {
        assert_eq!(parse(bad.as_bytes(), b""), None, "{bad}");
    }
}

#[tokio::test]
async fn a_trace_goes_from_the_sender_through_the_record_to_the_handler() {
    let ended = Ended::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(ended.clone());
    global::set_tracer_provider(provider.build());
    assert!(Sending::start("orders", &LogRecord::default()).is_none());

    let parent = parse(PARENT.as_bytes(), b"vendor=1").unwrap();
    let current = Context::new().with_remote_span_context(parent.clone());
    let current = current.attach();
    let (sending, record) = Sending::start("orders", &LogRecord::default()).unwrap();
    drop(sending);
    let (_, again) = Sending::start("other", &record).unwrap();
    assert_eq!(again, record, "its own header stays");
    drop(current);

    let job = Job::new("orders", 0, vec![JobRecord::new(0, record)]);
    let span_id = || Context::current().span().span_context().span_id();
    let work = async { Verdict::nack(span_id().to_string()) };
    let verdict = Processing::start("billing", &job).around(work).await;

    let ended = ended.0.lock().unwrap();
    let span = |name| ended.iter().find(|span| span.name == name).unwrap();
    let (send, process) = (span("send orders"), span("process orders"));
    assert_eq!(send.parent_span_id, parent.span_id());
    assert_eq!(process.parent_span_id, send.span_context.span_id());
    assert_eq!(process.span_context.trace_id(), parent.trace_id());
    assert_eq!(process.span_context.trace_state().header(), "vendor=1");
    let in_handler = process.span_context.span_id().to_string();
    assert_eq!(verdict, Verdict::nack(&in_handler));
    assert_eq!(process.status, Status::error(in_handler));
}

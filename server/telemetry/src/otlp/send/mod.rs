//! The tasks that send: one for each signal, with one export under way at a time.
//!
//! `exporter.rs` retries and counts, `client.rs` makes one call, and `response.rs` says what came of it. The exporters of
//! opentelemetry-otlp are not used, since they discard the response, which says how much the collector has rejected.

mod client;
mod exporter;
mod metrics;
mod response;
mod tls;

use std::sync::Arc;

use kelda_outbound::Proxies;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_proto::{
    tonic::collector::{logs::v1::ExportLogsServiceRequest, trace::v1::ExportTraceServiceRequest},
    transform::{
        logs::tonic::group_logs_by_resource_and_scope,
        trace::tonic::group_spans_by_resource_and_scope,
    },
};
use opentelemetry_sdk::{
    Resource,
    logs::LogBatch,
    trace::{SdkTracerProvider, SpanData},
};
use prost::Message as _;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{
    Error, Export, Settings, THREAD,
    collector::Collector,
    logs::{self, Line},
    queue::Queue,
    reader::Reader,
    resource::NodeResource,
    settings::Batches,
    signal::Signal,
};
use crate::{Thread, Trace};
use exporter::Exporter;

impl Export {
    /// Logs the warnings of the settings, and starts to export for the node of this name and version; `None` if no signal
    /// is exported. It connects when there is something to send.
    ///
    /// # Errors
    /// If there is no thread.
    pub fn start(
        settings: Settings,
        proxies: Proxies,
        node: &str,
        version: &'static str,
    ) -> Result<Option<Self>, Error> {
        for warning in &settings.warnings {
            tracing::warn!("{warning}");
        }
        if settings.collectors.is_empty() {
            return Ok(None);
        }
        let thread = Thread::start(THREAD)?;
        let runtime = thread.handle().clone();
        let _entered = runtime.enter();
        let mut export = Self {
            root: Trace::NONE,
            resource: Arc::new(NodeResource::new(node, version, settings.attributes)),
            proxies,
            reader: None,
            outcomes: Arc::default(),
            ending: CancellationToken::new(),
            tasks: JoinSet::new(),
            _thread: thread,
        };
        for collector in settings.collectors {
            match collector.signal {
                Signal::Traces => {
                    let queue = export.queue(collector, settings.span_batches, encode_spans);
                    let provider = SdkTracerProvider::builder()
                        .with_sampler(settings.sampler.clone())
                        .with_span_processor(queue)
                        .build();
                    export.root = Trace::root(provider.tracer("kelda"));
                }
                Signal::Metrics => {
                    let (reader, times) =
                        (Reader::new(settings.temporality), settings.metric_times);
                    let exporter = Exporter::new(&export, collector, times.timeout);
                    export.reader = Some(reader.clone());
                    export
                        .tasks
                        .spawn(metrics::push(reader, exporter, times.interval));
                }
                Signal::Logs => {
                    let encode =
                        |lines: Vec<Line>, resource: &Resource| encode_logs(&lines, resource);
                    logs::send_to(export.queue(collector, settings.log_batches, encode));
                }
            }
        }
        Ok(Some(export))
    }

    /// A queue, with a task that sends its batches.
    fn queue<T: Clone + Send + 'static>(
        &mut self,
        collector: Collector,
        batches: Batches,
        encode: fn(Vec<T>, &Resource) -> Vec<u8>,
    ) -> Queue<T> {
        let queue = Queue::new(collector.signal, batches, &self.outcomes);
        let mut exporter = Exporter::new(self, collector, batches.times.timeout);
        let waiting = queue.clone();
        self.tasks.spawn(async move {
            while let Some(items) = waiting.next_batch(&exporter.ending).await {
                let count = items.len();
                let request = encode(items, &exporter.resource.get());
                exporter.export(count, request).await;
            }
        });
        queue
    }
}

fn encode_spans(spans: Vec<SpanData>, resource: &Resource) -> Vec<u8> {
    let resource_spans = group_spans_by_resource_and_scope(spans, &resource.into());
    ExportTraceServiceRequest { resource_spans }.encode_to_vec()
}

fn encode_logs(lines: &[Line], resource: &Resource) -> Vec<u8> {
    let lines: Vec<_> = lines.iter().map(|(line, scope)| (line, scope)).collect();
    let resource_logs = group_logs_by_resource_and_scope(&LogBatch::new(&lines), &resource.into());
    ExportLogsServiceRequest { resource_logs }.encode_to_vec()
}

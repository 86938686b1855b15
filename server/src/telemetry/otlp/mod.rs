//! Sends traces, metrics and logs to a collector over OTLP/gRPC, from a thread of its own.
//!
//! Nobody ever waits for the collector: see `queue.rs`. `settings.rs` reads the `OTEL_…` variables.

mod logs;
mod queue;
mod reader;
mod settings;
#[cfg(test)]
mod tests;

use std::{io, sync::Arc, time::Duration};

use opentelemetry::{Context, KeyValue, trace::TracerProvider as _};
use opentelemetry_otlp::{
    ExporterBuildError, LogExporter, MetricExporter, SpanExporter, WithTonicConfig as _,
};
use opentelemetry_sdk::{
    Resource,
    error::OTelSdkResult,
    logs::{LogBatch, LogExporter as _},
    metrics::MeterProviderBuilder,
    resource::{EnvResourceDetector, TelemetryResourceDetector},
    trace::{SdkTracerProvider, Span, SpanData, SpanExporter as _, SpanProcessor},
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

pub(super) use logs::ToCollector;
use queue::{Outcomes, Queue, Signal};
use reader::Reader;
use settings::Collector;
pub use settings::Settings;

use super::{Instruments, Thread, Trace};

/// Name of the thread.
const THREAD: &str = "otlp";
/// How long a collector may be silent during an export before it is pinged.
const PING_AFTER: Duration = Duration::from_secs(5);
/// How long a node that stops waits for the collector to take the rest.
const END_MAX: Duration = Duration::from_secs(2);

/// Why nothing can be exported.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Its thread.
    #[error("cannot start the thread for OTLP: {0}: raise the resource limits of this process")]
    Thread(#[from] io::Error),
    /// A variable that the exporter reads itself.
    #[error("cannot export over OTLP: {0}")]
    Exporter(#[from] ExporterBuildError),
}

/// The export of one node. Dropped, it ends without sending the rest.
pub struct Export {
    pub(super) root: Trace,
    resource: Resource,
    reader: Option<Reader>,
    outcomes: Arc<Outcomes>,
    ending: CancellationToken,
    tasks: JoinSet<()>,
    _thread: Thread,
}

impl Export {
    /// Starts to export for the node of this name and version. It connects when there is something to send.
    ///
    /// # Errors
    /// If there is no thread, or a variable is wrong.
    pub fn start(settings: &Settings, node: &str, version: &'static str) -> Result<Self, Error> {
        let thread = Thread::start(THREAD)?;
        let runtime = thread.handle().clone();
        let _entered = runtime.enter();
        let mut export = Self {
            root: Trace::NONE,
            resource: resource(settings, node, version),
            reader: None,
            outcomes: Arc::default(),
            ending: CancellationToken::new(),
            tasks: JoinSet::new(),
            _thread: thread,
        };
        if let Some(collector) = &settings.traces {
            export.send_spans(collector, settings)?;
        }
        if let Some(collector) = &settings.metrics {
            export.send_metrics(collector, settings)?;
        }
        if let Some(collector) = &settings.logs {
            export.send_logs(collector, settings)?;
        }
        Ok(export)
    }

    /// Sends what still waits, for at most two seconds.
    pub async fn end(mut self) {
        self.ending.cancel();
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        // The rest is lost, as in a crash.
        let _ = tokio::time::timeout(END_MAX, ended).await;
    }

    /// Lets it read the instruments of a provider.
    pub(super) fn read(&self, provider: MeterProviderBuilder) -> MeterProviderBuilder {
        match self.reader.clone() {
            Some(reader) => provider
                .with_reader(reader)
                .with_resource(self.resource.clone()),
            None => provider,
        }
    }

    fn send_spans(&mut self, collector: &Collector, settings: &Settings) -> Result<(), Error> {
        let mut exporter = SpanExporter::builder()
            .with_tonic()
            .with_channel(channel(collector))
            .build()?;
        exporter.set_resource(&self.resource);
        let queue = Queue::new(Signal::Traces, settings.span_batches, &self.outcomes);
        let provider = SdkTracerProvider::builder()
            .with_sampler(settings.sampler.clone())
            .with_span_processor(queue.clone())
            .build();
        self.root = Trace::root(provider.tracer("kelda"));
        let ending = self.ending.clone();
        self.tasks.spawn(async move {
            while let Some(spans) = queue.next_batch(&ending).await {
                queue.send(spans.len(), exporter.export(spans)).await;
            }
        });
        Ok(())
    }

    fn send_metrics(&mut self, collector: &Collector, settings: &Settings) -> Result<(), Error> {
        let exporter = MetricExporter::builder()
            .with_tonic()
            .with_channel(channel(collector))
            .build()?;
        let reader = self.reader.insert(Reader::new(&exporter)).clone();
        let (outcomes, ending) = (Arc::clone(&self.outcomes), self.ending.clone());
        self.tasks
            .spawn(reader.push(exporter, settings.metric_times, outcomes, ending));
        Ok(())
    }

    fn send_logs(&mut self, collector: &Collector, settings: &Settings) -> Result<(), Error> {
        let mut exporter = LogExporter::builder()
            .with_tonic()
            .with_channel(channel(collector))
            .build()?;
        exporter.set_resource(&self.resource);
        let queue = Queue::new(Signal::Logs, settings.log_batches, &self.outcomes);
        logs::send_to(queue.clone());
        let ending = self.ending.clone();
        self.tasks.spawn(async move {
            while let Some(lines) = queue.next_batch(&ending).await {
                let lines: Vec<_> = lines.iter().map(|(line, scope)| (line, scope)).collect();
                queue
                    .send(lines.len(), exporter.export(LogBatch::new(&lines)))
                    .await;
            }
        });
        Ok(())
    }
}

/// Shows how much was sent and dropped: zeros without an export.
pub(super) fn register(instruments: &Instruments, export: Option<&Export>) {
    let outcomes = export.map(|it| Arc::clone(&it.outcomes));
    outcomes.unwrap_or_default().register(instruments);
}

/// The exporter's own channel has no pings: if the machine of a collector vanished, it would keep the dead connection for a
/// quarter of an hour.
fn channel(collector: &Collector) -> Channel {
    Endpoint::from(collector.url.clone())
        .timeout(collector.timeout)
        .connect_timeout(collector.timeout)
        .http2_keep_alive_interval(PING_AFTER)
        .connect_lazy()
}

/// Later attributes replace earlier ones.
fn resource(settings: &Settings, node: &str, version: &'static str) -> Resource {
    let named = settings.service_name.clone();
    Resource::builder_empty()
        .with_service_name("kelda")
        .with_attribute(KeyValue::new("service.instance.id", node.to_owned()))
        .with_attribute(KeyValue::new("service.version", version))
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(named.map(|name| KeyValue::new("service.name", name)))
        .build()
}

impl SpanProcessor for Queue<SpanData> {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.push(span);
    }

    /// [`Export::end`] does it.
    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

//! Sends traces, metrics and logs to a collector over OTLP, from a thread of its own.
//!
//! Nobody ever waits for the collector: see `queue.rs`. `settings.rs` reads the `OTEL_…` variables, and `send/` starts the
//! export and calls the collector.

mod collector;
mod logs;
mod outcomes;
mod queue;
mod reader;
mod resource;
mod send;
mod settings;
mod signal;
#[cfg(test)]
mod tests;
mod variables;

use std::{io, sync::Arc, time::Duration};

use kelda_outbound::Proxies;
use opentelemetry::Context;
use opentelemetry_sdk::{
    error::OTelSdkResult,
    metrics::MeterProviderBuilder,
    trace::{Span, SpanData, SpanProcessor},
};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

pub(super) use logs::ToCollector;
use outcomes::Outcomes;
use queue::Queue;
use reader::Reader;
use resource::NodeResource;
pub use settings::{InvalidEndpoint, Settings};

use super::{Instruments, Thread, Trace};

/// Name of the thread.
const THREAD: &str = "otlp";
/// How long a node that stops waits for the collector to take the rest.
const END_MAX: Duration = Duration::from_secs(2);

/// The export has no thread.
#[derive(Debug, thiserror::Error)]
#[error("cannot start the thread for OTLP: {0}: raise the resource limits of this process")]
pub struct Error(#[from] io::Error);

/// The export of one node. Dropped, it ends without sending the rest.
pub struct Export {
    pub(super) root: Trace,
    resource: Arc<NodeResource>,
    proxies: Proxies,
    reader: Option<Reader>,
    outcomes: Arc<Outcomes>,
    ending: CancellationToken,
    tasks: JoinSet<()>,
    _thread: Thread,
}

impl Export {
    /// Names the node's cluster in all later exports.
    pub fn joined(&self, cluster_id: &str) {
        self.resource.joined(cluster_id);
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
            Some(reader) => provider.with_reader(reader),
            None => provider,
        }
    }
}

/// Shows how much was sent and dropped: zeros without an export.
pub(super) fn register(instruments: &Instruments, export: Option<&Export>) {
    let outcomes = export.map(|it| Arc::clone(&it.outcomes));
    outcomes.unwrap_or_default().register(instruments);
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

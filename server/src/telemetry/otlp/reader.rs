//! Pushes the metrics at intervals. The periodic reader of the SDK would take another thread, and block whoever drops it
//! while the collector is slow.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use opentelemetry_otlp::MetricExporter;
use opentelemetry_sdk::{
    error::OTelSdkResult,
    metrics::{
        InstrumentKind, ManualReader, Pipeline, Temporality, data::ResourceMetrics,
        exporter::PushMetricExporter as _, reader::MetricReader,
    },
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{
    queue::{Outcomes, Signal},
    settings::Times,
};

/// A reader that the provider and the task that pushes share.
#[derive(Clone, Debug)]
pub(super) struct Reader(Arc<ManualReader>);

impl Reader {
    pub(super) fn new(exporter: &MetricExporter) -> Self {
        let reader = ManualReader::builder().with_temporality(exporter.temporality());
        Self(Arc::new(reader.build()))
    }

    /// Pushes until it is `ending`, and then once more.
    pub(super) async fn push(
        self,
        exporter: MetricExporter,
        times: Times,
        outcomes: Arc<Outcomes>,
        ending: CancellationToken,
    ) {
        let mut is_last = false;
        while !is_last {
            is_last = ending
                .run_until_cancelled(sleep(times.interval))
                .await
                .is_none();
            let export = async {
                let mut metrics = ResourceMetrics::default();
                self.collect(&mut metrics)?;
                exporter.export(&metrics).await
            };
            outcomes
                .send(Signal::Metrics, 1, times.timeout, export)
                .await;
        }
    }
}

impl MetricReader for Reader {
    fn register_pipeline(&self, pipeline: Weak<Pipeline>) {
        self.0.register_pipeline(pipeline);
    }

    fn collect(&self, metrics: &mut ResourceMetrics) -> OTelSdkResult {
        self.0.collect(metrics)
    }

    fn force_flush(&self) -> OTelSdkResult {
        self.0.force_flush()
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.0.shutdown_with_timeout(timeout)
    }

    fn temporality(&self, kind: InstrumentKind) -> Temporality {
        self.0.temporality(kind)
    }
}

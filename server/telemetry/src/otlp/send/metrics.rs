//! Pushes the metrics at intervals.

use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_proto::tonic::{
    collector::metrics::v1::ExportMetricsServiceRequest,
    common::v1::{self as common, any_value::Value},
    metrics::v1::{Metric, metric::Data},
};
use opentelemetry_sdk::{
    Resource,
    metrics::{data::ResourceMetrics, reader::MetricReader as _},
};
use prost::Message as _;
use tokio::time::sleep;

use super::exporter::Exporter;
use crate::{SERVER_FAULTS, otlp::reader::Reader};

/// Pushes until the export ends, and then once more.
pub(super) async fn push(reader: Reader, mut exporter: Exporter, interval: Duration) {
    let mut is_last = false;
    while !is_last {
        is_last = exporter
            .ending
            .run_until_cancelled(sleep(interval))
            .await
            .is_none();
        if let Some(request) = collect(&reader, &exporter.resource.get()) {
            exporter.export(1, request).await;
        }
    }
}

/// `None` while the node has no metrics yet.
fn collect(reader: &Reader, resource: &Resource) -> Option<Vec<u8>> {
    let mut metrics = ResourceMetrics::default();
    reader.collect(&mut metrics).ok()?;
    let mut request = ExportMetricsServiceRequest::from(&metrics);
    for of_node in &mut request.resource_metrics {
        of_node.resource = Some(resource.into());
        for scope in &mut of_node.scope_metrics {
            let own = scope
                .metrics
                .iter()
                .find(|it| it.name == "kelda.rpc.duration");
            let conventional = own.cloned().map(call_duration);
            scope.metrics.extend(conventional);
        }
    }
    Some(request.encode_to_vec())
}

/// The durations of RPCs as the semantic conventions name them. A second instrument would cost every call its time, and
/// every node its memory.
fn call_duration(mut metric: Metric) -> Metric {
    metric.name = "rpc.server.call.duration".to_owned();
    if let Some(Data::Histogram(histogram)) = &mut metric.data {
        for point in &mut histogram.data_points {
            let fault = point.attributes.iter().find_map(error_type);
            point.attributes.extend(fault);
            point
                .attributes
                .push((&KeyValue::new("rpc.system.name", "grpc")).into());
        }
    }
    metric
}

/// `error.type`, if this attribute is a status code that blames the server.
fn error_type(attribute: &common::KeyValue) -> Option<common::KeyValue> {
    let Value::StringValue(code) = attribute.value.as_ref()?.value.as_ref()? else {
        return None;
    };
    let is_fault =
        attribute.key == "rpc.response.status_code" && SERVER_FAULTS.contains(&code.as_str());
    is_fault.then(|| (&KeyValue::new("error.type", code.clone())).into())
}

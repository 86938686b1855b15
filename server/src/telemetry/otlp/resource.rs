//! The resource: the attributes that say which node has sent a span, a metric or a log line.

use std::sync::OnceLock;

use opentelemetry::KeyValue;
use opentelemetry_sdk::{
    Resource,
    resource::TelemetryResourceDetector,
    trace::{IdGenerator as _, RandomIdGenerator},
};

/// A node exports before it knows its cluster, so each export asks for the resource anew.
pub(super) struct NodeResource {
    node: String,
    version: &'static str,
    /// From the variables; they replace the node's own.
    attributes: Vec<KeyValue>,
    /// Keeps the instance unique until the cluster is known.
    random_id: String,
    cluster_id: OnceLock<String>,
}

impl NodeResource {
    pub(super) fn new(node: &str, version: &'static str, attributes: Vec<KeyValue>) -> Self {
        Self {
            node: node.to_owned(),
            version,
            attributes,
            random_id: RandomIdGenerator::default().new_span_id().to_string(),
            cluster_id: OnceLock::new(),
        }
    }

    pub(super) fn joined(&self, cluster_id: &str) {
        self.cluster_id.get_or_init(|| cluster_id.to_owned());
    }

    pub(super) fn get(&self) -> Resource {
        let cluster_id = self.cluster_id.get();
        // It must be globally unique, and most clusters have a `node1`.
        let instance = format!("{}@{}", self.node, cluster_id.unwrap_or(&self.random_id));
        Resource::builder_empty()
            .with_service_name("kelda")
            .with_attributes([
                KeyValue::new("service.instance.id", instance),
                KeyValue::new("service.version", self.version),
                KeyValue::new("kelda.node.name", self.node.clone()),
            ])
            .with_attributes(cluster_id.map(|id| KeyValue::new("kelda.cluster.id", id.clone())))
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_attributes(self.attributes.clone())
            .build()
    }
}

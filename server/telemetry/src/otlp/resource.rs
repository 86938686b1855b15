//! The resource: the attributes that say which node has sent a span, a metric or a log line.

use std::sync::OnceLock;

use opentelemetry::KeyValue;
use opentelemetry_sdk::{Resource, resource::TelemetryResourceDetector};

/// A node exports before it knows its cluster, so each export asks for the resource anew.
pub(super) struct NodeResource {
    node: String,
    version: &'static str,
    /// From the variables; they replace the node's own.
    attributes: Vec<KeyValue>,
    cluster_id: OnceLock<String>,
}

impl NodeResource {
    pub(super) fn new(node: &str, version: &'static str, attributes: Vec<KeyValue>) -> Self {
        Self {
            node: node.to_owned(),
            version,
            attributes,
            cluster_id: OnceLock::new(),
        }
    }

    pub(super) fn joined(&self, cluster_id: &str) {
        self.cluster_id.get_or_init(|| cluster_id.to_owned());
    }

    pub(super) fn get(&self) -> Resource {
        let cluster_id = self.cluster_id.get();
        Resource::builder_empty()
            .with_service_name("kelda")
            .with_attributes([
                // Dashboards select by this value, so only the id of the cluster tells two of one name apart.
                KeyValue::new("service.instance.id", self.node.clone()),
                KeyValue::new("service.version", self.version),
            ])
            .with_attributes(cluster_id.map(|id| KeyValue::new("kelda.cluster.id", id.clone())))
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_attributes(self.attributes.clone())
            .build()
    }
}

//! The questions of typed topics to all nodes.

use kelda_proto::{internal::v1::MeasureRequest, v1::ValidationStats};
use kelda_types::lock::Locked as _;
use tokio::time::timeout;

use super::{Stats, add};
use crate::peer::NODE_TIMEOUT;

impl Stats {
    /// Waits a moment until all nodes have carried out the changes of the catalog that this one has.
    pub(crate) async fn wait_for_all_nodes(&self) {
        self.validation("").await;
    }

    /// The counts of a topic's validated records on all nodes.
    pub(crate) async fn validation(&self, topic: &str) -> ValidationStats {
        let request = MeasureRequest {
            catalog_version: self.lookup.directory().version,
            validated_topic: topic.to_owned(),
            ..MeasureRequest::default()
        };
        let found = self.gather(&request).await;
        let mut sum = ValidationStats {
            incomplete: !found.missing_node_ids.is_empty(),
            ..ValidationStats::default()
        };
        for node in found.validation {
            add(&mut sum.checked_records, node.checked_records);
            add(&mut sum.counted_records, node.counted_records);
            add(&mut sum.refused_records, node.refused_records);
            if node.last_violation_time_ms > sum.last_violation_time_ms {
                sum.last_violation_time_ms = node.last_violation_time_ms;
                sum.last_violation = node.last_violation;
            }
        }
        sum
    }

    /// Waits for the version of the catalog in the request, and then returns this node's counts.
    pub(super) async fn validation_here(
        &self,
        request: &MeasureRequest,
    ) -> Option<ValidationStats> {
        let mut directory = self.lookup.watch();
        let carried_out = directory.wait_for(|it| it.version >= request.catalog_version);
        let directory = timeout(NODE_TIMEOUT, carried_out).await.ok()?.ok()?;
        let topic = directory.topics.get(&request.validated_topic)?;
        Some(topic.validation.locked().clone())
    }
}

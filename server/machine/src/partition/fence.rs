//! Keeps out the late copy of a batch whose repeat was refused by a newer schema (ADR 0050).
//!
//! Its producer was told that nothing is stored, and sends the valid records again. The copy would store them twice.

use kelda_proto::internal::v1::{BatchHeader, partition_state::SchemaFence};

use super::{Outcome, Partition, Rejection};

/// The expected offset of a probe. No log reaches it.
pub const PROBE_OFFSET: i64 = i64::MAX;

/// A fence ends, since a recovered catalog may have lost its revision. In `active_ms`.
pub(super) const FENCE_MS: i64 = 10 * 60 * 1000;

impl Partition {
    /// Rejects a batch that was checked by an older schema than a recent probe. A probe raises the fence.
    pub(super) fn check_fence(&mut self, batch: &BatchHeader) -> Option<Outcome> {
        if batch.session.is_none() && batch.idempotency.is_none() {
            return None;
        }
        let (active_ms, revision) = (self.state.active_ms, batch.schema_revision);
        let fence = &mut self.state.schema_fence;
        fence.take_if(|it| it.until_ms < active_ms);
        if fence.is_some_and(|it| revision < it.revision) {
            return Some(Outcome::Rejected(Rejection::StaleSchema));
        }
        if revision > 0 && batch.expected_offset == Some(PROBE_OFFSET) {
            let until_ms = active_ms.saturating_add(FENCE_MS);
            *fence = Some(SchemaFence { revision, until_ms });
        }
        None
    }
}

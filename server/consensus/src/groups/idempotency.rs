//! What a partition's group knows about its idempotency keys.

use kelda_machine::partition::{Outcome, idempotency::KEY_BYTES};
use kelda_proto::internal::v1::IdempotencyStamp;

use crate::PartitionGroup;

impl PartitionGroup {
    /// The outcome of a batch, if committed entries have decided it.
    pub fn known_outcome(&self, stamp: &IdempotencyStamp, record_count: u32) -> Option<Outcome> {
        let outcome = self
            .machine
            .partition()
            .known_outcome(stamp, record_count)?;
        match outcome {
            // No producer hears of records before readers can see them.
            Outcome::Duplicate { base_offset, .. } if base_offset >= self.view().end => None,
            _ => Some(outcome),
        }
    }

    /// Whether it remembers any.
    pub fn has_idempotency_keys(&self) -> bool {
        self.machine.partition().idempotency_bytes() > 0
    }

    /// Whether they need an append without batches to expire.
    pub fn is_key_expiry_due(&self) -> bool {
        let now_ms = self.group.now_ms();
        self.machine.partition().is_key_expiry_due(now_ms)
    }

    /// Its share of the node's keys: `None` if the node has enough memory for them.
    pub fn idempotency_keys_max(&self) -> Option<u32> {
        u32::try_from(self.machine.keys().bytes_max()? / KEY_BYTES).ok()
    }
}

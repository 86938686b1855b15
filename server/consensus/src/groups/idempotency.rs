//! What a partition's group knows about its idempotency keys and refusals.

use kelda_machine::{
    partition::{Outcome, Rejection, idempotency::KEY_BYTES},
    protocol::FOURTH,
};
use kelda_proto::internal::v1::IdempotencyStamp;

use crate::PartitionGroup;

/// Claims that any log may hold after its first record.
const CLAIMS_MIN: u64 = 64;
/// It may hold one more for so many bytes of its batches, which is twice the disk space of a claim.
const BYTES_PER_CLAIM: u64 = 400;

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

    /// Whether all nodes know `Append.notes_refusals`.
    pub fn notes_refusals(&self) -> bool {
        self.group.inbox.check_protocol(FOURTH).is_ok()
    }

    /// Whether it remembers any idempotency keys.
    pub fn has_idempotency_keys(&self) -> bool {
        self.machine.partition().idempotency_bytes() > 0
    }

    /// Whether they need an append without batches to expire.
    pub fn is_key_expiry_due(&self) -> bool {
        let now_ms = self.group.now_ms();
        self.machine.partition().is_key_expiry_due(now_ms)
    }

    /// Why a batch with this key is not to be proposed.
    pub fn refusal_of_key(&self, stamp: &IdempotencyStamp) -> Option<Rejection> {
        // The node is short of memory if there is a limit.
        let keys_max = self.machine.keys().bytes_max().map(|bytes| {
            let left = bytes.saturating_sub(self.machine.point_key_bytes());
            u32::try_from(left / KEY_BYTES).unwrap_or(u32::MAX)
        });
        self.machine.partition().refusal_of_key(stamp, keys_max)
    }

    /// Whether it should divert its claims: a log is deleted only from its front, so a few old records keep all later claims.
    pub fn has_too_many_claims(&self) -> bool {
        let Some(claims) = self.machine.partition().claim_count() else {
            return false;
        };
        let held = claims.saturating_sub(self.machine.retention_point().claim_count);
        let view = self.view();
        view.log_start < view.end && held > CLAIMS_MIN + self.stored_bytes() / BYTES_PER_CLAIM
    }
}

//! Quotas for the records that a queue's filter passes over.
//!
//! The queue scans once for all members, but quotas count at the node that a client calls. So each take carries a charge there,
//! and the part that the caller's quotas have no room for comes back. A topic with too many unpaid bytes is not scanned further.
//! They are not stored: the next coordinator starts with none.

use std::collections::BTreeMap;

use kelda_proto::{internal::v1::ScanCharge, v1::GroupTopics};

use super::{ConsumerGroup, topics::includes};
use crate::catalog::Topic;

/// Fewer bytes are not worth waking a caller.
const CHARGE_BYTES_MIN: u64 = 1 << 20;
/// A charge does not count as unpaid while it is away, so each caller may let the scan go so much further.
const CHARGE_BYTES_MAX: u64 = 4 << 20;
/// With so many unpaid bytes, the scan of a topic pauses.
const UNPAID_BYTES_MAX: u64 = 8 << 20;

/// Unpaid bytes by topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Unpaid(BTreeMap<String, u64>);

impl Unpaid {
    pub(super) fn pauses(&self, topic: &str) -> bool {
        self.0.get(topic).is_some_and(|it| *it >= UNPAID_BYTES_MAX)
    }

    /// The charges for a caller that reads these topics.
    pub(super) fn due(&self, topics: Option<&GroupTopics>) -> impl Iterator<Item = ScanCharge> {
        self.0
            .iter()
            .filter(move |(topic, bytes)| **bytes >= CHARGE_BYTES_MIN && includes(topics, topic))
            .map(|(topic, bytes)| ScanCharge {
                topic: topic.clone(),
                size_bytes: CHARGE_BYTES_MAX.min(*bytes),
            })
    }

    pub(super) fn subtract(&mut self, charges: &[ScanCharge]) {
        for charge in charges {
            if let Some(bytes) = self.0.get_mut(&charge.topic) {
                *bytes -= charge.size_bytes;
            }
        }
    }

    /// Forgets all other topics.
    pub(super) fn retain(&mut self, topics: &[&Topic]) {
        self.0 = topics
            .iter()
            .filter_map(|it| self.0.remove_entry(&it.name))
            .collect();
    }
}

impl ConsumerGroup {
    /// Adds bytes that the callers of a queue must count for their quotas.
    pub fn charge(&mut self, topic: &str, bytes: u64) {
        if self.reads(topic) {
            let unpaid = self.unpaid.0.entry(topic.to_owned()).or_default();
            *unpaid = unpaid.saturating_add(bytes);
        }
    }
}

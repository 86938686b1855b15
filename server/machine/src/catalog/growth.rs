//! The home partitions of an idempotency key, which all nodes must agree on while a topic grows (ADR 0046).

use kelda_proto::{
    internal::v1::{IdempotencyStamp, TopicGrowth},
    v1::TopicConfig,
};
use kelda_types::PartitionNumber;

use super::{Catalog, Topic};
use crate::{partition::idempotency::kept_ms, protocol::SECOND, topic_config::Effective};

/// Keys keep their former home so much longer than a key lasts, for nodes that hear of the growth late.
const LATE_MS: i64 = 450_000;

impl Catalog {
    /// Notes that a topic is about to get more partitions.
    pub(super) fn note_growth(&self, topic: &mut Topic, time_ms: i64) {
        if self.protocol < SECOND {
            return;
        }
        topic.growths = topic.recent_growths(time_ms).copied().collect();
        topic.growths.push(TopicGrowth {
            partition_count_before: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            time_ms,
        });
    }
}

impl Topic {
    /// The partitions that must accept a key, in this order, before its records are stored. The last is its [`home`].
    pub fn homes(&self, stamp: &IdempotencyStamp, now_ms: i64) -> Vec<PartitionNumber> {
        let recent = self.recent_growths(now_ms);
        let mut homes: Vec<_> = recent
            .map(|it| it.partition_count_before)
            .filter(|count| *count < stamp.partition_count)
            .chain([stamp.partition_count])
            .map(|partition_count| {
                home(&IdempotencyStamp {
                    partition_count,
                    ..*stamp
                })
            })
            .collect();
        homes.dedup();
        homes
    }

    /// Notes that it is about to get another configuration. Its keys keep the window of their first use.
    pub(super) fn note_window(&mut self, next: &TopicConfig, time_ms: i64) {
        let before_ms = transition_ms(&self.config);
        if transition_ms(next) < before_ms {
            self.growths = self.recent_growths(time_ms).copied().collect();
            let end_ms = time_ms.saturating_add(before_ms);
            self.longer_keys_end_ms = self.longer_keys_end_ms.max(end_ms);
        }
    }

    fn recent_growths(&self, now_ms: i64) -> impl Iterator<Item = &TopicGrowth> {
        let has_longer_keys = (1..=self.longer_keys_end_ms).contains(&now_ms);
        let transition_ms = transition_ms(&self.config);
        let all = self.growths.iter();
        all.filter(move |it| has_longer_keys || now_ms.saturating_sub(it.time_ms) <= transition_ms)
    }
}

/// How long after a growth a key may still be in its former home.
fn transition_ms(config: &TopicConfig) -> i64 {
    kept_ms(Effective::of(config).idempotency_window_ms) + LATE_MS
}

/// The partition that decides which request an idempotency key belongs to. It also gets the records that may go anywhere.
pub fn home(stamp: &IdempotencyStamp) -> PartitionNumber {
    PartitionNumber((stamp.key_high % u64::from(stamp.partition_count.max(1))) as i32)
}

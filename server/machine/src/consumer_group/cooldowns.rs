//! The rate of each key in QUEUE_BY_KEY: after a record has ended, the next one of its key waits for `key_interval_ms`.
//!
//! Each cooldown has a row, since that record may come only after the coordinator has changed.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::internal::v1::KeyCooldown;

use super::{
    ConsumerGroup, Key, Now, PartitionId,
    queue::{Record, State},
};

/// A row with its key and framing.
const ROW_BYTES: usize = 72;

/// A partition, and the hash of a key.
pub(super) type KeyId = (PartitionId, u64);

#[derive(Clone, Debug, Default)]
pub(super) struct Cooldowns {
    now: Now,
    interval_ms: i64,
    /// When each began, by the steady clock.
    starts: BTreeMap<KeyId, i64>,
    by_start: BTreeSet<(i64, KeyId)>,
    pub(super) changed: BTreeSet<KeyId>,
}

impl Cooldowns {
    /// Ends those that are over.
    pub(super) fn advance(&mut self, now: Now, interval_ms: i32) {
        (self.now, self.interval_ms) = (now, interval_ms.into());
        while let Some(&(start_ms, key)) = self.by_start.first()
            && start_ms + self.interval_ms <= now.steady_ms
        {
            self.remove(key);
        }
    }

    /// A record has ended. One that no member has got does not count.
    pub(super) fn begin(&mut self, id: PartitionId, ended: &Record) {
        if let Some(key) = ended
            .key
            .filter(|_| self.interval_ms > 0 && ended.attempts > 0)
        {
            self.remove((id, key));
            self.insert((id, key), self.now.steady_ms);
        }
    }

    /// Delays a record that has got its key until the cooldown ends, and returns whether there is one.
    pub(super) fn delay(&self, id: PartitionId, record: &mut Record) -> bool {
        let Some(start_ms) = record.key.and_then(|key| self.starts.get(&(id, key))) else {
            return false;
        };
        let until_ms = start_ms + self.interval_ms;
        record.state = State::Delayed { until_ms };
        record.past_mut().waited_until_ms = Some(self.wall_ms(until_ms));
        true
    }

    pub(super) fn clear(&mut self, id: PartitionId) {
        while let Some((&key, _)) = self.starts.range((id, 0)..=(id, u64::MAX)).next() {
            self.remove(key);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.len() * ROW_BYTES
    }

    pub(super) fn first_end_ms(&self) -> Option<i64> {
        Some(self.by_start.first()?.0 + self.interval_ms)
    }

    pub(super) fn row(&self, (id, key): KeyId) -> Option<KeyCooldown> {
        Some(KeyCooldown {
            topic_id: id.topic.0,
            partition: id.number.0,
            key,
            start_time_ms: self.wall_ms(*self.starts.get(&(id, key))?),
        })
    }

    pub(super) fn restore(&mut self, row: KeyCooldown, now: Now) -> Key {
        let key = (PartitionId::new(row.topic_id, row.partition), row.key);
        // The clock of the last coordinator may have been ahead.
        let age_ms = now.wall_ms.saturating_sub(row.start_time_ms);
        self.insert(key, now.steady_ms - age_ms.clamp(0, i32::MAX.into()));
        Key::Cooldown(key)
    }

    fn wall_ms(&self, steady_ms: i64) -> i64 {
        self.now
            .wall_ms
            .saturating_add(steady_ms - self.now.steady_ms)
    }

    fn insert(&mut self, key: KeyId, start_ms: i64) {
        self.starts.insert(key, start_ms);
        self.by_start.insert((start_ms, key));
    }

    fn remove(&mut self, key: KeyId) {
        if let Some(start_ms) = self.starts.remove(&key) {
            self.by_start.remove(&(start_ms, key));
        }
        self.changed.insert(key);
    }
}

impl ConsumerGroup {
    /// The new interval holds for the records that wait for their first delivery, so that a mistake can be undone.
    pub(super) fn set_key_interval(&mut self, interval_ms: i32) {
        self.settings.key_interval_ms = interval_ms;
        self.changed.insert(Key::Settings);
        let cooldowns = &mut self.queue.cooldowns;
        (cooldowns.now, cooldowns.interval_ms) = (self.now, interval_ms.into());
        for (_, at) in Vec::from_iter(self.queue.timers_until(i64::MAX)) {
            let record = self.queue.record(at);
            if record.attempts == 0 && matches!(record.state, State::Delayed { .. }) {
                let mut record = self.queue.take(at);
                self.queue.cooldowns.delay(at.0, &mut record);
                self.queue.insert(at, record);
            }
        }
    }
}

//! Finds a snapshot without the idempotency keys that have expired since it was taken.
//!
//! A new replica applies the retained entries to the snapshot, and must give out the same offsets as the others. So a key may go
//! only if no outcome depends on it. A trial shows that: it applies the entries to both states, until all old keys have expired.

use std::collections::BTreeSet;

use kelda_proto::internal::v1::{PartitionCommand, PartitionState, partition_command::Command};
use kelda_types::LogIndex;

use super::keys::{Key, key_of};
use super::{Partition, fence::refusal_stamp};

/// The keys that a snapshot keeps, since later batches have them.
#[derive(Debug, Default)]
pub struct NeededKeys(BTreeSet<Key>);

/// See the module.
#[derive(Debug)]
pub struct Trial {
    /// The lean state before the first entry.
    start: Partition,
    full: Partition,
    lean: Partition,
    due_ms: i64,
    needed: NeededKeys,
    agrees: bool,
}

impl Partition {
    /// The time of its clock after which all its present keys have expired.
    pub fn keys_due_ms(&self) -> i64 {
        let times = self.keys.iter().map(|(_, it)| it.due_ms());
        times.max().unwrap_or(0)
    }

    /// Whether it has forgotten all keys that were due by a time of its clock.
    pub fn has_forgotten_keys(&self, due_ms: i64) -> bool {
        let clock_ms = self.state.idempotency_clock_ms;
        clock_ms > due_ms && !self.keys.has_expired(clock_ms)
    }

    /// Whether all later commands have the same outcomes in both. The clocks of their keys may differ, since only ages count.
    fn is_equivalent(&self, other: &Self) -> bool {
        let state = |it: &Self| PartitionState {
            idempotency_clock_ms: 0,
            ..it.state()
        };
        let [own, others] = [self, other].map(|it| {
            let (keys, clock_ms) = (it.keys.iter(), it.state.idempotency_clock_ms);
            keys.map(move |(key, request)| (key, request.relative_to(clock_ms)))
        });
        state(self) == state(other)
            && self.sessions == other.sessions
            && self.stages == other.stages
            && own.eq(others)
    }
}

impl Trial {
    /// Begins with the state of a snapshot.
    pub fn new(full: Partition, needed: NeededKeys) -> Self {
        // The clock runs only while there is a key.
        let last = full.keys.iter().max_by_key(|(_, it)| it.due_ms());
        let kept = full.keys.iter().filter(|(key, _)| needed.0.contains(key));
        let start = Partition {
            state: full.state(),
            sessions: full.sessions.clone(),
            keys: kept.chain(last).collect(),
            stages: full.stages.clone(),
            objects: full.objects.clone(),
        };
        Self {
            lean: start.clone(),
            due_ms: full.keys_due_ms(),
            start,
            full,
            needed,
            agrees: true,
        }
    }

    /// As [`Partition::apply`].
    pub fn apply(&mut self, index: LogIndex, command: &PartitionCommand, part_bytes: &[u64]) {
        if let Some(Command::Append(append)) = &command.command {
            let stamps = append.batches.iter().filter_map(|it| it.idempotency);
            let stamps = stamps.chain(append.batches.iter().filter_map(refusal_stamp));
            let known = stamps.filter(|it| self.full.keys.get(it).is_some());
            self.needed.0.extend(known.map(|it| key_of(&it)));
        }
        let [full, lean] =
            [&mut self.full, &mut self.lean].map(|it| it.apply(index, command, part_bytes));
        self.agrees &= full.outcomes == lean.outcomes && full.steps == lean.steps;
    }

    /// Whether no later entry can depend on a key of the snapshot.
    pub fn is_over(&self) -> bool {
        self.full.has_forgotten_keys(self.due_ms)
    }

    /// The state that can replace the snapshot.
    ///
    /// # Errors
    /// The keys for a second trial. That fails too if a batch was refused for the number of keys.
    pub fn finish(self) -> Result<Partition, NeededKeys> {
        match self.agrees && self.full.is_equivalent(&self.lean) {
            true => Ok(self.start),
            false => Err(self.needed),
        }
    }
}

//! Which group gives up its tail first: the one that was written to longest ago.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kelda_types::RaftGroupId;

use crate::handle::Shared;
use crate::tail::RaftGroup;

/// Groups that hold something in memory, in the order in which they were written to.
#[derive(Default)]
pub(super) struct Recency {
    by_time: BTreeMap<u64, Arc<RaftGroup>>,
    times: HashMap<RaftGroupId, u64>,
    now: u64,
}

impl Recency {
    /// Notes that `group` was written to.
    pub(super) fn touch(&mut self, group: &Arc<RaftGroup>) {
        let newest = self.by_time.last_key_value();
        if newest.is_some_and(|(_, it)| Arc::ptr_eq(it, group)) {
            return;
        }
        self.now += 1;
        if let Some(before) = self.times.insert(group.id, self.now) {
            self.by_time.remove(&before);
        }
        self.by_time.insert(self.now, group.clone());
    }

    /// Lets go of a deleted group.
    pub(super) fn forget(&mut self, group: RaftGroupId) {
        if let Some(time) = self.times.remove(&group) {
            self.by_time.remove(&time);
        }
    }

    /// Makes the tails fit a budget, as far as what they hold is on disk.
    pub(super) fn evict(&mut self, shared: &Shared, budget_bytes: usize) {
        let mut emptied = Vec::new();
        for (time, group) in &self.by_time {
            let over = shared
                .tail_used
                .load(Ordering::Relaxed)
                .saturating_sub(budget_bytes);
            if over == 0 {
                break;
            }
            if !group.with(|tail| tail.evict(over)) {
                emptied.push((*time, group.id));
            }
        }
        for (time, group) in emptied {
            self.by_time.remove(&time);
            self.times.remove(&group);
        }
    }
}

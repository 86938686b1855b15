//! The operations of the groups that have bulk to write: each group in order, and the groups in turns by bytes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use kelda_types::RaftGroupId;

use super::{Change, Operation};
use crate::directory::PAGE_BYTES;
use crate::tail::weight;

/// Bytes that go through the write-ahead log count so many times, since small commits wait for their frame.
const LOGGED_BYTE_COST: usize = 16;

#[derive(Default)]
pub(super) struct Backlogs {
    groups: BTreeMap<RaftGroupId, Backlog>,
    /// What the group whose turn came last had been served. A new backlog starts there, so a pause earns no credit.
    served: u64,
}

/// It lasts until its bulk is durable, so it is empty while all of it is being written.
struct Backlog {
    operations: VecDeque<Operation>,
    served: u64,
    /// The small transactions up to this number may have earlier operations of the group.
    after: u64,
    /// Whether all later operations of the group join it. Otherwise it has only deferred purges and flushes.
    holds: bool,
}

impl Backlogs {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn has(&self, group: RaftGroupId) -> bool {
        self.groups.contains_key(&group)
    }

    pub(super) fn holds(&self, group: RaftGroupId) -> bool {
        self.groups.get(&group).is_some_and(|it| it.holds)
    }

    /// Whether a backlog can be written once the small transactions up to this number are.
    pub(super) fn is_ready(&self, finished: u64) -> bool {
        self.groups.values().any(|it| it.is_ready(finished))
    }

    /// Whether any operation is still to be taken.
    pub(super) fn has_waiting(&self) -> bool {
        self.is_ready(u64::MAX)
    }

    /// Appends to the backlog of a group, which from now on holds it. Its last small transaction is at most number `after`.
    pub(super) fn extend(
        &mut self,
        group: RaftGroupId,
        after: u64,
        operations: impl IntoIterator<Item = Operation>,
    ) {
        let backlog = self.behind(group, after);
        backlog.operations.extend(operations);
        backlog.holds = true;
    }

    /// As [`Backlogs::extend`], but the group goes on with small transactions.
    pub(super) fn defer(&mut self, group: RaftGroupId, after: u64, operation: Operation) {
        self.behind(group, after).operations.push_back(operation);
    }

    fn behind(&mut self, group: RaftGroupId, after: u64) -> &mut Backlog {
        let backlog = self.groups.entry(group).or_insert(Backlog {
            operations: VecDeque::new(),
            served: self.served,
            after,
            holds: false,
        });
        if !backlog.holds {
            backlog.after = after;
        }
        backlog
    }

    /// Moves operations into `batch`, up to a cost of about `cost_max`. The group that has been served least goes next.
    pub(super) fn take(&mut self, batch: &mut Vec<Operation>, cost_max: usize, finished: u64) {
        let ready = self.groups.iter().filter(|(_, it)| it.is_ready(finished));
        let mut turns: BinaryHeap<_> = ready.map(|(id, it)| Reverse((it.served, *id))).collect();
        let mut taken = 0;
        while let Some(Reverse((served, id))) = turns.pop()
            && let Some(backlog) = self.groups.get_mut(&id)
        {
            // Large entries stay out of a transaction that small commits wait for. A group that is passed over goes first next time.
            // Only a truncation keeps the entries that replace what it removes.
            let fits = |it: &&Operation| {
                batch.first().is_none_or(|first| {
                    let truncates = matches!(first.change, Some((_, Change::Truncate(_))));
                    first.holds_turn() == it.holds_turn() || truncates && first.group == it.group
                })
            };
            let Some(cost) = backlog.operations.front().filter(fits).map(cost) else {
                continue;
            };
            taken += cost;
            if !batch.is_empty() && taken > cost_max {
                return;
            }
            batch.extend(backlog.operations.pop_front());
            (self.served, backlog.served) = (served, served + cost as u64);
            turns.push(Reverse((backlog.served, id)));
        }
    }

    /// Ends the backlogs that have no bulk left, and returns their other operations. What was taken must be durable.
    pub(super) fn end_drained(&mut self) -> Vec<Operation> {
        let mut rest = Vec::new();
        self.groups.retain(|_, backlog| {
            // A deferred purge is no reason to go on holding a group.
            let is_bulk = |it: &Operation| match it.is_deferred() {
                true => !backlog.holds,
                false => it.cuts() || it.is_heavy(),
            };
            let has_bulk = backlog.operations.iter().any(is_bulk);
            if !has_bulk {
                rest.extend(backlog.operations.drain(..));
            }
            has_bulk
        });
        rest
    }

    pub(super) fn clear(&mut self) -> impl Iterator<Item = Operation> {
        let groups = std::mem::take(&mut self.groups);
        groups.into_values().flat_map(|it| it.operations)
    }
}

impl Backlog {
    fn is_ready(&self, finished: u64) -> bool {
        self.after <= finished && !self.operations.is_empty()
    }
}

fn cost(operation: &Operation) -> usize {
    let entries = match &operation.change {
        Some((_, Change::Append(entries))) => entries,
        Some((_, Change::Purge { snapshot, .. })) => return snapshot.len() * LOGGED_BYTE_COST,
        _ => return operation.bytes * LOGGED_BYTE_COST,
    };
    let costs = entries.iter().map(|entry| match weight(entry) {
        small @ ..=PAGE_BYTES => small * LOGGED_BYTE_COST,
        large => large,
    });
    costs.sum()
}

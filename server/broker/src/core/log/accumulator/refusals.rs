//! What the group refused, since this node does not lead it any more: it is forwarded, with all that waits behind it.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex},
};

use kelda_consensus::ProposeError;
use kelda_types::lock::Locked as _;

use super::{entry::End, queue::Queue};
use crate::log::pending::{Failure, Key, Pending};

/// Takes over the batches that a Raft group has refused. The accumulator knows no more of routing than this.
pub(crate) trait Fallback: Send + Sync + 'static {
    /// Queues `refused`, and then the batches that `behind` returns. It MUST do both in one step, so that no later batch comes between.
    fn forward_refused(
        self: &Arc<Self>,
        key: &Key,
        refused: Vec<Pending>,
        behind: impl FnOnce() -> Vec<Pending>,
    );
}

/// Batches that were refused, while entries that were proposed with theirs are still on their way.
#[derive(Default)]
pub(super) struct Refusals {
    /// With the number of its entry.
    batches: Vec<(u64, Pending)>,
    error: Option<ProposeError>,
    /// Entries that were numbered.
    numbered: u64,
    /// Number of the last entry that was taken, or may have been.
    taken: Option<u64>,
}

impl Refusals {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Numbers an entry.
    pub(super) fn next_number(&mut self) -> u64 {
        self.numbered += 1;
        self.numbered
    }

    /// Takes note of how an entry ended.
    pub(super) fn note(&mut self, queue: &Mutex<Queue>, number: u64, end: End) {
        match end {
            End::Answered(gaps) => {
                self.taken = self.taken.max(Some(number));
                if gaps.is_empty() {
                    return;
                }
                let (kept, failed): (Vec<_>, Vec<_>) = {
                    let refused = self.batches.iter().filter_map(|(_, it)| session_of(it));
                    let refused: HashSet<&str> = refused.collect();
                    // What it lacks was refused, and comes in front of it again.
                    gaps.into_iter().partition(|(it, _)| {
                        it.may_go_on() && session_of(it).is_some_and(|id| refused.contains(id))
                    })
                };
                self.batches
                    .extend(kept.into_iter().map(|(it, _)| (number, it)));
                for (batch, gap) in failed {
                    batch.fail(Failure::Rejected(gap));
                }
            }
            End::Refused(batches, error) => {
                let (kept, failed): (Vec<_>, Vec<_>) =
                    batches.into_iter().partition(Pending::may_go_on);
                if !failed.is_empty() {
                    // The node that forwarded them must not find one of them refused and a later one taken.
                    let behind = queue.locked().take_all(|it| !it.may_go_on());
                    let failed = failed.into_iter().chain(behind);
                    failed.for_each(|it| it.fail(Failure::Propose(error.clone())));
                }
                self.batches.extend(kept.into_iter().map(|it| (number, it)));
                self.error = Some(error);
            }
        }
    }

    /// Leaves the numbers, which go on: what was taken counts only beside entries that were on their way with it.
    pub(super) fn take(&mut self) -> Self {
        let next = Self {
            numbered: self.numbered,
            ..Self::default()
        };
        std::mem::replace(self, next)
    }

    /// Forwards what may be, with all that waits, and fails the rest. Nothing else is on its way.
    pub(super) fn settle(self, queue: &Mutex<Queue>, key: &Key, fallback: &Arc<impl Fallback>) {
        let Some(error) = self.error else { return };
        // Sequences keep the order of a session. Without one, a batch must not end up behind a later one that was
        // taken: it is the client's to decide whether it is still wanted.
        let (kept, failed): (Vec<_>, Vec<_>) = in_order(self.batches, self.taken)
            .partition(|(overtaken, batch)| batch.session.is_some() || !overtaken);
        let failure = Failure::Propose(error);
        let failed = failed.into_iter().map(|(_, batch)| batch);
        failed.for_each(|it| it.fail(failure.clone()));
        let kept: Vec<_> = kept.into_iter().map(|(_, batch)| batch).collect();
        if !kept.is_empty() {
            let behind = || queue.locked().take_all(Pending::may_go_on);
            fallback.forward_refused(key, kept, behind);
        }
    }
}

fn session_of(batch: &Pending) -> Option<&str> {
    batch.session.as_ref().map(|stamp| stamp.id.as_str())
}

/// The batches in the order in which they were proposed; whether an entry behind that of the batch was taken.
fn in_order<T>(mut batches: Vec<(u64, T)>, taken: Option<u64>) -> impl Iterator<Item = (bool, T)> {
    batches.sort_by_key(|(number, _)| *number);
    let batches = batches.into_iter();
    batches.map(move |(number, batch)| (Some(number) < taken, batch))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_is_in_order_again_and_known_as_overtaken() {
        // They end in any order.
        let entries = vec![(4, "d"), (1, "a"), (1, "b"), (3, "c")];
        let batches: Vec<_> = in_order(entries.clone(), Some(2)).collect();
        let expected = [(true, "a"), (true, "b"), (false, "c"), (false, "d")];
        assert_eq!(batches, expected);
        assert!(in_order(entries, None).all(|(overtaken, _)| !overtaken));
    }
}

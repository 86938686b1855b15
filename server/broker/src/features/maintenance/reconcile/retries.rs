//! When groups that do not run are tried again: each by itself, and the more seldom the more often it has failed.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use kelda_types::RaftGroupId;
use tokio::time::Instant;

/// When a group that failed is tried again; the time doubles with each failure.
const AFTER_MIN: Duration = Duration::from_secs(1);
/// Longest time between two tries.
const AFTER_MAX: Duration = Duration::from_secs(60);
/// A group that has run for so long has failed for another reason.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// What is known of groups that have failed.
#[derive(Default)]
pub(super) struct Retries(HashMap<RaftGroupId, Retry>);

struct Retry {
    after: Duration,
    at: Instant,
    is_due: bool,
}

impl Retries {
    /// These groups do not run now, and all others do, or are gone.
    pub(super) fn expect(&mut self, failed: impl Iterator<Item = RaftGroupId>) {
        let now = Instant::now();
        let failed: HashSet<RaftGroupId> = failed.collect();
        self.0.retain(|raft_group, retry| {
            retry.is_due &= failed.contains(raft_group);
            retry.is_due || retry.at + FORGET_AFTER > now
        });
        for raft_group in failed {
            let retry = self.0.entry(raft_group).or_insert(Retry {
                after: AFTER_MIN / 2,
                at: now,
                is_due: false,
            });
            if !retry.is_due {
                retry.after = (retry.after * 2).min(AFTER_MAX);
                retry.at = now + retry.after;
                retry.is_due = true;
            }
        }
    }

    /// Whether the time of a group has come. It counts as tried then.
    pub(super) fn take(&mut self, raft_group: RaftGroupId) -> bool {
        let Some(retry) = self.0.get_mut(&raft_group) else {
            return false;
        };
        let is_due = retry.is_due && retry.at <= Instant::now();
        retry.is_due &= !is_due;
        is_due
    }

    /// When the next one is to be tried.
    pub(super) fn next(&self) -> Option<Instant> {
        let due = self.0.values().filter(|retry| retry.is_due);
        due.map(|retry| retry.at).min()
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use tokio::time::advance;

    use super::*;

    const GROUP: RaftGroupId = RaftGroupId(1);

    #[tokio::test(start_paused = true)]
    async fn a_group_that_fails_again_and_again_is_tried_ever_more_seldom() {
        let mut retries = Retries::default();
        let mut tries = 0;
        for _ in 0..600 {
            // It opens each time, and ends at once.
            retries.expect(iter::once(GROUP));
            tries += usize::from(retries.take(GROUP));
            advance(Duration::from_secs(1)).await;
        }
        assert!((10..20).contains(&tries), "{tries}");
        advance(AFTER_MAX).await;
        retries.take(GROUP);
        // It runs for long, and fails once more.
        advance(FORGET_AFTER * 2).await;
        retries.expect(iter::once(GROUP));
        assert_eq!(retries.next(), Some(Instant::now() + AFTER_MIN));
    }
}

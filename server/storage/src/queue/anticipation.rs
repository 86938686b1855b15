//! After a slow sync, the next commit waits a moment for the groups that are about to write.
//!
//! Some writes follow from a commit, such as the lease of a job or the next record of a caller. They come just after the next
//! commit has begun, and would wait for two syncs. A group that has mostly written in that moment, and not later, counts as one that
//! will again.

use std::collections::BTreeMap;
use std::time::Duration;

use kelda_types::RaftGroupId;
// Stands still where a simulation stops it.
use tokio::time::Instant;

use super::small::LINGER;

/// A faster sync is over before a group could react.
const SLOW_SYNC: Duration = Duration::from_millis(1);
/// A group is waited for from this score on. The room above it lets a single miss pass.
const SCORE_AWAITED: u8 = 2;
const SCORE_MAX: u8 = 3;

#[derive(Default)]
pub(super) struct Anticipation {
    /// The end of the moment after the last commit, if that was slow.
    until: Option<Instant>,
    groups: BTreeMap<RaftGroupId, Record>,
    /// Groups that are waited for and have not written yet.
    missing: usize,
}

#[derive(Default)]
struct Record {
    /// It rises with each commit that the group follows promptly, and sinks with each other.
    score: u8,
    /// Whether its last write since the last commit was in the moment.
    is_prompt: Option<bool>,
}

impl Anticipation {
    /// Notes a commit whose sync took so long.
    pub(super) fn commit(&mut self, sync: Duration) {
        self.until = (sync >= SLOW_SYNC).then(|| Instant::now() + LINGER.min(sync / 2));
        self.missing = 0;
        self.groups.retain(|_, it| {
            it.score = match it.is_prompt.take() {
                Some(true) => SCORE_MAX.min(it.score + 1),
                _ => it.score.saturating_sub(1),
            };
            self.missing += usize::from(it.score >= SCORE_AWAITED);
            it.score > 0
        });
    }

    pub(super) fn append(&mut self, group: RaftGroupId) {
        let Some(until) = self.until else { return };
        let record = self.groups.entry(group).or_default();
        let is_first = record.is_prompt.replace(Instant::now() < until).is_none();
        self.missing -= usize::from(is_first && record.score >= SCORE_AWAITED);
    }

    /// Until when the next commit should wait, if a group is still missing.
    pub(super) fn until(&self) -> Option<Instant> {
        self.until
            .filter(|it| self.missing > 0 && Instant::now() < *it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_millis(3);
    const LEASES: RaftGroupId = RaftGroupId(1);
    const RECORDS: RaftGroupId = RaftGroupId(2);

    /// Leases follow each commit, and records come all the time. Says whether the next commit waits.
    async fn cycle(it: &mut Anticipation, sync: Duration) -> bool {
        it.commit(sync);
        let waits = it.until().is_some();
        it.append(LEASES);
        assert_eq!(it.until(), None, "it waits for the records");
        it.append(RECORDS);
        tokio::time::advance(sync).await;
        it.append(RECORDS);
        waits
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_commit_waits_and_only_for_a_group_that_follows_the_commits() {
        let (mut it, mut waits) = (Anticipation::default(), Vec::new());
        for sync in [SYNC, SYNC, SYNC, SYNC, SLOW_SYNC / 2, SYNC] {
            waits.push(cycle(&mut it, sync).await);
        }
        assert_eq!(waits, [false, false, true, true, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_group_that_stays_away_costs_two_short_waits_and_is_forgotten() {
        let mut it = Anticipation::default();
        for _ in 0..10 {
            cycle(&mut it, SYNC).await;
        }
        for waits in [true, true, false, false] {
            it.commit(100 * SYNC);
            assert_eq!(it.until(), waits.then(|| Instant::now() + LINGER));
        }
        assert!(it.groups.is_empty());
    }
}

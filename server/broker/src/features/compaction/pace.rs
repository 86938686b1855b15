//! How fast a pass goes, and in which steps: gently, unless the node is idle, its rate is high, or it falls behind the producers.

use std::{collections::BTreeMap, time::Duration};

use kelda_storage::background::{Budget, Rate, Share};
use kelda_types::{PartitionNumber, TopicId};
use tokio::time::Instant;

/// Without a setting.
const RATE: Rate = Rate::WhileBusy(16 << 20);
/// The appends of its partition wait behind a commit of a pass. From 128 KiB on, that takes two syncs (ADRs 0035, 0048).
const GENTLE_COMMIT_BYTES: usize = 96 << 10;
/// Bytes of a read, and of any other commit.
const STEP_BYTES_MAX: u64 = 512 << 10;
/// At a low rate, the steps get smaller instead of rarer.
const STEPS_PER_SECOND_MIN: u64 = 16;
/// Gentle commits would not reach a higher rate.
const GENTLE_BYTES_PER_SECOND_MAX: u64 = 32 << 20;
/// A longer commit may just have distant replicas.
const REST_MAX: Duration = Duration::from_millis(20);
/// So many new bytes are never a reason to hurry.
const SLACK_BYTES: u64 = 4 << 20;
/// How often a pass looks at what is produced. A pause also notices after this time that its pass is outdated.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The bytes that each log has ever accepted.
type Ends = BTreeMap<(TopicId, PartitionNumber), u64>;

pub(super) struct Pace {
    share: Share,
    /// Of the records that the pass compacts.
    pass_bytes: u64,
    pub(super) progress_percent: i32,
    rests_until: Instant,
    checked: Instant,
    ends: Ends,
    produced_bytes: u64,
}

impl Pace {
    /// `setting` is in bytes a second, or 0 if there is none.
    pub(super) fn new(budget: &Budget, setting: u64, pass_bytes: u64, now: Instant) -> Self {
        Self {
            share: budget.share(match setting {
                0 => RATE,
                _ => Rate::Always(setting),
            }),
            pass_bytes,
            progress_percent: 0,
            rests_until: now,
            checked: now,
            ends: Ends::new(),
            produced_bytes: 0,
        }
    }

    pub(super) fn read_bytes(&self, now: Instant) -> usize {
        let bytes = self.rate(now).map(|it| it / STEPS_PER_SECOND_MIN);
        bytes.unwrap_or(STEP_BYTES_MAX).clamp(1, STEP_BYTES_MAX) as usize
    }

    pub(super) fn commit_bytes(&self, now: Instant) -> usize {
        match self.is_gentle(now) {
            true => self.read_bytes(now).min(GENTLE_COMMIT_BYTES),
            false => self.read_bytes(now),
        }
    }

    /// Counts bytes that are read or written.
    pub(super) fn spend(&mut self, bytes: u64, now: Instant) {
        self.share.spend(bytes, 0.0, now);
    }

    /// Leaves the disk to the appends for as long as a commit has taken. Catching up would hit it when it is slowest.
    pub(super) fn rest(&mut self, started: Instant, now: Instant) {
        if self.is_gentle(now) {
            self.rests_until = now + (now - started).min(REST_MAX);
        }
    }

    /// The time until the next step. `ends` has all logs that wait for this pass, and its own.
    pub(super) fn pause(&mut self, now: Instant, ends: impl FnOnce() -> Ends) -> Duration {
        if now - self.checked >= CHECK_INTERVAL {
            let ends = ends();
            for (log, end) in &ends {
                self.produced_bytes += self.ends.get(log).map_or(0, |it| end.saturating_sub(*it));
            }
            (self.ends, self.checked) = (ends, now);
        }
        if self.is_behind() {
            self.share.hurry(now);
            self.rests_until = now;
        }
        self.share.wait(now).max(self.rests_until - now)
    }

    /// If each pass ends before half of its size is produced, the backlog stays about as large as the bases.
    fn is_behind(&self) -> bool {
        let done_bytes = self.pass_bytes / 100 * u64::from(self.progress_percent.unsigned_abs());
        self.produced_bytes > SLACK_BYTES + done_bytes / 2
    }

    fn rate(&self, now: Instant) -> Option<u64> {
        let rate = self.share.limit(now).filter(|_| !self.is_behind());
        rate.map(|it| it as u64)
    }

    fn is_gentle(&self, now: Instant) -> bool {
        self.rate(now)
            .is_some_and(|it| it <= GENTLE_BYTES_PER_SECOND_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_default_commits_beside_producers_are_small_and_followed_by_a_rest() {
        let (started, took) = (Instant::now(), Duration::from_millis(7));
        let default = crate::Config::default().compaction_rate;
        for (rate, is_busy, is_gentle) in [
            (default, true, true),
            (default, false, false),
            (1 << 30, true, false),
        ] {
            let budget = Budget::default();
            if is_busy {
                budget.note_append();
            }
            let mut pace = Pace::new(&budget, rate, 1 << 30, started);
            assert_eq!(pace.commit_bytes(started) < 128 << 10, is_gentle);
            pace.rest(started, started + took);
            assert_eq!(
                pace.pause(started + took, Ends::new),
                took * is_gentle.into()
            );
        }
    }

    #[test]
    fn a_pass_hurries_only_while_it_is_behind() {
        let mut now = Instant::now();
        let mut pace = Pace::new(&Budget::default(), 1024, 100 << 20, now);
        for (end_mib, percent, hurries) in [(500, 0, false), (520, 20, true), (520, 40, false)] {
            now += CHECK_INTERVAL;
            pace.progress_percent = percent;
            pace.spend(1024, now);
            let ends = || Ends::from([((TopicId(1), PartitionNumber(0)), end_mib << 20)]);
            assert_eq!(pace.pause(now, ends).is_zero(), hurries);
        }
    }
}

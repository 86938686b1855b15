//! For how long a consumer group has kept a log from deleting its records, and when that ends (ADR 0034).
//!
//! After a patience the records are *overdue*: their queue gives them up in spite of leases, its filter and refused dead letters.
//! Beyond `retention_bytes`, the log deletes them a minute later whatever the queue says, but none that another queue is
//! quickly working off. A new leader starts the time anew.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use kelda_proto::{
    internal::v1::{Deletion, Hold},
    v1::RetentionHold,
};
use tokio::{sync::Notify, time::Instant};

use crate::consumer_groups::deletions::gets_on;

/// The patience beyond `retention_bytes`, where the disk fills meanwhile.
const SIZE_PATIENCE: Duration = Duration::from_secs(10);
/// After this time the log does not wait for the queue's answer either. Elections and restarts take less than the difference.
const SIZE_PATIENCE_MAX: Duration = Duration::from_secs(70);
/// The patience beyond `retention_ms` alone. It outlasts the longest lease, so a slow worker loses no record.
const AGE_PATIENCE: Duration = Duration::from_secs(24 * 3600);
/// Marks within one patience, and in all.
const MARKS_PER_PATIENCE: u32 = 10;
const MARKS_MAX: usize = 256;

/// What a log remembers of the holds on it.
#[derive(Default)]
pub(super) struct Holding {
    by_size: Marks,
    by_age: Marks,
    present: Option<Present>,
}

/// Since when the log has wanted to delete the records before an offset. Both ascend.
#[derive(Default)]
struct Marks(VecDeque<(Instant, i64)>);

struct Present {
    hold: RetentionHold,
    since: Instant,
    /// Hears when the hold begins and ends.
    changed: Arc<Notify>,
}

impl Drop for Present {
    fn drop(&mut self) {
        self.changed.notify_one();
    }
}

impl Marks {
    /// The records in `held..end` are still there.
    fn note(&mut self, now: Instant, (held, end): (i64, i64), patience: Duration) {
        self.0.retain(|(_, marked)| held < end && held < *marked);
        let is_new = |&(at, marked): &(Instant, i64)| {
            marked < end && at + patience / MARKS_PER_PATIENCE <= now
        };
        if held < end && self.0.len() < MARKS_MAX && self.0.back().is_none_or(is_new) {
            self.0.push_back((now, end));
        }
    }

    /// The end of the records that have been held for so long.
    fn end_after(&self, patience: Duration, now: Instant) -> i64 {
        let last = self.0.iter().rfind(|(at, _)| *at + patience <= now);
        last.map_or(0, |(_, end)| *end)
    }
}

impl Holding {
    /// See [`Deletion::overdue_end_offset`].
    pub(super) fn overdue_end(&self, deletion: &Deletion, now: Instant) -> i64 {
        let by_size = self.by_size.end_after(SIZE_PATIENCE, now);
        let by_age = self.by_age.end_after(AGE_PATIENCE, now);
        by_size
            .min(deletion.oversize_end_offset)
            .max(by_age.min(deletion.end_offset))
    }

    /// Notes the answer to a round that began at `now`, and returns how far the log deletes.
    pub(super) fn note(
        &mut self,
        deletion: &Deletion,
        hold: &Hold,
        now: Instant,
        changed: &Arc<Notify>,
    ) -> i64 {
        let oversize = deletion.oversize_end_offset;
        let mut end = hold.offset.min(deletion.end_offset);
        // A coordinator of release 0.3 sets no `working_offset`.
        if !gets_on(deletion, hold) {
            let forced = self.by_size.end_after(SIZE_PATIENCE_MAX, now).min(oversize);
            end = end.max(forced.min(hold.working_offset.unwrap_or(i64::MAX)));
        }
        self.by_size.note(now, (end, oversize), SIZE_PATIENCE);
        let blocked_end = if hold.is_blocked {
            deletion.end_offset
        } else {
            end
        };
        self.by_age.note(now, (end, blocked_end), AGE_PATIENCE);

        let shown = (end < deletion.end_offset).then(|| RetentionHold {
            group: hold.group.clone(),
            waiting: !hold.is_blocked && end >= oversize,
        });
        if self.present.as_ref().map(|it| &it.hold) != shown.as_ref() {
            let earlier = self.present.take();
            self.present = shown.map(|hold| Present {
                // Consumer groups may take turns.
                since: earlier
                    .filter(|it| it.hold.waiting == hold.waiting)
                    .map_or(now, |it| it.since),
                hold,
                changed: Arc::clone(changed),
            });
            changed.notify_one();
        }
        end
    }

    /// The hold that the last round has found, and since when there has been one of its kind.
    pub(super) fn present(&self) -> Option<(RetentionHold, Instant)> {
        self.present.as_ref().map(|it| (it.hold.clone(), it.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn deletion(oversize_end_offset: i64, end_offset: i64) -> Deletion {
        Deletion {
            oversize_end_offset,
            end_offset,
            retention_ms: 3_600_000,
            ..Deletion::default()
        }
    }

    fn blocked(offset: i64) -> Hold {
        Hold {
            offset,
            is_blocked: true,
            ..Hold::default()
        }
    }

    #[test]
    fn each_record_beyond_the_size_limit_has_its_own_time_and_then_goes() {
        let (mut holding, start, changed) = (Holding::default(), Instant::now(), Arc::default());
        // The log grows by 10 records a second, and its queue gives none up.
        for second in 0..500_u32 {
            let (now, end) = (start + SECOND * second, i64::from(second + 1) * 10);
            let deletion = deletion(end, end);
            assert_eq!(holding.overdue_end(&deletion, now), (end - 100).max(0));
            let deleted = holding.note(&deletion, &blocked(0), now, &changed);
            assert_eq!(deleted, (end - 700).max(0));
            assert_eq!(holding.present().map(|it| it.1), Some(start));
        }
    }

    #[test]
    fn only_a_queue_that_gets_on_may_take_longer() {
        for (offset, is_unfinished, deleted) in [
            (1000, true, 1000),
            (999, true, 1_000_000),
            (1000, false, 1_000_000),
        ] {
            let (mut holding, start) = (Holding::default(), Instant::now());
            let (deletion, changed) = (deletion(1_000_000, 1_000_000), Arc::default());
            holding.note(&deletion, &blocked(0), start, &changed);
            let hold = Hold {
                is_unfinished,
                ..blocked(offset)
            };
            let now = start + SIZE_PATIENCE_MAX;
            assert_eq!(holding.note(&deletion, &hold, now, &changed), deleted);
        }
    }

    #[test]
    fn a_queue_that_is_stuck_costs_another_one_none_of_the_records_that_it_works_off() {
        let (mut holding, start) = (Holding::default(), Instant::now());
        let (deletion, changed) = (deletion(1_000_000, 1_000_000), Arc::default());
        let hold = Hold {
            working_offset: Some(5000),
            ..blocked(0)
        };
        assert_eq!(holding.note(&deletion, &hold, start, &changed), 0);
        let now = start + SIZE_PATIENCE_MAX;
        assert_eq!(holding.note(&deletion, &hold, now, &changed), 5000);
    }

    #[test]
    fn old_records_are_overdue_after_a_day_unless_one_waits() {
        for (is_blocked, overdue) in [(true, 9), (false, 0)] {
            let (mut holding, start) = (Holding::default(), Instant::now());
            let (deletion, changed) = (deletion(0, 9), Arc::default());
            let hold = Hold {
                is_blocked,
                ..blocked(2)
            };
            for (seconds, overdue) in [(0, 0), (86_399, 0), (86_400, overdue)] {
                let now = start + SECOND * seconds;
                assert_eq!(holding.note(&deletion, &hold, now, &changed), 2);
                assert_eq!(holding.overdue_end(&deletion, now), overdue);
            }
            assert_eq!(holding.present().map(|it| it.0.waiting), Some(!is_blocked));
            holding.note(&deletion, &blocked(9), start + SECOND * 86_401, &changed);
            assert_eq!(holding.present(), None);
        }
    }
}

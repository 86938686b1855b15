//! The append times of a log whose leaders' clocks were wrong for a while.
//!
//! Append times do not fall from batch to batch, unless a clock is far behind the newest of them: then either this one is
//! wrong or that one was, and the log goes on by this one. Where that happened is remembered, since it tells how to take
//! the times on both sides once it is asked for a time, and `now` says which clock was right:
//!
//! ```text
//!   stored         10 11 | 99 99 | 12 13        10 11 | 2 3 | 12 13
//!   now                     14                          14
//!   is taken for   10 11 | 12 12 | 12 13        10 11 | 11 11 | 12 13
//! ```
//!
//! So no record ever seems older than it is by more than the time that a clock was wrong, and none is kept for years.

use kelda_proto::internal::v1::partition_state::Fall;
use kelda_types::{Offset, Since};

/// Clocks of nodes differ, and are set right in small steps: a time that is behind by less is taken for the newest one.
const FALL_MIN_MS: i64 = 60_000;
/// Falls that are remembered; behind the last of them times do not fall any more.
pub(super) const FALLS_MAX: usize = 16;
/// The start of 2026, before which no node ran: a clock that says less has not been set since its machine was started.
const SET_MS: i64 = 1_767_225_600_000;

/// Append time of what comes behind `newest` when the clock says `now_ms`.
pub fn next(newest: i64, now_ms: i64) -> i64 {
    if now_ms >= SET_MS && newest.saturating_sub(now_ms) > FALL_MIN_MS {
        now_ms
    } else {
        newest.max(now_ms)
    }
}

/// The first offset whose batch seems to be from `time_ms` or later. `times` are those of a fall: before it and behind it.
fn since(falls: &[Fall], time_ms: i64, now_ms: i64, times: fn(&Fall) -> (i64, i64)) -> Since {
    let mut since = Since::from(time_ms);
    for fall in falls {
        let offset = Offset(fall.offset.cast_unsigned());
        let (before, after) = times(fall);
        if before > now_ms {
            if after < time_ms {
                since.not_before = since.not_before.max(offset);
            }
        } else if before >= time_ms {
            since.at_latest = since.at_latest.min(offset);
        }
    }
    since
}

/// The first batch that seems to have been appended at `time_ms` or later.
pub(super) fn appended_since(falls: &[Fall], time_ms: i64, now_ms: i64) -> Since {
    since(falls, time_ms, now_ms, |fall| {
        (fall.append_time_before_ms, fall.append_time_ms)
    })
}

/// The first batch with which the highest timestamp seems to reach `time_ms`.
pub(super) fn timestamp_since(falls: &[Fall], time_ms: i64, now_ms: i64) -> Since {
    since(falls, time_ms, now_ms, |fall| {
        (fall.timestamp_before_ms, fall.timestamp_ms)
    })
}

/// When a batch at this offset seems to have been appended, that has this append time.
pub(super) fn appended_at(falls: &[Fall], offset: Offset, time_ms: i64, now_ms: i64) -> i64 {
    let at = |fall: &&Fall| Offset(fall.offset.cast_unsigned());
    let (wrong, right): (Vec<_>, Vec<_>) = falls
        .iter()
        .partition(|fall| fall.append_time_before_ms > now_ms);
    let behind = right.iter().filter(|fall| at(fall) <= offset);
    let risen = behind.fold(time_ms, |time, fall| time.max(fall.append_time_before_ms));
    let before = wrong.iter().filter(|fall| at(fall) > offset);
    before.fold(risen, |time, fall| time.min(fall.append_time_ms))
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const DAY: i64 = 86_400_000;

    #[test]
    fn a_clock_that_is_a_little_behind_or_was_never_set_changes_nothing() {
        let now = SET_MS + DAY;
        assert_eq!(next(now, now + 5), now + 5);
        assert_eq!(next(now + FALL_MIN_MS, now), now + FALL_MIN_MS);
        assert_eq!(next(now + FALL_MIN_MS + 1, now), now);
        assert_eq!(next(now, 12), now);
    }

    /// Clocks that run, and jump now and then, with the append times that they give.
    fn log() -> impl Strategy<Value = (Vec<i64>, Vec<Fall>)> {
        let step = prop_oneof![8 => 0..DAY, 1 => 0..2000 * DAY, 1 => -2000 * DAY..0];
        vec(step, 1..30).prop_map(|steps| {
            let (mut clock, mut newest) = (SET_MS + 3000 * DAY, 0);
            let (mut times, mut falls) = (Vec::new(), Vec::new());
            for (offset, step) in (0..).zip(steps) {
                clock += step;
                let time = next(newest, clock);
                if time < newest {
                    falls.push(Fall {
                        offset,
                        append_time_before_ms: newest,
                        append_time_ms: time,
                        ..Fall::default()
                    });
                }
                newest = time;
                times.push(time);
            }
            (times, falls)
        })
    }

    proptest! {
        #[test]
        fn times_seem_never_to_fall_and_are_found_where_they_seem_to_be(
            (times, falls) in log(),
            now in -3000..6000_i64,
            wanted in -3000..6000_i64,
        ) {
            let now = SET_MS + 3000 * DAY + now * DAY;
            let wanted = SET_MS + 3000 * DAY + wanted * DAY;
            let seem: Vec<i64> = (0..).zip(&times)
                .map(|(offset, time)| appended_at(&falls, Offset(offset), *time, now))
                .collect();
            prop_assert!(seem.is_sorted(), "{times:?} {seem:?}");
            let since = appended_since(&falls, wanted, now);
            for ((offset, time), seems) in (0..).zip(&times).zip(&seem) {
                let found = since.matches(Offset(offset), *time);
                prop_assert_eq!(found, *seems >= wanted, "{} {:?} {:?}", offset, times, seem);
            }
        }
    }
}

//! The random steps of a queue's history.

use proptest::{collection::vec, option::weighted, prelude::*, sample::select};

use super::*;

#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Appends records whose times count from now to a partition, deletes so many, and reads it.
    Read(usize, Vec<Found>, i64),
    /// Caller, credit, how many wait, and how many of the last leases did not arrive.
    Take(usize, Credit, usize, u64),
    /// Age of a lease, another caller than its own, and a settlement whose offsets count from its first.
    Settle(usize, Option<usize>, Settlement),
    /// Time passes, and the wall clock jumps.
    Pass(i64, i64),
    /// Partition, and age of a record.
    Cancel(usize, usize),
    WriteDeadLetters,
    /// Another process takes the place of a member, perhaps after that has left.
    Replace(usize, Option<GroupLeave>),
    /// With whether it is paused, and the bytes of other consumer groups.
    Update(QueueConfig, Option<bool>, usize),
    /// Partition, and whether it is forced.
    Reset(usize, bool),
    TakeOver(i64),
}

pub(super) fn any_ms() -> impl Strategy<Value = i64> {
    select(&[1, 99, 100, 100, 200, 400][..])
}

pub(super) fn any_config() -> impl Strategy<Value = QueueConfig> {
    let one_of = |values: &'static [i32]| select(values).prop_map(Some);
    [
        one_of(&[100, 400, 9000]),
        one_of(&[1, 2, 3, 5]),
        one_of(&[0, 50, 100]),
        one_of(&[150, 999]),
        one_of(&[1, 3, 6, 99]),
        one_of(&[0, 2, 100, 100]),
    ]
    .prop_map(
        |[
            lease_ms,
            attempts_max,
            retry_delay_ms,
            retry_delay_ms_max,
            window_records,
            breaker_percent,
        ]| QueueConfig {
            lease_ms,
            attempts_max,
            retry_delay_ms,
            retry_delay_ms_max,
            window_records,
            breaker_percent,
        },
    )
}

pub(super) fn any_found() -> impl Strategy<Value = Found> {
    let times = (weighted(0.25, any_ms()), weighted(0.2, any_ms()));
    (weighted(0.8, 0..3_u64), 0..5_u32, times).prop_map(
        |(key, size_bytes, (deliver_at_ms, ttl_ms))| Found {
            key,
            size_bytes,
            append_time_ms: 0,
            deliver_at_ms,
            ttl_ms,
        },
    )
}

fn any_settlement() -> impl Strategy<Value = Settlement> {
    use SettleAction::{Ack, Extend, Nack, Reject, Release};
    let range = (-1..3_i64, 1..4_i64).prop_map(|(start_offset, count)| OffsetRange {
        start_offset,
        end_offset: start_offset + count,
    });
    let action = select(&[Ack, Ack, Nack, Nack, Extend, Release, Reject][..]);
    (
        action,
        vec(range, 0..3),
        weighted(0.3, any_ms()),
        any::<Option<bool>>(),
    )
        .prop_map(|(action, ranges, duration_ms, batch_failed)| Settlement {
            batch_failed,
            ranges,
            duration_ms,
            detail: "why".to_owned(),
            ..settlement(0, action)
        })
}

pub(super) fn any_step() -> impl Strategy<Value = Step> {
    let read = (0..2_usize, vec(any_found(), 0..5), weighted(0.15, 1..5_i64));
    let credit = (1..6_i64, 1..14_i64).prop_map(|(records, bytes)| Credit { records, bytes });
    let take = (
        0..3_usize,
        credit,
        1..3_usize,
        select(&[0_u64, 0, 0, 1, 9][..]),
    );
    let settle = (0..3_usize, weighted(0.15, 0..3_usize), any_settlement());
    let leave = select(vec![None, Some(GroupLeave::default()), Some(STALLED)]);
    let other_bytes = select(&[0, TABLE_FULL_BYTES / 2, TABLE_FULL_BYTES][..]);
    let update = (
        any_config(),
        weighted(0.7, prop::bool::weighted(0.2)),
        other_bytes,
    );
    prop_oneof![
        10 => read.prop_map(|(at, new, gone)| Step::Read(at, new, gone.unwrap_or(0))),
        14 => take.prop_map(|(caller, credit, callers, lost)| Step::Take(caller, credit, callers, lost)),
        14 => settle.prop_map(|(age, caller, it)| Step::Settle(age, caller, it)),
        8 => (any_ms(), weighted(0.1, -1..=1_i64)).prop_map(|(ms, hours)| Step::Pass(ms, hours.unwrap_or(0) * HOUR_MS)),
        4 => (0..2_usize, 0..3_usize).prop_map(|(at, age)| Step::Cancel(at, age)),
        2 => Just(Step::WriteDeadLetters),
        2 => (1..3_usize, leave).prop_map(|(caller, leave)| Step::Replace(caller, leave)),
        3 => update.prop_map(|(config, paused, other_bytes)| Step::Update(config, paused, other_bytes)),
        1 => (0..2_usize, any::<bool>()).prop_map(|(at, force)| Step::Reset(at, force)),
        2 => (-1..=1_i64).prop_map(|hours| Step::TakeOver(hours * HOUR_MS)),
    ]
}

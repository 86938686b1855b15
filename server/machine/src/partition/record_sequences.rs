//! Sessions whose sequences count records and wrap at 2^31, as those of Kafka's producers do.
//!
//! The stored numbers do not wrap, so the records from `first_sequence` to `last_sequence` are exactly those that are known to be
//! in the log. No other append is ever called a repeat, since its producer would take that for an ack.

use kelda_proto::internal::v1::{RecentAppend, RecordSequence, SessionStamp, SessionState};

use super::Rejection;
use crate::{Invalid, ensure};

const MODULUS: i64 = 1 << 31;

/// By how many records sequence `to` follows `from`, on the shorter way around the wrap. Negative if it precedes it.
pub fn distance(from: i64, to: i64) -> i64 {
    let shifted = to.wrapping_sub(from).wrapping_add(MODULUS / 2);
    shifted.rem_euclid(MODULUS) - MODULUS / 2
}

/// As `Sessions::check`, for a stamp that is not fenced.
pub(crate) fn check(
    session: Option<&SessionState>,
    stamp: &SessionStamp,
    records: RecordSequence,
) -> Result<Option<RecentAppend>, Rejection> {
    if stamp.sequence >= MODULUS || records.count == 0 {
        return Err(Rejection::Malformed);
    }
    let out_of_order = |expected_sequence| Err(Rejection::SequenceOutOfOrder { expected_sequence });
    let session = match session {
        Some(session) if session.epoch == stamp.epoch => session,
        _ if stamp.sequence == 0 => return Ok(None),
        Some(_) => return out_of_order(0),
        None if records.is_oldest => return Ok(None),
        None => return Err(Rejection::UnknownSession),
    };
    let next = session.last_sequence + 1;
    let start = next + distance(next, stamp.sequence);
    if start == next {
        return Ok(None);
    }
    let mut remembered = next;
    for append in session.recent.iter().rev() {
        remembered -= i64::from(append.record_count);
        if (remembered, append.record_count) == (start, records.count) {
            return Ok(Some(*append));
        }
    }
    if session.first_sequence <= Some(start) && start + i64::from(records.count) <= remembered {
        let last_sequence = session.last_sequence % MODULUS;
        return Err(Rejection::DuplicateForgotten { last_sequence });
    }
    out_of_order(next % MODULUS)
}

/// Refuses a repeat from before the `staged` records of the open transaction. An abort may have dropped it, so an ack could lose records.
pub(super) fn check_staged(
    session: &SessionState,
    stamp: &SessionStamp,
    staged: u64,
) -> Result<(), Rejection> {
    let expected_sequence = (session.last_sequence + 1) % MODULUS;
    match distance(stamp.sequence, expected_sequence).unsigned_abs() <= staged {
        true => Ok(()),
        false => Err(Rejection::SequenceOutOfOrder { expected_sequence }),
    }
}

/// Checks a stored session whose newest append ends at `end_offset`. Its last sequence is not negative.
pub(crate) fn check_stored(session: &SessionState, end_offset: i64) -> Result<(), Invalid> {
    let Some(first) = session.first_sequence else {
        return Ok(());
    };
    let counts = session.recent.iter().map(|it| i64::from(it.record_count));
    let remembered: i64 = counts.sum();
    ensure(
        (0..MODULUS).contains(&first)
            && (remembered - 1..end_offset).contains(&(session.last_sequence - first)),
        "sequences of a session do not fit its records",
    )
}

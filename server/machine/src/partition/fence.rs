//! Keeps out the late copy of a batch whose repeat was refused: by a newer schema (ADR 0050), or for its condition (ADR 0057).
//!
//! Its producer was told that nothing is stored. The copy would store records twice, or take a lock of which nobody knows.

use std::{collections::BTreeSet, sync::Arc};

use kelda_proto::{
    internal::v1::{BatchHeader, IdempotencyStamp, partition_state::SchemaFence},
    limits::PARTITION_IDEMPOTENCY_KEYS_MAX,
};

use super::{Effects, Outcome, Partition, Rejection, offset, refused::HEAD_BYTES};

/// The expected offset of a probe. No log reaches it.
pub const PROBE_OFFSET: i64 = i64::MAX;

/// A fence ends, since a recovered catalog may have lost its revision. In `active_ms`.
pub(super) const FENCE_MS: i64 = 10 * 60 * 1000;

impl Partition {
    /// Rejects a batch that was checked by an older schema than a recent probe. A probe raises the fence.
    pub(super) fn check_fence(&mut self, batch: &BatchHeader) -> Option<Outcome> {
        if batch.session.is_none() && batch.idempotency.is_none() {
            return None;
        }
        let (active_ms, revision) = (self.state.active_ms, batch.schema_revision);
        let fence = &mut self.state.schema_fence;
        fence.take_if(|it| it.until_ms < active_ms);
        if fence.is_some_and(|it| revision < it.revision) {
            return Some(Outcome::Rejected(Rejection::StaleSchema));
        }
        if revision > 0 && batch.expected_offset == Some(PROBE_OFFSET) {
            let until_ms = active_ms.saturating_add(FENCE_MS);
            *fence = Some(SchemaFence { revision, until_ms });
        }
        None
    }

    /// Decides a batch whose condition the leader has found to fail. An earlier attempt may have been stored meanwhile.
    pub(super) fn check_refused(&self, batch: &BatchHeader) -> Option<Outcome> {
        if !batch.is_refused {
            return None;
        }
        let known = match (&batch.session, &batch.idempotency) {
            (Some(stamp), _) => match self.sessions.check(stamp) {
                Ok(first) => first.map(Outcome::duplicate),
                Err(rejection) => Some(Outcome::Rejected(rejection)),
            },
            (None, stamp) => stamp.as_ref().and_then(|it| self.known_outcome(it, 1)),
        };
        known.or(Some(Outcome::Rejected(refused(batch.found_revision))))
    }

    /// The refusal of another attempt of a batch for the same condition.
    pub(super) fn earlier_refusal(&self, batch: &BatchHeader) -> Option<Rejection> {
        let revision = match (&batch.session, condition(batch)) {
            (Some(stamp), Some(it)) => match self.sessions.refusal(stamp, it)? {
                // That write may be of another key, so its revision says nothing of this one.
                later if later.epoch > stamp.epoch => {
                    let current_epoch = later.epoch;
                    return Some(Rejection::Fenced { current_epoch });
                }
                same => same.found_revision,
            },
            _ => {
                let stored = self.keys.get(&refusal_stamp(batch)?)?.fingerprint;
                stored.checked_sub(1).map(u64::cast_signed)
            }
        };
        Some(refused(revision))
    }

    /// Counts the bytes of a batch that was not appended, and fences its other attempts if its condition may hold later.
    pub(super) fn note_refusal(
        &mut self,
        batch: &BatchHeader,
        bytes: u64,
        outcome: &mut Outcome,
        changed_sessions: &mut BTreeSet<Arc<str>>,
        effects: &mut Effects,
    ) {
        let (may_hold_later, revision) = match *outcome {
            Outcome::Appended { .. } | Outcome::Claimed => return,
            Outcome::Rejected(Rejection::UnexpectedOffset { next_offset }) => {
                (batch.expected_offset > Some(next_offset.into()), None)
            }
            Outcome::Rejected(Rejection::Refused { revision }) => (true, revision),
            _ => (false, None),
        };
        self.note_refused(0, bytes.saturating_add(HEAD_BYTES));
        let Some(condition) = condition(batch).filter(|_| may_hold_later) else {
            return;
        };
        if let Some(stamp) = &batch.session {
            let (found, active_ms) = (revision.map(|it| it.0.cast_signed()), self.state.active_ms);
            changed_sessions.extend(self.sessions.refuse(stamp, condition, found, active_ms));
            changed_sessions.insert(stamp.id.as_str().into());
        } else if let Some(mut stamp) =
            refusal_stamp(batch).filter(|it| self.keys.get(it).is_none())
        {
            // The key of a refusal covers the records, so its fingerprint is free for the revision.
            stamp.fingerprint = revision.map_or(0, |it| it.0.saturating_add(1));
            let (limit, clock_ms) = (
                PARTITION_IDEMPOTENCY_KEYS_MAX,
                self.state.idempotency_clock_ms,
            );
            match self.keys.len() < limit as usize {
                true => self
                    .keys
                    .remember(&stamp, clock_ms, None, &mut effects.key_rows),
                false => *outcome = Outcome::Rejected(Rejection::TooManyKeys { limit }),
            }
        }
    }
}

fn refused(revision: Option<i64>) -> Rejection {
    let revision = revision.map(offset);
    Rejection::Refused { revision }
}

/// Conditions on keys are negative, and offsets are not.
fn condition(batch: &BatchHeader) -> Option<i64> {
    let expected = batch.expected_offset.filter(|it| *it != PROBE_OFFSET);
    batch.key_condition.or(expected)
}

/// A refusal takes another key than its request, whose own stays free for other records or another condition.
pub(super) fn refusal_stamp(batch: &BatchHeader) -> Option<IdempotencyStamp> {
    let (stamp, condition) = (batch.idempotency?, condition(batch)?);
    let content = match stamp.canonical_fingerprint {
        0 => stamp.fingerprint,
        canonical => canonical,
    };
    Some(IdempotencyStamp {
        key_high: !(stamp.key_high ^ content),
        key_low: stamp.key_low ^ condition.cast_unsigned(),
        ..stamp
    })
}

//! The producer sessions of a partition: which appends are repeats.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kelda_proto::internal::v1::{
    PartitionState, RecentAppend, SessionStamp, SessionState, session_state::Refusal,
};
use kelda_proto::limits::{PARTITION_SESSIONS_MAX, SESSION_RECENT_MAX};
use kelda_types::COUNTER_MAX;
use prost::Message as _;

use super::partition::{Rejection, record_sequences};
use super::{Invalid, ensure};

/// A session that appended nothing for longer than this, while others did, is forgotten. In `active_ms`.
pub(super) const IDLE_MAX_MS: i64 = 24 * 60 * 60 * 1000;

/// Memory of a session beside its id and its appends, and of an append. A partition has each session twice: as it is now,
/// and as it was at the retention point.
const SESSION_OVERHEAD: u64 = 160;
const APPEND_BYTES: u64 = 24;
const COPIES: u64 = 2;
/// The number of the field `SessionState.recent`.
const RECENT_FIELD: u32 = 4;

/// Memory that a session takes, about. The same on every replica, since it decides what is forgotten.
fn cost(id: &str, session: &SessionState) -> u64 {
    let appends = session.recent.len().next_power_of_two() as u64;
    COPIES * (SESSION_OVERHEAD + id.len() as u64 + appends * APPEND_BYTES)
}

/// Every session of a partition, and the order in which they are forgotten.
#[derive(Clone, Debug, Default)]
pub(super) struct Sessions {
    /// Memory of all of them, about.
    bytes: u64,
    by_id: BTreeMap<Arc<str>, Session>,
    /// The id of each session, after a time at which it was active. An append does not move it: see [`Sessions::has_idle`].
    by_idle: BTreeSet<(i64, Arc<str>)>,
}

impl PartialEq for Sessions {
    fn eq(&self, other: &Self) -> bool {
        (self.bytes, &self.by_id) == (other.bytes, &other.by_id)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Session {
    state: SessionState,
    /// `state.recent` as its row has it. Each append changes the row, and would otherwise encode all of them again.
    encoded_recent: Vec<u8>,
}

impl Session {
    fn new(mut state: SessionState) -> Self {
        let recent = std::mem::take(&mut state.recent);
        let mut session = Self {
            state,
            encoded_recent: Vec::new(),
        };
        recent.into_iter().for_each(|it| session.push(it));
        session
    }

    fn push(&mut self, append: RecentAppend) {
        let (recent, encoded) = (&mut self.state.recent, &mut self.encoded_recent);
        if recent.len() >= SESSION_RECENT_MAX {
            encoded.drain(..prost::encoding::message::encoded_len(RECENT_FIELD, &recent.remove(0)));
        }
        prost::encoding::message::encode(RECENT_FIELD, &append, encoded);
        recent.push(append);
    }
}

impl Sessions {
    /// Takes over stored sessions of a partition that is in `state`.
    pub(super) fn restore(
        state: &PartitionState,
        stored: impl IntoIterator<Item = (String, SessionState)>,
    ) -> Result<Self, Invalid> {
        let mut sessions = Self::default();
        for (id, session) in stored {
            check(state, &session)?;
            ensure(!id.is_empty(), "session without an id")?;
            let id: Arc<str> = id.into();
            ensure(sessions.get(&id).is_none(), "two sessions with the same id")?;
            sessions.insert(id, Session::new(session));
            ensure(
                sessions.by_id.len() <= PARTITION_SESSIONS_MAX,
                "too many sessions",
            )?;
        }
        Ok(sessions)
    }

    /// Returns a session.
    pub(super) fn get(&self, id: &str) -> Option<&SessionState> {
        self.by_id.get(id).map(|it| &it.state)
    }

    /// Returns a session as an encoded [`SessionState`].
    pub(super) fn row(&self, id: &str) -> Option<Bytes> {
        let session = self.by_id.get(id)?;
        let rest = SessionState {
            recent: Vec::new(),
            ..session.state
        };
        let mut row = Vec::with_capacity(rest.encoded_len() + session.encoded_recent.len());
        rest.encode_raw(&mut row);
        row.extend_from_slice(&session.encoded_recent);
        Some(row.into())
    }

    /// Returns all sessions by id.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &SessionState)> {
        self.by_id.iter().map(|(id, it)| (id, &it.state))
    }

    /// Whether a session belongs to another principal than `owner`.
    pub(super) fn has_other_owner(&self, id: &str, owner: u64) -> bool {
        self.get(id).is_some_and(|it| has_other_owner(it, owner))
    }

    /// Says whether an append is the next of its session (`None`), a repeat, or out of order.
    pub(super) fn check(&self, stamp: &SessionStamp) -> Result<Option<RecentAppend>, Rejection> {
        if stamp.id.is_empty() || stamp.sequence < 0 {
            return Err(Rejection::Malformed);
        }
        let session = self.get(&stamp.id);
        let is_other_kind =
            |it: &SessionState| it.first_sequence.is_some() != stamp.records.is_some();
        if session.is_some_and(|it| has_other_owner(it, stamp.owner) || is_other_kind(it)) {
            return Err(Rejection::NotOwned);
        }
        if let Some(session) = session.filter(|session| stamp.epoch < session.epoch) {
            let current_epoch = session.epoch;
            return Err(Rejection::Fenced { current_epoch });
        }
        if let Some(records) = stamp.records {
            return record_sequences::check(session, stamp, records);
        }
        let Some(session) = session.filter(|session| stamp.epoch == session.epoch) else {
            return next_is(0, stamp);
        };
        if stamp.sequence > session.last_sequence {
            // It cannot overflow: the last sequence is less than another.
            return next_is(session.last_sequence + 1, stamp);
        }
        let last_sequence = session.last_sequence;
        usize::try_from(last_sequence - stamp.sequence)
            .ok()
            .and_then(|back| session.recent.iter().rev().nth(back))
            .map(|append| Some(*append))
            .ok_or(Rejection::DuplicateForgotten { last_sequence })
    }

    /// Remembers an append that [`Sessions::check`] called the next. Returns the session forgotten for it.
    pub(super) fn remember(
        &mut self,
        stamp: &SessionStamp,
        append: RecentAppend,
        active_ms: i64,
    ) -> Option<Arc<str>> {
        self.change(&stamp.id, Session::default, |session| {
            let state = &mut session.state;
            let mut begins = stamp.sequence == 0;
            if stamp.records.is_some() {
                begins = state.first_sequence.is_none() || state.epoch != stamp.epoch;
                if begins {
                    state.first_sequence = Some(stamp.sequence);
                    state.last_sequence = stamp.sequence - 1;
                }
                state.last_sequence += i64::from(append.record_count);
            } else {
                (state.first_sequence, state.last_sequence) = (None, stamp.sequence);
            }
            (state.epoch, state.active_ms) = (stamp.epoch, active_ms);
            if state.owner == 0 {
                state.owner = stamp.owner;
            }
            if begins {
                state.recent.clear();
                session.encoded_recent.clear();
            }
            session.push(append);
        })
    }

    /// The refusal of an append for this condition. A writer of keys has given up all writes before a refused one, too.
    pub(super) fn refusal(&self, stamp: &SessionStamp, condition: i64) -> Option<Refusal> {
        let refusal = self.get(&stamp.id).and_then(|it| it.refusal);
        refusal.filter(|it| {
            (it.epoch, it.sequence, it.condition) == (stamp.epoch, stamp.sequence, condition)
                || condition < 0 && stamp.epoch < it.epoch
        })
    }

    /// Remembers the refusal of an append that [`Sessions::check`] called the next. Returns the session forgotten for it.
    pub(super) fn refuse(
        &mut self,
        stamp: &SessionStamp,
        condition: i64,
        found_revision: Option<i64>,
        active_ms: i64,
    ) -> Option<Arc<str>> {
        // A refusal neither takes a sequence nor fences an epoch.
        let unused = || SessionState {
            epoch: stamp.epoch.min(0),
            last_sequence: -1,
            owner: stamp.owner,
            ..SessionState::default()
        };
        let (epoch, sequence) = (stamp.epoch, stamp.sequence);
        let refuse = |Session { state, .. }: &mut Session| {
            if state
                .refusal
                .is_none_or(|it| (it.epoch, it.sequence) <= (epoch, sequence))
            {
                state.refusal = Some(Refusal {
                    epoch,
                    sequence,
                    condition,
                    found_revision,
                });
            }
            state.active_ms = active_ms;
        };
        self.change(&stamp.id, || Session::new(unused()), refuse)
    }

    /// Changes a session, or a new one. Returns the session forgotten for it.
    fn change(
        &mut self,
        id: &str,
        new: impl FnOnce() -> Session,
        change: impl FnOnce(&mut Session),
    ) -> Option<Arc<str>> {
        let Some(session) = self.by_id.get_mut(id) else {
            let mut session = new();
            change(&mut session);
            return self.insert_with_room(id.into(), session);
        };
        self.bytes -= cost(id, &session.state);
        let before_ms = session.state.active_ms;
        change(session);
        debug_assert!(session.state.active_ms >= before_ms, "`by_idle` needs that");
        self.bytes += cost(id, &session.state);
        None
    }

    fn insert_with_room(&mut self, id: Arc<str>, session: Session) -> Option<Arc<str>> {
        // Evicts before it inserts, so that the new session is never the one that is evicted.
        let forgotten = (self.by_id.len() >= PARTITION_SESSIONS_MAX && self.has_idle(|_| true))
            .then(|| self.forget_most_idle())
            .flatten();
        self.insert(id, session);
        forgotten
    }

    /// Notes that the offset of a session's newest append is only a forecast.
    pub(super) fn note_forecast(&mut self, id: &str) {
        if let Some(session) = self.by_id.get_mut(id) {
            session.state.has_forecasts = true;
        }
    }

    /// Forgets the sessions that are idle for too long at `active_ms`, and returns their ids.
    pub(super) fn expire(&mut self, active_ms: i64) -> Vec<Arc<str>> {
        let mut forgotten = Vec::new();
        while self.has_idle(|last_ms| active_ms.saturating_sub(last_ms) > IDLE_MAX_MS) {
            forgotten.extend(self.forget_most_idle());
        }
        forgotten
    }

    /// Forgets those idle longest until the others take at most `bytes_max`, and returns their ids. One that appended at
    /// `active_ms` stays.
    pub(super) fn shrink(&mut self, bytes_max: u64, active_ms: i64) -> Vec<Arc<str>> {
        let mut forgotten = Vec::new();
        while self.bytes > bytes_max && self.has_idle(|last_ms| last_ms < active_ms) {
            forgotten.extend(self.forget_most_idle());
        }
        forgotten
    }

    /// Memory that they take, about.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn count(&self) -> usize {
        self.by_id.len()
    }

    /// Whether the active time of a session is old. Then the one idle longest is the first of `by_idle`: active times only rise,
    /// so it is enough to move those that come to the front.
    fn has_idle(&mut self, is_old: impl Fn(i64) -> bool) -> bool {
        while let Some((noted_ms, id)) = self.by_idle.first().filter(|(ms, _)| is_old(*ms)) {
            let (active_ms, id) = (self.by_id[id].state.active_ms, Arc::clone(id));
            if active_ms == *noted_ms {
                return true;
            }
            self.by_idle.pop_first();
            self.by_idle.insert((active_ms, id));
        }
        false
    }

    fn forget_most_idle(&mut self) -> Option<Arc<str>> {
        let (_, id) = self.by_idle.pop_first()?;
        let session = self.by_id.remove(&id)?;
        self.bytes -= cost(&id, &session.state);
        Some(id)
    }

    /// The id must be new.
    fn insert(&mut self, id: Arc<str>, session: Session) {
        self.bytes += cost(&id, &session.state);
        self.by_idle
            .insert((session.state.active_ms, Arc::clone(&id)));
        self.by_id.insert(id, session);
    }
}

fn has_other_owner(session: &SessionState, owner: u64) -> bool {
    owner != 0 && session.owner != 0 && session.owner != owner
}

fn next_is(
    expected_sequence: i64,
    stamp: &SessionStamp,
) -> Result<Option<RecentAppend>, Rejection> {
    if stamp.sequence == expected_sequence {
        Ok(None)
    } else {
        Err(Rejection::SequenceOutOfOrder { expected_sequence })
    }
}

/// Checks a stored session against the state of its partition.
fn check(state: &PartitionState, session: &SessionState) -> Result<(), Invalid> {
    let recent = &session.recent;
    ensure(
        (0..=state.active_ms).contains(&session.active_ms),
        "active time of a session does not fit",
    )?;
    if recent.is_empty() {
        let is_unused = session.last_sequence == -1 && session.first_sequence.is_none();
        return ensure(
            is_unused && session.refusal.is_some(),
            "session without recent appends",
        );
    }
    ensure(
        session.last_sequence >= 0 && recent.len() <= SESSION_RECENT_MAX,
        "sequences of a session do not fit",
    )?;
    ensure(
        recent.len() as u64 - 1 <= session.last_sequence.cast_unsigned(),
        "session remembers more appends than it made",
    )?;
    // Forecasts may pass the end of the log, and fall again after a drop.
    if session.has_forecasts {
        return record_sequences::check_stored(session, COUNTER_MAX.cast_signed());
    }
    let mut end = 0;
    for append in recent {
        ensure(
            append.base_offset >= end && append.append_time_ms >= 0 && append.record_count > 0,
            "recent appends of a session are not in order",
        )?;
        end = append
            .base_offset
            .checked_add(i64::from(append.record_count))
            .filter(|end| *end <= state.next_offset)
            .ok_or(Invalid("session ends behind its partition"))?;
    }
    record_sequences::check_stored(session, end)
}

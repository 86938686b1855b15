//! The partition machine: gives offsets to appended batches, knows repeats, and moves the log's start.
//!
//! ```text
//!            log_start            next_offset
//!    forgotten   |   readable          |  next batch
//!   -------------+---------------------+------------->  offsets
//! ```
//!
//! A snapshot holds the whole state: whoever starts from one and applies the commands behind it ends in the same
//! state, with the same outcomes, as whoever applied all of them. Retention rests on that.

pub(crate) mod base;
mod fence;
mod floor;
pub mod idempotency;
mod keys;
mod outcome;
pub mod record_sequences;
mod refused;
pub mod shedding;
pub mod stages;
pub mod tier;

use std::collections::BTreeSet;
use std::sync::Arc;

use kelda_proto::internal::v1::partition_command::{Append, Command};
use kelda_proto::internal::v1::partition_state::Fall;
use kelda_proto::internal::v1::{
    BatchHeader, PartitionCommand, PartitionSnapshot, PartitionState, RecentAppend, SessionStamp,
    SessionState, TierObject,
};
use kelda_types::{COUNTER_MAX, LogIndex, Offset, OffsetRow, Since};

pub use self::fence::PROBE_OFFSET;
pub use self::floor::LogPosition;
use self::keys::Keys;
pub use self::outcome::{Effects, Outcome, Rejection};
use self::stages::Stages;
use super::sessions::Sessions;
use super::{Invalid, ensure, times};

/// The most that one step of the clock counts for how long sessions are idle: a clock that jumps must not end them.
const ACTIVE_STEP_MAX_MS: i64 = 60 * 60 * 1000;

/// State of a partition: everything that decides over the next append.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partition {
    /// No number in it is negative, `log_start_offset <= next_offset`, and neither offsets nor bytes exceed [`COUNTER_MAX`].
    state: PartitionState,
    sessions: Sessions,
    keys: Keys,
    stages: Stages,
    objects: Vec<TierObject>,
}

impl Partition {
    /// Makes an empty partition.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes over a stored state and its sessions.
    ///
    /// # Errors
    /// If the state contradicts itself.
    pub fn restore(
        state: PartitionState,
        sessions: impl IntoIterator<Item = (String, SessionState)>,
    ) -> Result<Self, Invalid> {
        ensure(
            0 <= state.log_start_offset && state.log_start_offset <= state.next_offset,
            "offsets of a partition are not in order",
        )?;
        ensure(
            state.next_offset.cast_unsigned() <= COUNTER_MAX && state.end_bytes <= COUNTER_MAX,
            "counter of a partition out of range",
        )?;
        ensure(
            state.append_time_ms >= 0
                && state.max_timestamp_ms >= 0
                && state.idempotency_clock_ms >= 0,
            "negative time in a partition",
        )?;
        let falls = state.falls.iter().map(|fall| fall.offset);
        ensure(
            state.falls.len() <= times::FALLS_MAX
                && falls.clone().is_sorted()
                && falls
                    .clone()
                    .all(|at| (0..=state.next_offset).contains(&at)),
            "falls of a clock are not in order",
        )?;
        base::check(&state)?;
        let sessions = Sessions::restore(&state, sessions)?;
        Ok(Self {
            state,
            sessions,
            keys: Keys::default(),
            stages: Stages::default(),
            objects: Vec::new(),
        })
    }

    /// Takes over a snapshot; see [`Partition::restore`].
    ///
    /// # Errors
    /// If the snapshot contradicts itself.
    pub fn from_snapshot(snapshot: PartitionSnapshot) -> Result<Self, Invalid> {
        Self::restore(snapshot.state.unwrap_or_default(), snapshot.sessions)?
            .with_idempotency_keys(snapshot.idempotency_keys)?
            .with_tier_objects(snapshot.tier_objects)?
            .with_stages(snapshot.stages)
    }

    /// Returns the whole state.
    pub fn snapshot(&self) -> PartitionSnapshot {
        let session = |(id, session): (&Arc<str>, &SessionState)| (id.to_string(), session.clone());
        PartitionSnapshot {
            state: Some(self.state.clone()),
            sessions: self.sessions.iter().map(session).collect(),
            idempotency_keys: self.keys.iter().map(|(key, it)| it.stored(key)).collect(),
            stages: self.stages.rows().collect(),
            tier_objects: self.objects.clone(),
        }
    }

    /// Returns the state without the sessions, the idempotency keys, the stages and the descriptions of objects.
    pub fn state(&self) -> PartitionState {
        self.state.clone()
    }

    /// Append time of the newest batch.
    pub fn append_time_ms(&self) -> i64 {
        self.state.append_time_ms
    }

    /// The first batch that was appended at `time_ms` or later, as it seems at `now_ms`.
    pub fn appended_since(&self, time_ms: i64, now_ms: i64) -> Since {
        times::appended_since(&self.state.falls, time_ms, now_ms)
    }

    /// The first batch with which the highest timestamp reaches `time_ms`, as it seems at `now_ms`.
    pub fn timestamp_since(&self, time_ms: i64, now_ms: i64) -> Since {
        times::timestamp_since(&self.state.falls, time_ms, now_ms)
    }

    /// When a batch was appended, as it seems at `now_ms`.
    pub fn appended_at(&self, row: &OffsetRow, now_ms: i64) -> i64 {
        times::appended_at(
            &self.state.falls,
            row.base_offset,
            row.append_time_ms,
            now_ms,
        )
    }

    /// When the newest batch was appended at the latest, as it seems at `now_ms`.
    pub fn last_appended_at(&self, now_ms: i64) -> i64 {
        let state = &self.state;
        times::appended_at(
            &state.falls,
            self.next_offset(),
            state.append_time_ms,
            now_ms,
        )
    }

    /// Offset that the next record gets.
    pub fn next_offset(&self) -> Offset {
        offset(self.state.next_offset)
    }

    /// Oldest offset that readers may see.
    pub fn log_start(&self) -> Offset {
        offset(self.state.log_start_offset)
    }

    /// Bytes of all batches ever accepted, and of those that transactions have aborted.
    pub fn end_bytes(&self) -> u64 {
        self.state.end_bytes
    }

    /// Number of sessions.
    pub fn session_count(&self) -> usize {
        self.sessions.count()
    }

    /// Memory that the sessions take, about.
    pub fn session_bytes(&self) -> u64 {
        self.sessions.bytes()
    }

    /// Newest sequence of a session, if it is known with this epoch.
    pub fn last_sequence(&self, session: &str, epoch: i32) -> Option<i64> {
        self.sessions
            .get(session)
            .filter(|state| state.epoch == epoch && state.last_sequence >= 0)
            .map(|state| state.last_sequence)
    }

    /// Where an append was put, if this is a repeat of one that is remembered.
    pub fn first_append(&self, stamp: &SessionStamp) -> Option<RecentAppend> {
        self.sessions.check(stamp).ok()?
    }

    /// Whether a session belongs to another principal than `owner`.
    pub fn has_other_owner(&self, session: &str, owner: u64) -> bool {
        self.sessions.has_other_owner(session, owner)
    }

    /// The epoch that a session has reached.
    pub fn session_epoch(&self, session: &str) -> Option<i32> {
        self.sessions.get(session).map(|state| state.epoch)
    }

    /// Applies the command of the entry at `index`. `part_bytes` is the size of each of the entry's parts.
    pub fn apply(
        &mut self,
        index: LogIndex,
        command: &PartitionCommand,
        part_bytes: &[u64],
    ) -> Effects {
        match &command.command {
            Some(Command::Append(append)) if !append.steps.is_empty() => {
                self.apply_steps(index, append, part_bytes)
            }
            Some(Command::Append(append)) => self.append(index, append, part_bytes),
            Some(Command::Trim(trim)) => self.trim(trim.log_start_offset),
            Some(Command::StartAt(offset)) => self.start_at(*offset),
            Some(Command::DivertClaims(_)) => {
                self.state.diverts_claims = true;
                Effects::default()
            }
            Some(Command::StartPass(start)) => {
                self.start_pass(index, start);
                Effects::default()
            }
            Some(Command::Carry(carry)) => Effects {
                carry_row: self.carry(index, carry, part_bytes),
                ..Effects::default()
            },
            Some(Command::Tier(command)) => self.apply_tier(command),
            #[cfg(feature = "tomorrow")]
            Some(Command::Note(_)) => Effects::default(),
            None => Effects::default(),
        }
    }

    fn append(&mut self, index: LogIndex, append: &Append, part_bytes: &[u64]) -> Effects {
        let mut effects = Effects::default();
        if part_bytes.len() != append.batches.len() {
            let malformed = Outcome::Rejected(Rejection::Malformed);
            effects.outcomes = vec![malformed; append.batches.len()];
            return effects;
        }
        let times_before = (self.state.append_time_ms, self.state.active_ms);
        match append.format_2 {
            true => self.tick_as_format_2(append.append_time_ms),
            false => self.tick(times::next(
                self.state.append_time_ms,
                append.append_time_ms,
            )),
        }
        let entry_offset = self.state.next_offset;
        let is_locked = self.has_locks_after(append.checked_stage_number);
        let mut changed = self.expire(append, &mut effects);
        for (part, (batch, bytes)) in (0..).zip(append.batches.iter().zip(part_bytes)) {
            let decided = self
                .check_fence(batch)
                .or_else(|| self.check_refused(batch));
            let decided = decided.or_else(|| self.check_key(batch, &mut effects.key_rows));
            let accept = || self.accept(batch, *bytes, entry_offset, is_locked);
            let mut outcome = match decided.map_or_else(accept, |it| Ok(Some(it))) {
                Err(rejection) => Outcome::Rejected(rejection),
                Ok(Some(outcome)) => outcome,
                Ok(None) => {
                    let row = self.row(index, part, batch.record_count);
                    changed.extend(self.remember(batch, &row, &mut effects.key_rows));
                    effects.rows.push(row);
                    Outcome::Appended {
                        base_offset: row.base_offset,
                        append_time_ms: row.append_time_ms,
                    }
                }
            };
            if append.notes_refusals {
                self.note_refusal(batch, *bytes, &mut outcome, &mut changed, &mut effects);
            }
            effects.outcomes.push(outcome);
        }
        if append.format_2 && effects.rows.is_empty() {
            // Format 2 kept the time of accepted batches only.
            (self.state.append_time_ms, self.state.active_ms) = times_before;
        }
        self.note_sessions(append, changed, &mut effects);
        effects
    }

    /// Forgets old sessions and idempotency keys at the start of an entry. Returns the ids of those sessions.
    fn expire(&mut self, append: &Append, effects: &mut Effects) -> BTreeSet<Arc<str>> {
        let clock_ms = self.state.idempotency_clock_ms;
        self.keys
            .expire(clock_ms, append.batches.len(), &mut effects.key_rows);
        BTreeSet::from_iter(self.sessions.expire(self.state.active_ms))
    }

    /// Keeps the sessions within their memory at the end of an entry, and lists all that have changed.
    fn note_sessions(
        &mut self,
        append: &Append,
        mut changed: BTreeSet<Arc<str>>,
        effects: &mut Effects,
    ) {
        if let Some(bytes_max) = append.session_bytes_max {
            changed.extend(self.sessions.shrink(bytes_max, self.state.active_ms));
        }
        effects.sessions = changed
            .into_iter()
            .map(|id| (String::from(&*id), self.sessions.row(&id)))
            .collect();
    }

    /// Sets the time of the batches that follow.
    fn tick(&mut self, mut now_ms: i64) {
        let state = &mut self.state;
        let newest = state.append_time_ms;
        if now_ms < newest {
            if state.falls.len() < times::FALLS_MAX {
                let timestamp_ms = state.max_timestamp_ms.min(now_ms);
                state.falls.push(Fall {
                    offset: state.next_offset,
                    append_time_before_ms: newest,
                    append_time_ms: now_ms,
                    timestamp_before_ms: state.max_timestamp_ms,
                    timestamp_ms,
                });
                state.max_timestamp_ms = timestamp_ms;
            } else {
                now_ms = newest;
            }
        }
        let step = now_ms.saturating_sub(newest).clamp(0, ACTIVE_STEP_MAX_MS);
        state.active_ms = state.active_ms.saturating_add(step);
        // Otherwise it stays unset, for nodes that do not know it.
        if let Some(step_max_ms) = self.keys.step_max_ms() {
            let step = now_ms.saturating_sub(newest).clamp(0, step_max_ms);
            state.idempotency_clock_ms = state.idempotency_clock_ms.saturating_add(step);
        }
        state.append_time_ms = now_ms;
    }

    /// As [`Partition::tick`], by the rules of storage format 2. A new replica applies upgraded entries again, and must forget
    /// the same sessions as their first replicas did, or it would accept other batches.
    fn tick_as_format_2(&mut self, clock_ms: i64) {
        let now_ms = clock_ms.max(self.state.append_time_ms);
        self.state.append_time_ms = now_ms;
        self.state.active_ms = self.state.active_ms.max(now_ms);
    }

    /// Moves the state behind the batch, or says that it is a repeat. The log ended at `entry_offset` before the batch's entry.
    fn accept(
        &mut self,
        batch: &BatchHeader,
        bytes: u64,
        entry_offset: i64,
        is_locked: bool,
    ) -> Result<Option<Outcome>, Rejection> {
        let next_offset = self
            .state
            .next_offset
            .checked_add(i64::from(batch.record_count))
            .filter(|next| batch.record_count > 0 && next.cast_unsigned() <= COUNTER_MAX)
            .ok_or(Rejection::Malformed)?;
        let end_bytes = self
            .state
            .end_bytes
            .checked_add(bytes)
            .filter(|end| *end <= COUNTER_MAX)
            .ok_or(Rejection::Malformed)?;

        // The session comes first: a repeat is a repeat even if its expected offset is long taken, by itself.
        if let Some(stamp) = &batch.session
            && let Some(first) = self.sessions.check(stamp)?
        {
            return Ok(Some(Outcome::duplicate(first)));
        }
        if batch
            .checked_end_offset
            .is_some_and(|it| it != entry_offset)
        {
            return Err(Rejection::StaleCondition);
        }
        if let Some(expected) = batch.expected_offset
            && expected != self.state.next_offset
        {
            let next_offset = self.next_offset();
            return Err(Rejection::UnexpectedOffset { next_offset });
        }
        if let Some(rejection) = self.earlier_refusal(batch) {
            return Err(rejection);
        }
        // The gap of a forced recovery has no bytes, and must pass.
        if is_locked && bytes > 0 {
            return Err(Rejection::Locked);
        }
        if let Some(time_ms) = batch.append_time_ms {
            // Where the old log's time fell, this one remembers a fall, too.
            self.tick(time_ms.max(0));
        }
        let state = &mut self.state;
        state.next_offset = next_offset;
        state.end_bytes = end_bytes;
        state.max_timestamp_ms = state.max_timestamp_ms.max(batch.max_timestamp_ms);
        Ok(None)
    }

    /// Describes the batch that was accepted last.
    fn row(&self, index: LogIndex, part: u32, record_count: u32) -> OffsetRow {
        OffsetRow {
            base_offset: offset(self.state.next_offset - i64::from(record_count)),
            record_count,
            index,
            part,
            append_time_ms: self.state.append_time_ms,
            max_timestamp_ms: self.state.max_timestamp_ms,
            end_bytes: self.state.end_bytes,
        }
    }

    /// Remembers an accepted batch under its idempotency key and in its session. Returns the ids of the sessions that changed.
    fn remember(
        &mut self,
        batch: &BatchHeader,
        row: &OffsetRow,
        key_rows: &mut Vec<idempotency::Row>,
    ) -> Vec<Arc<str>> {
        let append = RecentAppend {
            base_offset: row.base_offset.0.cast_signed(),
            record_count: row.record_count,
            append_time_ms: row.append_time_ms,
        };
        if let Some(stamp) = &batch.idempotency {
            let clock_ms = self.state.idempotency_clock_ms;
            self.keys.remember(stamp, clock_ms, Some(append), key_rows);
        }
        let Some(stamp) = &batch.session else {
            return Vec::new();
        };
        let forgotten = self.sessions.remember(stamp, append, self.state.active_ms);
        let id: Arc<str> = stamp.id.as_str().into();
        forgotten.into_iter().chain([id]).collect()
    }

    fn start_at(&mut self, offset: i64) -> Effects {
        if self.state.next_offset > 0 || offset.cast_unsigned() > COUNTER_MAX {
            return Effects::default();
        }
        self.state.next_offset = offset;
        self.trim(offset)
    }

    fn trim(&mut self, log_start_offset: i64) -> Effects {
        let before = self.state.log_start_offset;
        self.state.log_start_offset = log_start_offset.clamp(before, self.state.next_offset);
        self.trim_bases();
        let start = self.state.log_start_offset;
        self.state.refused.retain(|it| it.offset > start);
        if self.state.log_start_offset == self.state.next_offset {
            // They tell how to take the times of records that are there.
            self.state.falls.clear();
        }
        Effects {
            log_start_moved: self.state.log_start_offset != before,
            tier_rows: self.trim_objects(),
            ..Effects::default()
        }
    }
}

/// Stored offsets are never negative: see [`Partition::restore`].
fn offset(stored: i64) -> Offset {
    Offset(stored.cast_unsigned())
}

#[cfg(test)]
mod tests;

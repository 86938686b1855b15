//! Walks through a partition's log, and finds the offset of each batch.
//!
//! An entry does not say which offsets its batches got, or whether they were refused as duplicates. A batch gets an offset
//! here only if one of these proves it:
//!
//! 1. its offset row;
//! 2. the partition's machine, if it has applied every entry since a saved state;
//! 3. the end of the batch before it, if it has no session, idempotency key, condition or lock that could have refused it;
//! 4. the same end, if all batches up to the next offset row exactly fill the offsets in between.
//!
//! A sound batch that may have been accepted, but has no such proof, is *unplaced*.

use std::collections::VecDeque;

use kelda_machine::{
    partition::{Partition, idempotency, stages, tier},
    times,
};
use kelda_proto::internal::v1::{
    BatchHeader, PartitionCommand, PartitionSnapshot, PartitionState, SessionState,
    partition_command::{Append, Command},
};
use kelda_storage::{
    Part,
    salvage::{FoundEntry, Log},
};
use kelda_types::{LogIndex, Offset, OffsetRow};
use prost::Message;

use crate::{
    Batch, Error,
    saved::{Saved, command, ends_before},
};

/// Index of an entry, and number of a part in it.
type Position = (u64, u32);

/// See the module.
#[derive(Default)]
pub(crate) struct Walk {
    /// The offset after the last batch that is known to be accepted.
    pub(crate) end: u64,
    pub(crate) log_start: u64,
    /// The records before this offset are trimmed or compacted, by an entry that may not be applied yet.
    pub(crate) snapshot_end: u64,
    /// Whether it has passed a damaged entry.
    pub(crate) has_met_damage: bool,
    /// The unplaced batches of the last step, each with an offset that it lies below.
    pub(crate) unplaced: Vec<(u64, Batch)>,
    /// Whether no batch can have been accepted since `end`.
    is_anchored: bool,
    /// Whether a transaction may have locked the partition.
    has_stages: bool,
    append_time_ms: i64,
    next_index: u64,
    /// `None` after damage.
    pub(crate) machine: Option<Partition>,
    /// The applied state, until the walk reaches it. All accepted batches before it had offset rows.
    applied: Option<Saved<PartitionState>>,
    /// The next offset rows, and where those after them begin; `None` at the end.
    rows: VecDeque<OffsetRow>,
    rows_from: Option<Offset>,
    /// All batches before this position are accepted, by rule 4.
    counted_until: Position,
}

impl Walk {
    /// Begins at the oldest entry.
    pub(crate) fn new(log: &Log<'_>) -> Self {
        let saved = Saved::<PartitionSnapshot>::snapshot(log).unwrap_or_default();
        let first = log.state.purged.map_or(0, |it| it.index.0 + 1);
        let mut walk = Self {
            next_index: first,
            rows_from: Some(Offset(0)),
            applied: Saved::applied(log).filter(|it| it.next_index >= first),
            ..Self::default()
        };
        let state = saved.machine.state.clone().unwrap_or_default();
        // After damage, a node may have taken a snapshot beyond records that are still visible.
        let is_trimmed = |it: &Saved<PartitionState>| {
            state.next_offset <= it.machine.log_start_offset
                && (first..=it.next_index).contains(&saved.next_index)
        };
        if saved.next_index == first || walk.applied.as_ref().is_some_and(is_trimmed) {
            walk.resume(saved.next_index, &state);
            walk.snapshot_end = walk.end;
            walk.machine = Partition::from_snapshot(saved.machine).ok();
        }
        walk
    }

    /// Walks to the end of the log, without a look at the applied entries.
    pub(crate) fn to_end(log: &Log<'_>) -> Result<Self, Error> {
        let mut walk = Self::new(log);
        walk.skip_applied(log);
        while walk.step(log)?.is_some() {}
        Ok(walk)
    }

    /// Goes on at the applied state, if that is still ahead.
    fn skip_applied(&mut self, log: &Log<'_>) {
        let Some(applied) = self.applied.take() else {
            return;
        };
        self.has_met_damage |= self.next_index < applied.next_index;
        self.machine
            .take_if(|it| self.next_index < applied.next_index || it.state() != applied.machine);
        self.resume(applied.next_index, &applied.machine);
        if log.has_all_state_rows {
            // The keys of other rows are not text.
            let sessions = log.state.state_rows.iter().filter_map(|(id, row)| {
                let id = String::from_utf8(id.to_vec()).ok()?;
                Some(SessionState::decode(row.clone()).ok().map(|it| (id, it)))
            });
            let sessions: Option<Vec<_>> = sessions.collect();
            self.machine = sessions
                .and_then(|it| Partition::restore(applied.machine, it).ok())
                .and_then(|it| {
                    it.with_idempotency_keys(state_rows(log, idempotency::ROW_PREFIX)?)
                        .ok()
                })
                .and_then(|it| it.with_stages(state_rows(log, stages::ROW_PREFIX)?).ok())
                .and_then(|it| {
                    it.with_tier_objects(state_rows(log, tier::ROW_PREFIX)?)
                        .ok()
                });
        }
    }

    fn resume(&mut self, next_index: u64, state: &PartitionState) {
        self.end = state.next_offset.cast_unsigned();
        self.log_start = self.log_start.max(state.log_start_offset.cast_unsigned());
        self.append_time_ms = state.append_time_ms;
        self.has_stages |= state.staging.is_some();
        (self.next_index, self.is_anchored) = (next_index, true);
        (self.rows, self.rows_from) = (VecDeque::new(), Some(Offset(self.end)));
    }

    /// After the last step: whether no offset from `end` on was given out.
    pub(crate) fn knows_end(&self, log: &Log<'_>) -> bool {
        self.is_anchored && ends_before(log, self.next_index)
    }

    /// The sound batches of the next readable entry; `None` at the end of the log. Published ones still lack their bytes.
    pub(crate) fn step(&mut self, log: &Log<'_>) -> Result<Option<Vec<Batch>>, Error> {
        self.unplaced.clear();
        let entry = log.entry_from(LogIndex(self.next_index))?;
        let index = entry.as_ref().map_or(u64::MAX, |it| it.head.id.index.0);
        if self
            .applied
            .as_ref()
            .is_some_and(|it| it.next_index <= index)
        {
            self.skip_applied(log);
        }
        if entry.is_some() && index > self.next_index {
            (self.machine, self.is_anchored, self.has_met_damage) = (None, false, true);
        }
        while let Some(row) = self.take_row(log, |row| row.index.0 < index)? {
            // Its entry is lost, and may have had more batches.
            (self.end, self.is_anchored) = (row.end_offset().0, false);
            self.append_time_ms = row.append_time_ms;
        }
        let Some(entry) = entry else {
            return Ok(None);
        };
        self.next_index = index + 1;
        self.has_met_damage |= entry.parts.contains(&None);
        let command: PartitionCommand = command(&entry).unwrap_or_default();
        let lengths = Vec::from_iter(entry.head.part_lengths.iter().copied().map(u64::from));
        let machine = self.machine.as_mut();
        let replayed = machine.map(|it| it.apply(LogIndex(index), &command, &lengths).rows);
        match command.command {
            Some(Command::Append(append)) => {
                return self
                    .place(log, &entry, append, &replayed.unwrap_or_default())
                    .map(Some);
            }
            Some(Command::Trim(trim)) => {
                let start = u64::try_from(trim.log_start_offset).unwrap_or_default();
                self.log_start = self.log_start.max(start.min(self.end));
            }
            Some(Command::StartAt(offset)) if self.end == 0 => {
                self.end = u64::try_from(offset).unwrap_or_default();
                self.log_start = self.end;
            }
            Some(Command::Carry(carry)) if carry.restored => {
                let start = carry.start_offset.cast_unsigned();
                if start == self.end || (start > self.end && !self.is_anchored) {
                    (self.end, self.is_anchored) = (carry.end_offset.cast_unsigned(), true);
                    self.append_time_ms = carry.append_time_ms;
                }
            }
            _ => {}
        }
        Ok(Some(Vec::new()))
    }

    fn place(
        &mut self,
        log: &Log<'_>,
        entry: &FoundEntry,
        append: Append,
        replayed: &[OffsetRow],
    ) -> Result<Vec<Batch>, Error> {
        let mut batches = Vec::new();
        let mut replayed = replayed.iter().copied().peekable();
        let mut time_ms = times::next(self.append_time_ms, append.append_time_ms);
        self.append_time_ms = time_ms;
        self.has_stages |= !append.steps.is_empty();
        for (number, header) in appended(append) {
            let part = match header.source {
                Some(_) => Some(Part::default()),
                None => entry.parts.get(number as usize).cloned().flatten(),
            };
            let at = (entry.head.id.index.0, number);
            let stored = self.take_row(log, |row| position(row) == at)?;
            let replayed = replayed.next_if(|row| row.part == number);
            let limit = self
                .next_anchor(log)?
                .map_or(u64::MAX, |(_, offset)| offset);
            let contradicts = match stored {
                Some(row) => replayed.map(|it| it.end_offset()) != Some(row.end_offset()),
                None => replayed.is_some_and(|row| row.end_offset().0 > limit),
            };
            self.machine.take_if(|_| contradicts);
            let count = u64::from(header.record_count);
            let offsets = match stored.or(replayed.filter(|_| !contradicts)) {
                Some(row) => {
                    self.append_time_ms = row.append_time_ms;
                    row.base_offset.0..row.end_offset().0
                }
                // The claim of an idempotency key.
                None if count == 0 => continue,
                None if self.machine.is_some() || self.end + count > limit => continue,
                None if self.follows(log, at, &header)? => self.end..self.end + count,
                // It has expected another offset.
                None if self.is_anchored => continue,
                None => {
                    self.note_unplaced(limit, header, part);
                    continue;
                }
            };
            time_ms = header.append_time_ms.unwrap_or(time_ms);
            if stored.is_none() && header.append_time_ms.is_some() {
                self.append_time_ms = time_ms;
            }
            // Without extents, this may be a copy that another leader's entry has replaced.
            let fits = offsets.end - offsets.start == count
                && (!log.is_scanned() || self.append_time_ms == time_ms);
            (self.end, self.is_anchored) = (offsets.end, fits);
            self.machine.take_if(|_| !fits);
            batches.extend(part.filter(|_| fits).map(|part| Batch {
                base_offset: offsets.start,
                append_time_ms: self.append_time_ms,
                has_lost_row: stored.is_none() && limit < u64::MAX,
                header,
                part,
                sparse: None,
            }));
        }
        Ok(batches)
    }

    fn note_unplaced(&mut self, limit: u64, header: BatchHeader, part: Option<Part>) {
        let batch = part.filter(|_| !header.lost).map(|part| Batch {
            base_offset: 0,
            append_time_ms: header.append_time_ms.unwrap_or(self.append_time_ms),
            has_lost_row: false,
            header,
            part,
            sparse: None,
        });
        self.unplaced.extend(batch.map(|batch| (limit, batch)));
    }

    /// Whether a batch was certainly accepted at `end`, by rules 3 and 4.
    fn follows(
        &mut self,
        log: &Log<'_>,
        at: Position,
        header: &BatchHeader,
    ) -> Result<bool, Error> {
        if header
            .expected_offset
            .is_some_and(|it| it.cast_unsigned() != self.end)
        {
            return Ok(false);
        }
        let may_be_refused = self.has_stages
            || header.session.is_some()
            || header.idempotency.is_some()
            || header.checked_end_offset.is_some();
        if self.is_anchored && may_be_refused && at >= self.counted_until {
            match self.next_anchor(log)? {
                Some((until, offset)) if count(log, at, until)? == Some(offset - self.end) => {
                    self.counted_until = until;
                }
                _ => self.is_anchored = false,
            }
        }
        Ok(self.is_anchored)
    }

    /// The next position whose offset is stored, and that offset.
    fn next_anchor(&mut self, log: &Log<'_>) -> Result<Option<(Position, u64)>, Error> {
        let row = self
            .next_row(log)?
            .map(|row| (position(&row), row.base_offset.0));
        let applied = self.applied.as_ref();
        Ok(row.or(applied.map(|it| ((it.next_index, 0), it.machine.next_offset.cast_unsigned()))))
    }

    fn take_row(
        &mut self,
        log: &Log<'_>,
        is_wanted: impl FnOnce(&OffsetRow) -> bool,
    ) -> Result<Option<OffsetRow>, Error> {
        let wanted = self.next_row(log)?.filter(is_wanted);
        Ok(wanted.and_then(|_| self.rows.pop_front()))
    }

    fn next_row(&mut self, log: &Log<'_>) -> Result<Option<OffsetRow>, Error> {
        if let Some(from) = self.rows_from.filter(|_| self.rows.is_empty()) {
            self.rows = log.rows_from(from)?.into();
            self.rows_from = self.rows.back().map(OffsetRow::end_offset);
        }
        Ok(self.rows.front().copied())
    }
}

/// `None` if any is damaged.
pub(crate) fn state_rows<M: Message + Default>(log: &Log<'_>, prefix: &[u8]) -> Option<Vec<M>> {
    let rows = log.state.state_rows.iter();
    rows.filter(|(key, _)| key.starts_with(prefix))
        .map(|(_, row)| M::decode(row.clone()).ok())
        .collect()
}

/// The batches that may take offsets, with the numbers of their parts. Staged ones take none.
fn appended(append: Append) -> impl Iterator<Item = (u32, BatchHeader)> {
    let is_plain = append.steps.is_empty();
    (0..)
        .zip(append.batches)
        .filter(move |(_, it)| is_plain || it.source.is_some())
}

fn position(row: &OffsetRow) -> Position {
    (row.index.0, row.part)
}

/// The records of all batches in `[from, to)`; `None` if a head is lost.
fn count(log: &Log<'_>, from: Position, to: Position) -> Result<Option<u64>, Error> {
    let mut records = 0;
    for index in (from.0..).take_while(|index| (*index, 0) < to) {
        let entry = log.entry_from(LogIndex(index))?;
        let Some(entry) = entry.filter(|it| it.head.id.index.0 == index) else {
            return Ok(None);
        };
        let command: PartitionCommand = command(&entry).unwrap_or_default();
        if let Some(Command::Append(append)) = command.command {
            let batches = appended(append);
            let within = batches.filter(|(part, _)| (from..to).contains(&(index, *part)));
            records += within
                .map(|(_, it)| u64::from(it.record_count))
                .sum::<u64>();
        }
    }
    Ok(Some(records))
}

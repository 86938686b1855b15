//! Writes a partition's pieces as a new log. A machine applies it, so a later replica gets the same offsets.

use bytes::Bytes;
use kelda_machine::{
    Invalid,
    compaction::{CarryRows, RestoredBase},
    partition::Partition,
};
use kelda_proto::{
    batch::crc32c,
    internal::v1::{
        BatchHeader, PartitionCommand, PartitionState,
        partition_command::{Append, Carry, Command, Trim},
    },
};
use kelda_storage::{Applied, Entry, EntryKind, Part, RaftGroupStore};
use prost::Message as _;

use crate::{
    Batch, Error, Piece,
    batch::MALFORMED,
    records::GAP_RECORDS,
    target::{SNAPSHOT_INDEX, Target, applied_state, entry_id},
};

/// See the module. Each batch gets an entry of its own.
pub(crate) struct PartitionCopy<'a> {
    target: &'a Target,
    group: u64,
    log_start: u64,
    /// The offset after the last piece. Holes are written with the batch after them, whose time they get.
    end: u64,
    /// The offsets before this one stay in the tier.
    cold_end: u64,
    /// `None` until the first offset is known.
    log: Option<NewLog<'a>>,
}

struct NewLog<'a> {
    target: &'a Target,
    store: RaftGroupStore,
    machine: Partition,
    carries: CarryRows,
    last_index: u64,
}

impl<'a> PartitionCopy<'a> {
    pub(crate) fn new(target: &'a Target, group: u64, log_start: u64) -> Self {
        Self {
            target,
            group,
            log_start,
            end: log_start,
            cold_end: 0,
            log: None,
        }
    }

    /// Takes over the objects of this machine, before the first piece.
    pub(crate) fn inherit(&mut self, heir: Option<Partition>) -> Result<(), Error> {
        if let Some(machine) = heir {
            (self.cold_end, self.end) = (machine.next_offset().0, machine.next_offset().0);
            self.log = Some(NewLog::after(self.target, self.group, machine)?);
        }
        Ok(())
    }

    pub(crate) fn write(&mut self, piece: Piece) -> Result<(), Error> {
        if piece.end_offset() <= self.cold_end {
            return Ok(());
        }
        match piece {
            Piece::Hole(range) => self.end = range.end_offset,
            Piece::Batch(batch) => {
                self.end = batch.end_offset();
                let log = self.log(batch.base_offset.min(self.log_start))?;
                if let Some(sparse) = &batch.sparse {
                    return log.extend_base(&batch, sparse.base);
                }
                // A search for a time between two batches must meet the hole.
                let timestamp_ms = batch.header.max_timestamp_ms.saturating_sub(1);
                log.fill(batch.base_offset, batch.append_time_ms, timestamp_ms)?;
                let header = BatchHeader {
                    // After a hole, its session would refuse it.
                    session: None,
                    // The new log has other times, by which an expired key could refuse it.
                    idempotency: None,
                    idempotency_keys_max: None,
                    schema_revision: 0,
                    // The batch may have shared its entry with others.
                    checked_end_offset: None,
                    expected_offset: Some(batch.base_offset.cast_signed()),
                    ..batch.header
                };
                log.append(header, batch.part, batch.append_time_ms)?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<(), Error> {
        let (start, end) = (self.log_start, self.end);
        if end == 0 {
            // The node founds the Raft group of an empty partition.
            return Ok(());
        }
        let log = self.log(start)?;
        log.fill(end, log.machine.append_time_ms(), 0)?;
        log.trim(start)
    }

    fn log(&mut self, first_offset: u64) -> Result<&mut NewLog<'a>, Error> {
        let log = match self.log.take() {
            Some(log) => log,
            None => NewLog::begin(self.target, self.group, first_offset)?,
        };
        Ok(self.log.insert(log))
    }
}

impl<'a> NewLog<'a> {
    fn begin(target: &'a Target, group: u64, first_offset: u64) -> Result<Self, Error> {
        let state = PartitionState {
            next_offset: first_offset.cast_signed(),
            log_start_offset: first_offset.cast_signed(),
            ..PartitionState::default()
        };
        Self::after(target, group, Partition::restore(state, [])?)
    }

    fn after(target: &'a Target, group: u64, machine: Partition) -> Result<Self, Error> {
        let log_start = machine.log_start().0;
        let rows: Vec<_> = machine.tier_rows().collect();
        let mut log = Self {
            target,
            store: target.begin_group(group, &machine.snapshot(), &machine.state(), rows)?,
            machine,
            carries: CarryRows::default(),
            last_index: SNAPSHOT_INDEX,
        };
        // A node takes a leader's first entry for one without records, if it cannot read it.
        log.trim(log_start).map(|()| log)
    }

    fn trim(&mut self, log_start: u64) -> Result<(), Error> {
        let log_start_offset = log_start.cast_signed();
        self.commit(Command::Trim(Trim { log_start_offset }), Vec::new())
    }

    /// Carries a sparse batch, and the lost offsets before it.
    fn extend_base(&mut self, batch: &Batch, base: RestoredBase) -> Result<(), Error> {
        let (carry, part) = base.carry(batch.stored()).map_err(|_| MALFORMED)?;
        let lost = i64::from(self.machine.next_offset())..carry.start_offset;
        if !lost.is_empty() {
            self.carry(base.lost(lost), Bytes::new())?;
        }
        self.carry(carry, part)
    }

    fn carry(&mut self, carry: Carry, bytes: Bytes) -> Result<(), Error> {
        let crc32c = crc32c(&bytes);
        self.commit(Command::Carry(carry), vec![Part { bytes, crc32c }])
    }

    /// Appends lost batches up to an offset.
    fn fill(&mut self, end: u64, time_ms: i64, max_timestamp_ms: i64) -> Result<(), Error> {
        while let left @ 1.. = end.saturating_sub(self.machine.next_offset().0) {
            let header = BatchHeader {
                record_count: left.min(GAP_RECORDS.into()) as u32,
                max_timestamp_ms,
                lost: true,
                ..BatchHeader::default()
            };
            let (bytes, crc32c) = (Bytes::new(), crc32c(&[]));
            self.append(header, Part { bytes, crc32c }, time_ms)?;
        }
        Ok(())
    }

    fn append(&mut self, header: BatchHeader, part: Part, time_ms: i64) -> Result<(), Error> {
        let append = Append {
            append_time_ms: time_ms,
            batches: vec![header],
            ..Append::default()
        };
        self.commit(Command::Append(append), vec![part])
    }

    fn commit(&mut self, command: Command, parts: Vec<Part>) -> Result<(), Error> {
        self.last_index += 1;
        let id = entry_id(self.last_index);
        let command = PartitionCommand {
            command: Some(command),
        };
        let lengths: Vec<_> = parts.iter().map(|it| it.bytes.len() as u64).collect();
        let effects = self.machine.apply(id.index, &command, &lengths);
        if effects.rows.len() + usize::from(effects.carry_row.is_some()) != parts.len() {
            return Err(Invalid("a batch does not continue its partition").into());
        }
        let mut applied = Applied {
            state: applied_state(self.last_index, &self.machine.state()),
            rows: effects.rows,
            ..Applied::default()
        };
        self.carries
            .update(&self.machine, effects.carry_row, &mut applied.state_rows);
        let (kind, header) = (EntryKind::Command, command.encode_to_vec().into());
        self.target.append(
            &self.store,
            Entry {
                id,
                kind,
                header,
                parts,
            },
            applied,
        )
    }
}

//! A partition as batches and holes, which cover its offsets from the log start on. Its base comes first.

use std::collections::VecDeque;

use kelda_machine::partition::Partition;
use kelda_proto::internal::v1::TransactionId;
use kelda_storage::salvage::Log;

use crate::{Batch, Cause, Error, OffsetRange, base::Base, offsets::Walk, staged::Staged};

/// Offsets that are left out after a log whose end is lost: a volume of the default size would need seven records in each byte.
pub(crate) const GAP_RECORDS: u32 = 2_000_000_000;

/// Reads one partition. It holds one entry at a time.
pub struct Records<'a> {
    log: Log<'a>,
    pub(crate) base: Base,
    walk: Walk,
    /// The batches of the walk's last step. An unplaced one has an offset that it lies below.
    found: VecDeque<(Option<u64>, Batch)>,
    staged: Staged,
    log_start: u64,
    /// The offset after the last piece.
    end: u64,
    pieces: VecDeque<Piece>,
    is_done: bool,
    /// The unplaced records so far.
    unplaced_records: u64,
    /// Whether it gives those, numbered from 0, instead of the others.
    gives_unplaced: bool,
}

/// Consecutive offsets of a partition.
#[expect(clippy::large_enum_variant, reason = "nearly all are batches")]
pub enum Piece {
    /// Sound records. The first batch may begin before the log start.
    Batch(Batch),
    /// Offsets whose records are lost. Compacted offsets belong to the batch after them.
    Hole(OffsetRange),
}

impl<'a> Records<'a> {
    pub(crate) fn new(log: Log<'a>) -> Result<Self, Error> {
        // A trim comes after the records that it deletes, and may not be applied yet.
        let mut ahead = Walk::new(&log);
        ahead.skip_applied(&log);
        while ahead.step(&log)?.is_some() {}
        let base = Base::find(&log, &ahead)?;
        let log_start = match base.is_begun {
            true => ahead.log_start,
            // A follower may purge records before it applies their trim.
            false => ahead.log_start.max(ahead.snapshot_end),
        };
        Ok(Self {
            base,
            walk: Walk::new(&log),
            found: VecDeque::new(),
            staged: Staged::default(),
            log,
            log_start,
            end: log_start,
            pieces: VecDeque::new(),
            is_done: false,
            unplaced_records: 0,
            gives_unplaced: false,
        })
    }

    /// After the last piece: the number of sound records that were left out, since nothing proves their offsets.
    pub fn unplaced_records(&self) -> u64 {
        self.unplaced_records
    }

    /// Reads those records instead, in their order and numbered from 0. Some may be repeats that the node has refused.
    #[must_use]
    pub fn into_unplaced(mut self) -> Self {
        self.base.carries.clear();
        Self {
            walk: Walk::new(&self.log),
            found: VecDeque::new(),
            end: 0,
            pieces: VecDeque::new(),
            is_done: false,
            unplaced_records: 0,
            gives_unplaced: true,
            ..self
        }
    }

    /// The oldest offset that readers may see.
    pub fn log_start(&self) -> u64 {
        if self.gives_unplaced {
            0
        } else {
            self.log_start
        }
    }

    /// The next piece; `None` at the end.
    pub fn read(&mut self) -> Result<Option<Piece>, Error> {
        while self.pieces.is_empty() && !self.is_done {
            match self.base.read(&self.log, self.end)? {
                Some(Piece::Batch(batch)) => self.push_placed(batch)?,
                Some(Piece::Hole(range)) => {
                    self.push_hole(range.start_offset, Cause::Lost);
                    self.push_hole(range.end_offset, range.cause);
                }
                None => self.step()?,
            }
        }
        Ok(self.pieces.pop_front())
    }

    /// After the last piece: the transactions that are known to have an open stage.
    pub(crate) fn open_stages(&self) -> impl Iterator<Item = TransactionId> {
        self.walk
            .machine
            .iter()
            .flat_map(Partition::stages)
            .map(|it| it.transaction)
    }

    pub(crate) fn has_met_damage(&self) -> bool {
        self.walk.has_met_damage || !self.log.has_metadata
    }

    /// Takes one batch, since those of one publish may not fit into memory together.
    fn step(&mut self) -> Result<(), Error> {
        let Some((limit, batch)) = self.found.pop_front() else {
            return self.walk_on();
        };
        match (self.staged.resolve(&self.log, batch)?, limit) {
            (Some(batch), Some(limit)) => self.push_unplaced(limit, batch),
            (Some(batch), None) => self.push_placed(batch)?,
            (None, _) => {}
        }
        Ok(())
    }

    fn walk_on(&mut self) -> Result<(), Error> {
        let batches = self.walk.step(&self.log)?;
        let unplaced = self.walk.unplaced.drain(..);
        self.found
            .extend(unplaced.map(|(limit, it)| (Some(limit), it)));
        match batches {
            _ if self.gives_unplaced => self.is_done = batches.is_none(),
            Some(batches) => self.found.extend(batches.into_iter().map(|it| (None, it))),
            None => self.finish(),
        }
        Ok(())
    }

    /// Cuts a batch so that it overlaps no other, and so that all of the base is sparse.
    fn push_placed(&mut self, batch: Batch) -> Result<(), Error> {
        let (start, end) = (self.end, batch.end_offset());
        let fits = match batch.sparse {
            Some(_) => batch.base_offset >= start,
            None => batch.base_offset >= self.base.end,
        };
        if fits || end <= start || batch.header.lost {
            self.push(batch);
            return Ok(());
        }
        for mut piece in batch.cut(start..self.base.end, Some(self.base.restored))? {
            // Its carry is damaged, and no node reads the batch that the carry has replaced.
            piece.has_lost_row = batch.sparse.is_none();
            self.push(piece);
        }
        for piece in batch.cut(start.max(self.base.end)..end, None)? {
            self.push(piece);
        }
        Ok(())
    }

    fn push_unplaced(&mut self, limit: u64, mut batch: Batch) {
        let is_superseded = limit <= self.log_start.max(self.base.end);
        if is_superseded || batch.header.lost {
            return;
        }
        batch.base_offset = self.unplaced_records;
        self.unplaced_records = batch.end_offset();
        if self.gives_unplaced {
            self.push(batch);
        }
    }

    fn push(&mut self, batch: Batch) {
        self.push_hole(batch.base_offset, Cause::Lost);
        if batch.header.lost {
            self.push_hole(batch.end_offset(), Cause::LostBefore);
        } else if batch.end_offset() > self.end {
            self.end = batch.end_offset();
            self.pieces.push_back(Piece::Batch(batch));
        }
    }

    fn finish(&mut self) {
        self.push_hole(self.walk.end.max(self.base.end), Cause::Lost);
        if !self.walk.knows_end(&self.log) {
            self.push_hole(self.end + u64::from(GAP_RECORDS), Cause::UnknownEnd);
        }
        self.is_done = true;
    }

    fn push_hole(&mut self, end: u64, cause: Cause) {
        if end > self.end {
            self.pieces.push_back(Piece::Hole(cause.of(self.end..end)));
            self.end = end;
        }
    }
}

//! A partition as batches and holes, which cover its offsets from the log start on. Its base comes first.
//!
//! The purged records of a tiered partition are a hole in its log like any other, which the tier then fills.

use std::collections::VecDeque;

use kelda_machine::partition::Partition;
use kelda_proto::internal::v1::TransactionId;
use kelda_storage::salvage::Log;

use crate::{
    Batch, Cause, Error, OffsetRange,
    base::Base,
    offsets::Walk,
    staged::Staged,
    tier::{Folder, Listing, Newer, Uploaded},
};

/// Offsets that are left out after a log whose end is lost: a volume of the default size would need seven records in each byte.
pub(crate) const GAP_RECORDS: u32 = 2_000_000_000;

/// Reads one partition. It holds one entry at a time.
pub struct Records<'a> {
    log: Log<'a>,
    pub(crate) base: Base,
    uploaded: Option<Uploaded<'a>>,
    uploaded_end: u64,
    /// The tier is not asked for the records before this offset.
    wanted_from: u64,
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

impl Piece {
    pub(crate) fn end_offset(&self) -> u64 {
        match self {
            Self::Batch(batch) => batch.end_offset(),
            Self::Hole(range) => range.end_offset,
        }
    }
}

impl<'a> Records<'a> {
    /// Without a `folder`, the records that only the tier has are lost.
    pub(crate) fn new(log: Log<'a>, folder: Option<Folder<'a>>) -> Result<Self, Error> {
        Self::continued(log, folder, Newer::default())
    }

    /// The same with the trims and objects that only the store knows.
    pub(crate) fn continued(
        log: Log<'a>,
        folder: Option<Folder<'a>>,
        newer: Newer,
    ) -> Result<Self, Error> {
        // A trim comes after the records that it deletes, and may not be applied yet.
        let mut ahead = Walk::to_end(&log)?;
        ahead.log_start = ahead.log_start.max(newer.log_start);
        let base = Base::find(&log, &ahead)?;
        let listing = newer
            .listing
            .map_or_else(|| Listing::find(&log, &ahead), Ok)?;
        let uploaded_end = listing.end;
        let log_start = match base.is_begun || uploaded_end > 0 || folder.is_some() {
            true => ahead.log_start,
            // A follower may purge records before it applies their trim.
            false => ahead.log_start.max(ahead.snapshot_end),
        };
        let uploaded = folder.map(|it| Uploaded::new(it, listing, &log, log_start));
        Ok(Self {
            base,
            uploaded: uploaded.transpose()?,
            uploaded_end,
            wanted_from: 0,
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
        self.uploaded = None;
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
        let (hole, uploaded) = match (self.pieces.pop_front(), &mut self.uploaded) {
            (Some(Piece::Hole(hole)), Some(uploaded)) => (hole, uploaded),
            (piece, _) => return Ok(piece),
        };
        let unwanted = hole.start_offset..hole.end_offset.min(self.wanted_from);
        let piece = match unwanted.is_empty() {
            true => uploaded.fill(hole)?,
            false => Piece::Hole(Cause::Unread.of(unwanted)),
        };
        let rest = piece.end_offset()..hole.end_offset;
        if !rest.is_empty() {
            self.pieces.push_front(Piece::Hole(hole.cause.of(rest)));
        }
        Ok(Some(piece))
    }

    /// The next piece as a new cluster will have it, which depends on the objects for all records before the cold end.
    pub(crate) fn read_kept(&mut self) -> Result<Option<Piece>, Error> {
        let unread_end = self.uploaded.as_ref().map_or(0, Uploaded::unread_end);
        Ok(self.read()?.map(|piece| match piece {
            Piece::Batch(batch) if batch.end_offset() <= unread_end => {
                let start = batch.base_offset.max(self.log_start);
                Piece::Hole(Cause::Unread.of(start..batch.end_offset()))
            }
            piece => piece,
        }))
    }

    /// Leaves the objects of the tier before this offset unread.
    pub fn skip_tier_before(&mut self, offset: u64) {
        self.wanted_from = offset;
    }

    /// A new cluster leaves the records before this offset in the tier.
    pub(crate) fn cold_end(&self) -> u64 {
        self.uploaded.as_ref().map_or(0, |it| it.cold_end)
    }

    /// See [`Uploaded::heir`].
    pub(crate) fn heir(&self) -> Result<Option<Partition>, Error> {
        let uploaded = self.uploaded.as_ref();
        uploaded.map_or(Ok(None), |it| it.heir(self.log_start))
    }

    /// After the last piece: see [`Uploaded::verify_rest`].
    pub(crate) fn verify_tier(&mut self, progress: &mut dyn FnMut(u64)) -> Result<(), Error> {
        let uploaded = self.uploaded.as_mut();
        uploaded.map_or(Ok(()), |it| it.verify_rest(progress))
    }

    /// After the last piece: the transactions that are known to have an open stage.
    pub(crate) fn open_stages(&self) -> impl Iterator<Item = TransactionId> {
        self.walk
            .machine
            .iter()
            .flat_map(Partition::stages)
            .map(|it| it.transaction)
    }

    /// After the last piece: the state at the end of the log, unless damage has cost it.
    pub(crate) fn machine(&self) -> Option<&Partition> {
        self.walk.machine.as_ref()
    }

    /// See [`Staged::resolve`].
    pub(crate) fn resolve(&mut self, batch: Batch) -> Result<Option<Batch>, Error> {
        self.staged.resolve(&self.log, batch)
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
        let end = self.walk.end.max(self.base.end).max(self.uploaded_end);
        self.push_hole(end, Cause::Lost);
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

//! Reads a partition from its best log, and fills the holes of that from the other replicas.

use std::collections::BTreeMap;

use kelda_machine::{compaction::RestoredBase, partition::Partition};
use kelda_proto::{
    batch::crc32c,
    internal::v1::{CatalogPartition, CatalogState, PartitionState},
};
use prost::Message as _;

use super::{
    PartitionPlan, Risk,
    adoption::Adoption,
    commits::Shares,
    replicas::{Replica, Replicas},
};
use crate::{
    Batch, Cause, Error, OffsetRange, Piece, Records, catalog,
    copy::PartitionCopy,
    saved::Saved,
    target::{ENTRY_BYTES, Target},
    tier::{Folder, Uploaded},
};

struct Output<'a> {
    plan: PartitionPlan,
    committed_end: u64,
    /// See [`Records::cold_end`].
    cold_end: u64,
    copy: Option<PartitionCopy<'a>>,
    progress: &'a mut dyn FnMut(u64),
    /// How many batches of each [`fingerprint`] other replicas have given.
    filled: BTreeMap<[u32; 2], u32>,
}

/// Another replica. It is read only as far as the holes need.
struct Spare<'a> {
    records: Records<'a>,
    /// Its later records may be those of a leader that was deposed.
    trusted_end: u64,
    next: Option<Batch>,
}

/// Where the records of a partition are.
pub(super) struct Inputs<'a> {
    pub(super) replicas: Replicas<'a>,
    pub(super) folder: Option<Folder<'a>>,
    pub(super) adoption: Adoption,
    pub(super) shares: Shares<'a>,
}

/// Writes the partition, if there is a target. Adds the topic for its unplaced records to `catalog`. The result
/// lacks its name.
pub(super) fn recover(
    mut inputs: Inputs<'_>,
    placed: &CatalogPartition,
    catalog: &mut CatalogState,
    target: Option<&Target>,
    progress: &mut dyn FnMut(u64),
) -> Result<PartitionPlan, Error> {
    let (replicas, adoption) = (inputs.replicas, inputs.adoption);
    let mut output = Output {
        plan: PartitionPlan::default(),
        committed_end: committed_end(&replicas)?,
        cold_end: 0,
        copy: None,
        progress,
        filled: BTreeMap::new(),
    };
    output.plan.origin = replicas.origin(0, &placed.replicas);
    output.note(&adoption);
    let mut ranked = replicas.ranked.into_iter();
    let Some(best) = ranked.next().filter(|_| !adoption.replaces_log) else {
        inputs.shares.leave(adoption.machine.as_ref());
        let listing = adoption.newer.listing.unwrap_or_default();
        let uploaded = inputs.folder.map(|it| Uploaded::whole(it, listing));
        output.begin(adoption.newer.log_start, placed, target);
        uploaded.map_or(Ok(()), |it| output.adopt(it))?;
        return output.finish_copy().map(|()| output.plan);
    };
    let mut spares = ranked
        .map(|it| Spare::new(it, &best))
        .collect::<Result<Vec<_>, _>>()?;
    let mut records = Records::continued(best.log, inputs.folder, adoption.newer)?;
    output.begin(records.log_start(), placed, target);
    output.inherit(records.cold_end(), records.heir()?)?;
    while let Some(piece) = records.read_kept()? {
        match piece {
            Piece::Batch(batch) => output.add(batch)?,
            // The new log cannot have these offsets, so another replica is of no help.
            Piece::Hole(hole) if hole.end_offset <= output.cold_end => {
                output.lose(hole.end_offset, hole.cause)?;
            }
            Piece::Hole(hole) if hole.start_offset < records.base.end => {
                output.fill_base(hole, records.base.restored, &mut spares)?;
            }
            Piece::Hole(hole) => output.fill(hole, &mut spares)?,
        }
    }
    match adoption.is_ahead {
        true => inputs.shares.leave(adoption.machine.as_ref()),
        false => output.publish(&mut records, inputs.shares)?,
    }
    output.finish_copy()?;
    // If no hole is left, the others were repeats that the node has refused.
    if records.unplaced_records() > 0 && output.plan.origin.risk == Risk::Damaged {
        output.add_unplaced(records.into_unplaced(), placed, catalog, target)?;
    }
    Ok(output.plan)
}

/// Replicas store a batch with the same bytes.
fn fingerprint(batch: &Batch) -> [u32; 2] {
    [crc32c(&batch.header.encode_to_vec()), batch.part.crc32c]
}

/// Storage fills its pages to seven eighths.
fn needed_bytes(batch: &Batch) -> u64 {
    batch.bytes() * 8 / 7 + ENTRY_BYTES as u64
}

pub(super) fn committed_end(replicas: &Replicas<'_>) -> Result<u64, Error> {
    match replicas.ranked.first() {
        // Its stored state lags behind its acks.
        Some(best) if best.is_only_voter()? => Ok(u64::MAX),
        _ => Ok(replicas.ranked.iter().map(applied_end).fold(0, u64::max)),
    }
}

fn applied_end(replica: &Replica<'_>) -> u64 {
    Saved::<PartitionState>::applied(&replica.log)
        .map_or(0, |it| it.machine.next_offset.cast_unsigned())
}

impl<'a> Output<'a> {
    fn note(&mut self, adoption: &Adoption) {
        let risk = &mut self.plan.origin.risk;
        if adoption.has_diverged {
            *risk = Risk::Diverged;
        } else if adoption.is_ahead && *risk != Risk::Diverged {
            // Only committed records are uploaded.
            (*risk, self.committed_end) = (Risk::Tier, u64::MAX);
        }
        self.plan.omitted_objects = adoption.omitted_objects;
    }

    fn begin(&mut self, start: u64, placed: &CatalogPartition, target: Option<&'a Target>) {
        (self.plan.log_start_offset, self.plan.end_offset) = (start, start);
        self.copy = target.map(|it| PartitionCopy::new(it, placed.group, start));
    }

    fn inherit(&mut self, cold_end: u64, heir: Option<Partition>) -> Result<(), Error> {
        self.cold_end = cold_end;
        self.copy.as_mut().map_or(Ok(()), |it| it.inherit(heir))
    }

    /// Takes over and verifies objects that have all records.
    fn adopt(&mut self, mut uploaded: Uploaded<'_>) -> Result<(), Error> {
        self.inherit(
            uploaded.cold_end,
            uploaded.heir(self.plan.log_start_offset)?,
        )?;
        while self.plan.end_offset < self.cold_end {
            match uploaded.fill(Cause::Lost.of(self.plan.end_offset..self.cold_end))? {
                Piece::Batch(batch) => self.add(batch)?,
                Piece::Hole(hole) => self.lose(hole.end_offset, hole.cause)?,
            }
        }
        Ok(())
    }

    /// Appends the staged batches of committed transactions.
    fn publish(&mut self, records: &mut Records<'_>, mut shares: Shares<'_>) -> Result<(), Error> {
        for (id, mut staged) in shares.due(records.machine(), &self.plan) {
            staged.base_offset = self.plan.end_offset;
            let end = staged.end_offset();
            let batch = records.resolve(staged)?.filter(|it| !it.header.lost);
            shares.note(id, batch.as_ref().map(|it| it.base_offset));
            match batch {
                Some(batch) => self.add(batch)?,
                None => self.lose(end, Cause::Lost)?,
            }
        }
        Ok(())
    }

    fn add(&mut self, batch: Batch) -> Result<(), Error> {
        (self.progress)(batch.bytes());
        let (plan, end) = (&mut self.plan, batch.end_offset());
        plan.records += batch.records_from(plan.end_offset);
        plan.unconfirmed_records += batch.records_from(plan.end_offset.max(self.committed_end));
        if end > self.cold_end {
            plan.needed_bytes += needed_bytes(&batch);
        }
        (plan.end_offset, plan.last_append_time_ms) = (end, Some(batch.last_append_time_ms()));
        self.write(Piece::Batch(batch))
    }

    fn fill(&mut self, hole: OffsetRange, spares: &mut [Spare<'_>]) -> Result<(), Error> {
        loop {
            for spare in &mut *spares {
                // A sparse batch cannot follow the dense ones of the best log.
                spare.skip_to(self.plan.end_offset, |it| it.sparse.is_some())?;
            }
            let found = spares.iter_mut().map(|it| &mut it.next);
            let first = found.min_by_key(|next| next.as_ref().map_or(u64::MAX, Batch::end_offset));
            let Some(batch) =
                first.and_then(|next| next.take_if(|it| it.end_offset() <= hole.end_offset))
            else {
                break;
            };
            self.lose(batch.base_offset, hole.cause)?;
            *self.filled.entry(fingerprint(&batch)).or_default() += 1;
            self.add(batch)?;
        }
        if hole.cause == Cause::UnknownEnd {
            // It needs no gap, since the topic gets a new id.
            self.plan.origin.risk = Risk::Damaged;
            return Ok(());
        }
        self.lose(hole.end_offset, hole.cause)
    }

    /// As [`Output::fill`] for a hole in the base. The other replicas may have applied more passes, or fewer.
    fn fill_base(
        &mut self,
        hole: OffsetRange,
        base: RestoredBase,
        spares: &mut [Spare<'_>],
    ) -> Result<(), Error> {
        // One side may have a value whose tombstone the other has dropped after it.
        let may_revive = |batch: &Batch| {
            let own = base.tombstone_horizon.cast_unsigned();
            let other = batch
                .sparse
                .as_ref()
                .map_or(0, |it| it.base.tombstone_horizon.cast_unsigned());
            batch.base_offset < hole.end_offset
                && (own > other.max(hole.end_offset) || other > own.max(hole.start_offset))
        };
        loop {
            let start = self.plan.end_offset;
            for spare in &mut *spares {
                spare.skip_to(start, may_revive)?;
            }
            let found = spares.iter().filter_map(|it| it.next.as_ref());
            if let Some(first) = found.min_by_key(|it| it.base_offset) {
                for piece in first.cut(start..hole.end_offset, Some(base))? {
                    self.lose(piece.base_offset, hole.cause)?;
                    self.add(piece)?;
                }
            }
            if self.plan.end_offset == start {
                return self.lose(hole.end_offset, hole.cause);
            }
        }
    }

    fn lose(&mut self, end: u64, cause: Cause) -> Result<(), Error> {
        if end <= self.plan.end_offset {
            return Ok(());
        }
        if cause.is_loss() {
            self.plan.origin.risk = Risk::Damaged;
        }
        let range = cause.of(self.plan.end_offset..end);
        self.plan.end_offset = end;
        match self.plan.ranges.last_mut() {
            // The tier gives a range for each object.
            Some(last) if (last.end_offset, last.cause) == (range.start_offset, cause) => {
                last.end_offset = end;
            }
            _ => self.plan.ranges.push(range),
        }
        self.write(Piece::Hole(range))
    }

    /// Gives a topic of their own to the sound batches that have no offset in any replica, as a salvage does.
    fn add_unplaced(
        &mut self,
        mut records: Records<'_>,
        placed: &CatalogPartition,
        catalog: &mut CatalogState,
        target: Option<&'a Target>,
    ) -> Result<(), Error> {
        while let Some(piece) = records.read()? {
            let Piece::Batch(mut batch) = piece else {
                continue;
            };
            if let Some(count @ 1..) = self.filled.get_mut(&fingerprint(&batch)) {
                *count -= 1;
                continue;
            }
            if self.plan.unplaced_topic.is_none() {
                let name = catalog::unplaced_topic(catalog, placed);
                let group = catalog::add_topic(catalog, name.clone());
                self.copy = target.map(|it| PartitionCopy::new(it, group, 0));
                self.plan.unplaced_topic = Some(name);
            }
            batch.base_offset = self.plan.unplaced_records;
            self.plan.unplaced_records = batch.end_offset();
            self.plan.needed_bytes += needed_bytes(&batch);
            self.write(Piece::Batch(batch))?;
        }
        self.finish_copy()
    }

    fn finish_copy(&mut self) -> Result<(), Error> {
        self.copy.take().map_or(Ok(()), PartitionCopy::finish)
    }

    fn write(&mut self, piece: Piece) -> Result<(), Error> {
        self.copy.as_mut().map_or(Ok(()), |copy| copy.write(piece))
    }
}

impl<'a> Spare<'a> {
    fn new(replica: Replica<'a>, best: &Replica<'a>) -> Result<Self, Error> {
        Ok(Self {
            trusted_end: if best.continues(&replica)? {
                u64::MAX
            } else {
                applied_end(&replica)
            },
            records: Records::new(replica.log, None)?,
            next: None,
        })
    }

    /// Makes `next` its first batch that ends after this offset, and is not unfit.
    fn skip_to(&mut self, offset: u64, is_unfit: impl Fn(&Batch) -> bool) -> Result<(), Error> {
        self.next
            .take_if(|it| it.end_offset() <= offset || is_unfit(it));
        while self.next.is_none()
            && let Some(piece) = self.records.read()?
        {
            if let Piece::Batch(batch) = piece
                && (offset + 1..=self.trusted_end).contains(&batch.end_offset())
                && !is_unfit(&batch)
            {
                self.next = Some(batch);
            }
        }
        Ok(())
    }
}

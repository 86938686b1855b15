//! Compares the best log of a partition with a listing of its objects, which may reach further.
//!
//! The objects replace the log if they have all of its records. If they lack some, the log stays, and gets the later records
//! as a copy: no object can follow records that only a log has.

use kelda_machine::partition::{Partition, tier::page_of};
use kelda_storage::salvage::Log;
use kelda_tier::{
    contents::{Contents, Known},
    names::Name,
    notes::Kind,
};

use super::inventory::Inventory;
use crate::{
    Cause, Error, Piece, Records,
    offsets::Walk,
    tier::{Folder, Listing, Newer, Uploaded},
};

/// What the store adds to a partition.
#[derive(Default)]
pub(super) struct Adoption {
    pub(super) newer: Newer,
    /// Whether the objects or a trim reach beyond the log.
    pub(super) is_ahead: bool,
    /// Whether the new log needs nothing of the old one.
    pub(super) replaces_log: bool,
    /// Whether the objects have other records at committed offsets. Then none is adopted.
    pub(super) has_diverged: bool,
    /// Number of the segments that have offsets which the chain lacks, or that are of another history.
    pub(super) omitted_objects: u64,
    /// The state at the end of the old log.
    pub(super) machine: Option<Partition>,
}

/// How the objects compare with the records of a log.
#[derive(PartialEq)]
enum Overlap {
    Covers,
    Lacks,
    /// From a record on that was never committed.
    Supersedes,
    Contradicts,
}

impl Adoption {
    /// The records of the log before `committed_end` are known to be committed.
    pub(super) fn find(
        inventory: &Inventory,
        (contents, notes_trims): (&Contents, bool),
        folder: &Folder<'_>,
        log: Option<Log<'_>>,
        committed_end: u64,
    ) -> Result<Self, Error> {
        let (mut listing, mut log_start, mut end, mut machine) = (Listing::default(), 0, 0, None);
        let (mut contents, mut since) = (contents.clone(), 0);
        if let Some(log) = &log {
            let walk = Walk::to_end(log)?;
            (listing, log_start, end) = (Listing::find(log, &walk)?, walk.log_start, walk.end);
            (machine, since) = (walk.machine, inventory.inherited_count);
            // The directory's cluster has given up the older objects that it does not describe.
            contents
                .objects
                .retain(|it, _| it.inherited_count() >= since);
        }
        let rivals = contents.keep_one_history(since);
        if !inventory.has_conflict {
            log_start = log_start.max(noted_start(&contents, folder, since)?);
        }
        // Then only the deleted objects show a trim. They may be missing instead, so they overrule no log.
        if !notes_trims && log.is_none() {
            log_start = log_start.max(contents.segments().next().map_or(0, |it| it.start_offset));
        }
        let known = Known {
            objects: &listing.objects,
            uploaded_end: listing.end,
            log_start,
        };
        let found = folder
            .tier
            .run(async |it| contents.extend(it, known, page_of).await)?;
        folder.tier.note_damaged(found.damaged);
        let reached = found.objects.last().map_or(0, |it| it.end_offset);
        let ranges = Vec::from_iter(
            found
                .objects
                .iter()
                .map(|it| it.start_offset..it.end_offset),
        );
        let is_lacking = |it: &Name| {
            let from = it.start_offset.max(log_start).max(end);
            let later = &ranges[ranges.partition_point(|it| it.end <= from)..];
            let within = later.iter().take_while(|other| other.start < it.end_offset);
            kelda_tier::chain::reach(from, within.cloned()) < it.end_offset
        };
        let mut adoption = Self {
            is_ahead: log_start > end,
            omitted_objects: (rivals + contents.segments().filter(is_lacking).count()) as u64,
            machine,
            ..Self::default()
        };
        adoption.newer.log_start = log_start;
        if reached <= listing.end {
            return Ok(adoption);
        }
        let known_end = listing.end;
        (listing.objects, listing.end) = (found.objects, reached);
        let overlap = match log {
            Some(log) => compare(log, folder, &listing, log_start, committed_end)?,
            None => Overlap::Covers,
        };
        if overlap == Overlap::Contradicts {
            let later = contents.segments().filter(|it| it.end_offset > known_end);
            return Ok(Self {
                has_diverged: true,
                omitted_objects: later.count() as u64,
                ..Self::default()
            });
        }
        adoption.is_ahead = reached > end || overlap == Overlap::Supersedes;
        adoption.replaces_log = adoption.is_ahead && overlap != Overlap::Lacks;
        adoption.newer.listing = Some(listing);
        Ok(adoption)
    }
}

fn noted_start(contents: &Contents, folder: &Folder<'_>, since: u32) -> Result<u64, Error> {
    let tier = folder.tier;
    let start = tier.run(async |it| contents.log_start(it, since).await)?;
    if start.is_none() {
        tier.note_damaged(tier.run(async |it| contents.damaged_note(it, Kind::Start).await)?);
    }
    Ok(start.unwrap_or(0))
}

fn compare(
    log: Log<'_>,
    folder: &Folder<'_>,
    listing: &Listing,
    log_start: u64,
    committed_end: u64,
) -> Result<Overlap, Error> {
    let mut uploaded = Uploaded::whole(folder.clone(), listing.clone());
    let (mut records, mut overlap) = (Records::new(log, None)?, Overlap::Covers);
    while let Some(piece) = records.read()? {
        let own = match piece {
            Piece::Batch(own) if own.end_offset() > log_start => own,
            _ => continue,
        };
        let start = own.base_offset.max(log_start);
        let Piece::Batch(other) = uploaded.fill(Cause::Lost.of(start..u64::MAX))? else {
            overlap = Overlap::Lacks;
            continue;
        };
        if (other.base_offset, other.part.crc32c) != (own.base_offset, own.part.crc32c) {
            let is_void = own.base_offset >= committed_end && overlap == Overlap::Covers;
            return Ok(match is_void {
                true => Overlap::Supersedes,
                false => Overlap::Contradicts,
            });
        }
    }
    Ok(overlap)
}

//! Finds the descriptions of a partition's objects.

use kelda_machine::partition::tier::{ROW_PREFIX, is_page};
use kelda_proto::internal::v1::{
    PartitionCommand, PartitionSnapshot, PartitionState, TierObject, partition_command::Command,
    partition_state::Fall, tier_command::Action,
};
use kelda_storage::salvage::Log;
use kelda_types::LogIndex;

use crate::{
    Error,
    offsets::{Walk, state_rows},
    saved::{Saved, command},
};

/// See the module.
#[derive(Clone, Default)]
pub(crate) struct Listing {
    /// In ascending order: first pages, then segments. All end after the log start.
    pub(crate) objects: Vec<TierObject>,
    /// The uploaded end; 0 before the first upload.
    pub(crate) end: u64,
    /// No description is missing before this offset, so the offsets between objects were lost before their upload.
    pub(super) whole_end: u64,
    pub(super) falls: Vec<Fall>,
}

/// What the store knows of a partition beyond its log.
#[derive(Default)]
pub(crate) struct Newer {
    pub(crate) log_start: u64,
    /// It takes the place of the log's.
    pub(crate) listing: Option<Listing>,
}

impl Listing {
    /// `walked` has reached the end of the log.
    pub(crate) fn find(log: &Log<'_>, walked: &Walk) -> Result<Self, Error> {
        let mut listing = match &walked.machine {
            Some(machine) => Self::of(machine.state(), machine.tier_objects().to_vec()),
            None => Self::after_damage(log)?,
        };
        let objects = &mut listing.objects;
        objects.retain(|it| it.end_offset > walked.log_start);
        Ok(listing)
    }

    fn of(state: PartitionState, objects: Vec<TierObject>) -> Self {
        let end = state.tier.map_or(0, |it| it.uploaded_end_offset);
        Self {
            objects,
            end,
            whole_end: end,
            falls: state.falls,
        }
    }

    /// Begins at the newest whole state, and adds the rows and commands that are readable. A leader uploads only committed
    /// records, so each object that it has described has the right ones.
    fn after_damage(log: &Log<'_>) -> Result<Self, Error> {
        let rows = state_rows::<TierObject>(log, ROW_PREFIX);
        let (mut listing, mut next) = match (Saved::<PartitionState>::applied(log), rows) {
            (Some(applied), Some(rows)) if log.has_all_state_rows => {
                (Self::of(applied.machine, rows), applied.next_index)
            }
            (_, rows) => {
                let saved = Saved::<PartitionSnapshot>::snapshot(log).unwrap_or_default();
                let state = saved.machine.state.unwrap_or_default();
                let mut listing = Self::of(state, saved.machine.tier_objects);
                for row in rows.unwrap_or_default() {
                    listing.add(row);
                }
                (listing, saved.next_index)
            }
        };
        next = next.max(log.state.purged.map_or(0, |it| it.index.0 + 1));
        while let Some(entry) = log.entry_from(LogIndex(next))? {
            next = entry.head.id.index.0 + 1;
            let found: PartitionCommand = command(&entry).unwrap_or_default();
            if let Some(Command::Tier(tier)) = found.command
                && let Some(Action::AddSegment(object) | Action::AddPage(object)) = tier.action
            {
                listing.add(object);
            }
        }
        Ok(listing)
    }

    /// Of two objects that overlap, the first stays, as in the machine. Only a page replaces the segments before its end.
    fn add(&mut self, new: TierObject) {
        let stays =
            |it: &TierObject| is_page(it) || !is_page(&new) || it.end_offset > new.end_offset;
        let clashes = |it: &TierObject| {
            let precedes_page = is_page(it) && !is_page(&new);
            new.start_offset < it.end_offset && (precedes_page || it.start_offset < new.end_offset)
        };
        if self.objects.iter().any(|it| stays(it) && clashes(it)) {
            return;
        }
        let first_gone = self.objects.iter().find(|it| !stays(it));
        if let Some(gone) = first_gone.filter(|it| it.start_offset < new.start_offset) {
            // The description of its page is lost, and no state has a segment before a page.
            self.whole_end = self.whole_end.min(gone.start_offset);
        }
        self.objects.retain(stays);
        let at = self
            .objects
            .partition_point(|it| it.end_offset <= new.start_offset);
        self.objects.insert(at, new);
        self.end = self.end.max(new.end_offset);
    }
}

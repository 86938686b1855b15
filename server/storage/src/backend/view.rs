//! All tables as of one transaction: the memtable over the metadata database, and over the volumes that its extents name.

use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use kelda_types::LogIndex;

use super::extents::Extent;
use super::memtable::Memtable;
use super::redb::Snapshot;
use super::sealed::Sealed;
use super::volumes::VolumeId;
use super::{Order, Read, Visit};
use crate::Error;
use crate::keys::{self, Place, Table};
use crate::reader::{corrupt_row, missing};

#[derive(Clone)]
pub(super) struct View {
    /// Commit sequence number of the last transaction that the view sees.
    pub(super) version: u64,
    pub(super) memtable: Arc<Memtable>,
    pub(super) metadata: Arc<Snapshot>,
    /// The volume that has the chunks of the entries in the memtable.
    pub(super) active: Option<(VolumeId, Arc<Snapshot>)>,
    /// The volume that rewritten rows go to.
    pub(super) cold: Option<(VolumeId, Arc<Snapshot>)>,
    pub(super) sealed: Arc<Sealed>,
}

impl View {
    /// Runs `work` on the tables of one volume.
    pub(super) fn in_volume<T>(
        &self,
        id: VolumeId,
        work: impl FnOnce(&Snapshot) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut open = self.active.iter().chain(&self.cold);
        match open.find(|(open, _)| *open == id) {
            Some((_, snapshot)) => work(snapshot),
            None => {
                // It stays open as long as somebody has it.
                let volume = self.sealed.volume(id)?;
                work(&*volume.snapshot()?)
            }
        }
    }

    /// The volume with the row under `key` of a log, if the memtable does not have it.
    fn volume_of(&self, table: Table, place: Place, key: &[u8]) -> Result<Option<VolumeId>, Error> {
        let at = keys::second(key).unwrap_or_default();
        let table = match table {
            Table::Chunks => Table::Heads,
            table => table,
        };
        let head = keys::pair(place, at);
        if let Some(changed) = self.memtable.get(self.version, table, &head) {
            return Ok(changed.and(self.active.as_ref()).map(|(id, _)| *id));
        }
        let extent = Extent::floor(self, table, place, at)?;
        Ok(extent.filter(|it| it.last >= at).map(|it| it.volume))
    }

    /// Scans the memtable over the metadata database.
    pub(super) fn scan_unrouted(
        &self,
        table: Table,
        (from, to): (&[u8], &[u8]),
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let changed = self.memtable.rows(self.version, table, from, to, order);
        let mut changed = changed.peekable();
        let mut merge = |key: &[u8], value: &[u8]| {
            while let Some((next, new)) = changed.next_if(|(next, _)| match order {
                Order::Ascending => **next <= *key,
                Order::Descending => **next >= *key,
            }) {
                new.map_or(ControlFlow::Continue(()), |new| visit(&next, &new))?;
                if next == key {
                    return ControlFlow::Continue(());
                }
            }
            visit(key, value)
        };
        let mut flow = ControlFlow::Continue(());
        self.metadata
            .scan(table, from, to, order, &mut |key, value| {
                flow = merge(key, value);
                flow
            })?;
        if flow.is_continue() {
            let mut rest = changed.filter_map(|(key, value)| Some((key, value?)));
            let _ = rest.try_for_each(|(key, value)| visit(&key, &value));
        }
        Ok(())
    }

    /// Scans entries or offset rows. Those in the memtable come after those in the extents.
    fn scan_log(
        &self,
        table: Table,
        place: Place,
        (from, to): (&[u8], &[u8]),
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let recent = |order| {
            let rows = self.memtable.rows(self.version, table, from, to, order);
            rows.filter_map(|(key, value)| Some((key, value?)))
        };
        let first_recent = recent(Order::Ascending).next().map(|(key, _)| key);
        let older = keys::seconds(place, from, first_recent.as_deref().unwrap_or(to));
        let visit_recent =
            |visit: &mut Visit<'_>| recent(order).try_for_each(|(key, value)| visit(&key, &value));
        if order == Order::Descending && visit_recent(visit).is_break() {
            return Ok(());
        }
        let flow = self.scan_extents(table, place, older, order, visit)?;
        if order == Order::Ascending && flow.is_continue() {
            let _ = visit_recent(visit);
        }
        Ok(())
    }

    fn scan_extents(
        &self,
        table: Table,
        place: Place,
        mut left: Option<RangeInclusive<u64>>,
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let mut flow = ControlFlow::Continue(());
        while let Some((low, high)) = left.take().map(RangeInclusive::into_inner) {
            let extent = match order {
                Order::Ascending => Extent::onward(self, table, place, low)?,
                Order::Descending => Extent::floor(self, table, place, high)?,
            };
            let Some(extent) = extent.filter(|it| it.first <= high && low <= it.last) else {
                break;
            };
            flow = self.scan_extent(extent, low..=high, order, visit)?;
            left = match order {
                _ if flow.is_break() => None,
                Order::Ascending => (extent.last < high).then(|| extent.last + 1..=high),
                Order::Descending => (low < extent.first).then(|| low..=extent.first - 1),
            };
        }
        Ok(flow)
    }

    /// Scans the part of an extent within a range. Its first and last row are known, so their loss is noticed.
    fn scan_extent(
        &self,
        extent: Extent,
        range: RangeInclusive<u64>,
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let Extent { table, place, .. } = extent;
        let from = keys::pair(place, extent.first.max(*range.start()));
        let to = keys::after(place, extent.last.min(*range.end()));
        let mut ends = [extent.first, extent.last].map(|at| range.contains(&at).then_some(at));
        if order == Order::Descending {
            ends.reverse();
        }
        let [mut begins, ends] = ends;
        let (mut flow, mut passed) = (ControlFlow::Continue(()), None);
        self.in_volume(extent.volume, |volume| {
            volume.scan(table, &from, &to, order, &mut |key, value| {
                passed = keys::second(key);
                begins = begins.filter(|at| passed != Some(*at));
                if begins.is_some() {
                    return ControlFlow::Break(());
                }
                flow = visit(key, value);
                flow
            })
        })?;
        match begins.or(ends.filter(|at| flow.is_continue() && passed != Some(*at))) {
            None => Ok(flow),
            Some(index) if table == Table::Heads => Err(missing(place, LogIndex(index))),
            Some(_) => Err(corrupt_row(place, "an offset row")),
        }
    }
}

impl Read for View {
    fn get(&self, table: Table, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        if let Some(changed) = self.memtable.get(self.version, table, key) {
            return Ok(changed.map(|value| visit(&value)).is_some());
        }
        let Some(place) = table.place_in_volumes(key) else {
            return self.metadata.get(table, key, visit);
        };
        match self.volume_of(table, place, key)? {
            Some(id) => self.in_volume(id, |volume| volume.get(table, key, visit)),
            None => Ok(false),
        }
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let Some(place) = table.place_in_volumes(from) else {
            return self.scan_unrouted(table, (from, to), order, visit);
        };
        if table != Table::Chunks {
            return self.scan_log(table, place, (from, to), order, visit);
        }
        match self.volume_of(table, place, from)? {
            Some(id) => self.in_volume(id, |volume| volume.scan(table, from, to, order, visit)),
            None => Ok(()),
        }
    }
}

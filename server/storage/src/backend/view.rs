//! All tables as of one transaction: the memtable over the metadata database, and over the volumes that its extents name.

use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

use kelda_types::LogIndex;

use super::extents::Extent;
use super::memtable::Memtable;
use super::redb::Snapshot;
use super::sealed::Sealed;
use super::volume_scan::Gaps;
use super::volumes::VolumeId;
use super::{Order, Read, Visit, get_by_scan};
use crate::keys::{self, Place, Table};
use crate::{Error, rows};

#[derive(Clone)]
pub(super) struct View {
    /// Commit sequence number of the last transaction that the view sees.
    pub(super) version: u64,
    pub(super) memtable: Arc<Memtable>,
    pub(super) metadata: Arc<Snapshot>,
    pub(super) mirror: Option<Arc<Snapshot>>,
    /// The volume that new rows go to.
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

    /// Asks the mirror for a row that is damaged. Transactions compute digests and usages from such rows, for both copies.
    fn get_metadata(
        &self,
        table: Table,
        key: &[u8],
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<bool, Error> {
        let is_sealed = matches!(table, Table::State | Table::Meta | Table::Volumes);
        let Some(mirror) = self.mirror.as_ref().filter(|_| is_sealed) else {
            return self.metadata.get(table, key, visit);
        };
        let mut is_sound = false;
        let found = self.metadata.get(table, key, &mut |value| {
            is_sound = rows::unseal(table, key, value).is_some();
            if is_sound {
                visit(value);
            }
        });
        match found {
            // Many rows of a group are optional, and that of a volume is not.
            Ok(false) if table != Table::Volumes => Ok(false),
            _ if is_sound => Ok(true),
            _ => mirror.get(table, key, visit),
        }
    }

    /// Scans the chunks of one entry, which are where its front is.
    fn scan_entry(
        &self,
        place: Place,
        (from, to): (&[u8], &[u8]),
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let index = LogIndex(keys::second(from).unwrap_or_default());
        if let Some(Some(_)) =
            self.memtable
                .get(self.version, Table::Heads, &keys::head(place, index))
        {
            return self.scan_unrouted(Table::Chunks, (from, to), Order::Ascending, visit);
        }
        match Extent::floor(self, Table::Heads, place, index.0)?.filter(|it| it.last >= index.0) {
            Some(extent) => {
                let first = from.get(16..).and_then(|it| it.try_into().ok());
                let first = first.map_or(0, u16::from_be_bytes);
                self.scan_chunks(extent.volume, (place, index, first), visit)
            }
            None => Ok(()),
        }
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
        (order, gaps): (Order, Gaps),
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
        let flow = self.scan_extents(table, place, older, (order, gaps), visit)?;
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
        (order, gaps): (Order, Gaps),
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
            flow = self.scan_extent(extent, low..=high, (order, gaps), visit)?;
            left = match order {
                _ if flow.is_break() => None,
                Order::Ascending => (extent.last < high).then(|| extent.last + 1..=high),
                Order::Descending => (low < extent.first).then(|| low..=extent.first - 1),
            };
        }
        Ok(flow)
    }
}

impl Read for View {
    fn get(&self, table: Table, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        match self.memtable.get(self.version, table, key) {
            // A row that has left the memtable may have gone to a volume.
            None | Some(None) if table.place_in_volumes(key).is_some() => {
                get_by_scan(self, table, key, visit)
            }
            Some(changed) => Ok(changed.map(|value| visit(&value)).is_some()),
            None => self.get_metadata(table, key, visit),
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
        match table.place_in_volumes(from) {
            None => self.scan_unrouted(table, (from, to), order, visit),
            Some(place) if table == Table::Chunks => self.scan_entry(place, (from, to), visit),
            Some(place) => self.scan_log(table, place, (from, to), (order, Gaps::Fail), visit),
        }
    }

    fn scan_readable(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        match table
            .place_in_volumes(from)
            .filter(|_| table != Table::Chunks)
        {
            Some(place) => self.scan_log(table, place, (from, to), (order, Gaps::Skip), visit),
            None => self.scan(table, from, to, order, visit),
        }
    }
}

//! Scans rows of one volume. Each row must follow on the one before, since redb verifies no page that it reads. Where the
//! tree fails to give the next row, the scan goes on by the [`Leaves`](super::Leaves).

use std::ops::{ControlFlow, RangeInclusive};

use kelda_types::LogIndex;

use super::extents::Extent;
use super::view::View;
use super::volumes::VolumeId;
use super::{Order, Read, Visit};
use crate::keys::{self, Place, Table};
use crate::reader::{self, Leaders, corrupt_row, missing};
use crate::{Error, codec};

/// What a scan does about rows that are lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Gaps {
    Fail,
    Skip,
}

/// How far the scan of an extent has come.
struct Cursor {
    extent: Extent,
    order: Order,
    /// The indexes or base offsets that are still to come.
    left: Option<RangeInclusive<u64>>,
    flow: ControlFlow<()>,
}

impl Cursor {
    /// Moves behind a row, and says whether it did: the row must be the next one, unless gaps are skipped.
    fn advance(&mut self, key: &[u8], value: &[u8], gaps: Gaps) -> Option<()> {
        let Extent {
            table,
            place,
            first_index,
            ..
        } = self.extent;
        let (low, high) = self.left.clone()?.into_inner();
        let at = keys::second(key)
            .filter(|at| (low..=high).contains(at) && key == keys::pair(place, *at))?;
        let (end, follows_purged) = match table {
            Table::Offsets => {
                let rows = reader::decode_block(place, key, value).ok()?.rows;
                let first = rows.first()?;
                (
                    rows.last()?.end_offset().0,
                    (first.index.0, first.part) <= (first_index, 0),
                )
            }
            _ => (at.checked_add(1)?, false),
        };
        let (is_next, left) = match self.order {
            Order::Ascending => (
                at == low || follows_purged,
                (end <= high).then_some(end..=high),
            ),
            Order::Descending => (high < end, (low < at).then(|| low..=at - 1)),
        };
        (is_next || gaps == Gaps::Skip).then(|| self.left = left)
    }

    fn scan(
        &mut self,
        source: &dyn Read,
        gaps: Gaps,
        is_live: &dyn Fn(&[u8], &[u8]) -> bool,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let Extent { table, place, .. } = self.extent;
        let Some(left) = &self.left else {
            return Ok(());
        };
        let (from, to) = (
            keys::pair(place, *left.start()),
            keys::after(place, *left.end()),
        );
        source.scan(table, &from, &to, self.order, &mut |key, value| {
            if !is_live(key, value) {
                return ControlFlow::Continue(());
            }
            if self.advance(key, value, gaps).is_none() {
                return ControlFlow::Break(());
            }
            self.flow = visit(key, value);
            self.left.take_if(|_| self.flow.is_break());
            self.left
                .as_ref()
                .map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(()))
        })?;
        match &self.left {
            None => Ok(()),
            Some(left) if table == Table::Heads => Err(missing(place, LogIndex(*left.start()))),
            Some(_) => Err(corrupt_row(place, "an offset row")),
        }
    }
}

impl View {
    /// Scans the part of an extent within a range. An ascending range begins with a row, or before the extent.
    pub(super) fn scan_extent(
        &self,
        extent: Extent,
        range: RangeInclusive<u64>,
        (order, gaps): (Order, Gaps),
        visit: &mut Visit<'_>,
    ) -> Result<ControlFlow<()>, Error> {
        let left = extent.first_needed().max(*range.start())..=extent.last.min(*range.end());
        let mut cursor = Cursor {
            extent,
            order,
            left: Some(left).filter(|left| !left.is_empty()),
            flow: ControlFlow::Continue(()),
        };
        let by_tree = self.in_volume(extent.volume, |tree| {
            cursor.scan(tree, Gaps::Fail, &|_, _| true, visit)
        });
        let scanned = self.or_by_leaves(extent.volume, by_tree, |leaves| {
            let leaders = Leaders::of(self, extent.place)?;
            // An old leaf may have an entry that was truncated since.
            let is_live = |key: &[u8], front: &[u8]| {
                let index = LogIndex(keys::second(key).unwrap_or_default());
                extent.table != Table::Heads
                    || codec::unverified_id(index, front) == leaders.id_at(index)
            };
            cursor.scan(leaves, gaps, &is_live, visit)
        });
        match scanned {
            Err(error) if gaps == Gaps::Fail || !error.is_corrupt() => Err(error),
            _ => Ok(cursor.flow),
        }
    }

    /// Visits the chunks of an entry from the number `first` on. `visit` breaks when it has enough.
    pub(super) fn scan_chunks(
        &self,
        volume: VolumeId,
        (place, index, first): (Place, LogIndex, u16),
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let (mut next, mut flow) = (first, ControlFlow::Continue(()));
        let mut scan = |source: &dyn Read| {
            let (from, to) = (
                keys::chunk(place, index, next),
                keys::chunk(place, index, u16::MAX),
            );
            source.scan(
                Table::Chunks,
                &from,
                &to,
                Order::Ascending,
                &mut |key, value| {
                    if key != keys::chunk(place, index, next) {
                        return ControlFlow::Break(());
                    }
                    next += 1;
                    flow = visit(key, value);
                    flow
                },
            )?;
            flow.break_value().ok_or_else(|| missing(place, index))
        };
        let by_tree = self.in_volume(volume, |tree| scan(tree));
        self.or_by_leaves(volume, by_tree, scan)
    }

    /// Runs `scan` on the leaves if the tree is damaged. If they are too, the tree's error says more.
    fn or_by_leaves(
        &self,
        volume: VolumeId,
        by_tree: Result<(), Error>,
        scan: impl FnOnce(&dyn Read) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let damage = match by_tree {
            Err(error) if error.is_corrupt() => error,
            by_tree => return by_tree,
        };
        let scanned = self.sealed.leaves(volume).and_then(|leaves| {
            self.sealed.note_damage(volume, &damage);
            scan(&*leaves)
        });
        scanned.map_err(|error| if error.is_corrupt() { damage } else { error })
    }
}

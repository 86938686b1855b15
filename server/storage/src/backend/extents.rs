//! Extents: which volume has which stretch of a group's entries or offset rows.
//!
//! Rows of a volume that no extent covers are dead. So truncating, purging and deleting change no volume.

use std::ops::ControlFlow;

use super::volumes::VolumeId;
use super::{Order, Read, first};
use crate::Error;
use crate::keys::{self, KEYS_END, Meta, Place, Table};
use crate::reader::{self, corrupt_row};
use crate::rows::{self, Digest};

/// Rows of one place in one table of one volume. The extents of a place and table do not overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    /// [`Table::Heads`], which stands for [`Table::Chunks`] too, or [`Table::Offsets`].
    pub(super) table: Table,
    pub(super) place: Place,
    pub(super) volume: VolumeId,
    /// Index or base offset of its first row.
    pub(super) first: u64,
    /// The same of its last row.
    pub(super) last: u64,
    /// The first entry that is not purged.
    pub(super) first_index: u64,
    /// The entry that its last row belongs to.
    pub(super) last_index: u64,
    /// The weight of its rows. After a part was cut off it is an estimate, which takes all entries to be alike.
    pub(super) bytes: u64,
}

/// Key of the extent that begins at `first`.
fn key(table: Table, place: Place, first: u64) -> Vec<u8> {
    [&start(table, place)[..], &first.to_be_bytes()].concat()
}

/// Below the keys of all extents of a place and table.
pub(super) fn start(table: Table, place: Place) -> Vec<u8> {
    [&keys::place(place)[..], &[table as u8]].concat()
}

/// Above them.
pub(super) fn end(table: Table, place: Place) -> Vec<u8> {
    [&keys::place(place)[..], &[table as u8 + 1]].concat()
}

/// What an extent counts for in the digest of its place. Its value has a checksum of its own.
pub(super) fn mark(key: &[u8]) -> [u8; 4] {
    rows::seal(Table::Extents, key, &[])
}

/// Checks that the extents of a place are whole, and those that its digest counts. Nothing else shows that one with offset rows has
/// vanished.
pub(crate) fn check_extents(view: &dyn Read, place: Place) -> Result<(), Error> {
    let mut found = Digest::default();
    let (low, high) = (keys::place(place), keys::place_end(place));
    view.scan(
        Table::Extents,
        &low,
        &high,
        Order::Ascending,
        &mut |key, value| {
            if rows::unseal(Table::Extents, key, value).is_some() {
                found.add(&mark(key));
            }
            ControlFlow::Continue(())
        },
    )?;
    match found == reader::digest(view, place, Meta::ExtentDigest)? {
        true => Ok(()),
        false => Err(corrupt_row(place, "an extent")),
    }
}

/// Index of the entry that a row of a log belongs to; `None` if it is damaged.
pub(super) fn index_of(table: Table, key: &[u8], value: &[u8]) -> Option<u64> {
    match table {
        Table::Offsets => rows::block_index(rows::unseal(table, key, value)?),
        _ => keys::second(key),
    }
}

impl Extent {
    /// The extent of one row: its index or base offset, and the index of its entry.
    pub(super) fn of_row(
        table: Table,
        place: Place,
        volume: VolumeId,
        (at, index): (u64, u64),
        bytes: u64,
    ) -> Self {
        Self {
            table,
            place,
            volume,
            first: at,
            last: at,
            first_index: index,
            last_index: index,
            bytes,
        }
    }

    pub(super) fn key(&self) -> Vec<u8> {
        key(self.table, self.place, self.first)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = [
            self.volume.0,
            self.last,
            self.first_index,
            self.last_index,
            self.bytes,
        ];
        rows::seal_numbers(Table::Extents, &self.key(), numbers)
    }

    pub(super) fn decode(
        table: Table,
        place: Place,
        key: &[u8],
        value: &[u8],
    ) -> Result<Self, Error> {
        let numbers = rows::unseal_numbers(Table::Extents, key, value);
        let (Some([volume, last, first_index, last_index, bytes]), Some(first)) =
            (numbers, key.last_chunk())
        else {
            return Err(corrupt_row(place, "an extent"));
        };
        Ok(Self {
            table,
            place,
            volume: VolumeId(volume),
            first: u64::from_be_bytes(*first),
            last,
            first_index,
            last_index,
            bytes,
        })
    }

    /// Visits the extents of all places from a key on, with their keys; `None` stands for a damaged one.
    pub(super) fn scan_all(
        view: &dyn Read,
        from: &[u8],
        visit: &mut impl FnMut(&[u8], Option<Self>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        view.scan(
            Table::Extents,
            from,
            &KEYS_END,
            Order::Ascending,
            &mut |key, value| {
                let table = Table::LOGS
                    .into_iter()
                    .find(|table| key.get(8) == Some(&(*table as u8)));
                let log = table.zip(Place::of_key(key));
                visit(
                    key,
                    log.and_then(|(table, place)| Self::decode(table, place, key, value).ok()),
                )
            },
        )
    }

    /// Where a scan begins. Only an offset row itself says whether it is purged.
    pub(super) fn first_needed(self) -> u64 {
        match self.table {
            Table::Heads => self.first.max(self.first_index),
            _ => self.first,
        }
    }

    /// The last extent that begins at or below `at`.
    pub(super) fn floor(
        view: &dyn Read,
        table: Table,
        place: Place,
        at: u64,
    ) -> Result<Option<Self>, Error> {
        let above = [&key(table, place, at)[..], &[0]].concat();
        let low = start(table, place);
        let row = first(view, Table::Extents, &low, &above, Order::Descending)?;
        row.map(|(key, value)| Self::decode(table, place, &key, &value))
            .transpose()
    }

    /// The first extent that begins at or above `at`.
    fn ceiling(
        view: &dyn Read,
        table: Table,
        place: Place,
        at: u64,
    ) -> Result<Option<Self>, Error> {
        let (low, high) = (key(table, place, at), end(table, place));
        let row = first(view, Table::Extents, &low, &high, Order::Ascending)?;
        row.map(|(key, value)| Self::decode(table, place, &key, &value))
            .transpose()
    }

    /// The extent that contains `at`, or the first after it.
    pub(super) fn onward(
        view: &dyn Read,
        table: Table,
        place: Place,
        at: u64,
    ) -> Result<Option<Self>, Error> {
        match Self::floor(view, table, place, at)? {
            Some(extent) if extent.last >= at => Ok(Some(extent)),
            _ => Self::ceiling(view, table, place, at),
        }
    }

    /// What is left without the entries up to and with `upto`.
    pub(super) fn purged(self, upto: u64) -> Option<Self> {
        let first_index = self.first_index.max(upto.checked_add(1)?);
        self.narrowed(first_index, self.last_index)
    }

    /// What is left without the rows from `from` on.
    pub(super) fn truncated(self, from: u64) -> Option<Self> {
        let last = self.last.min(from.checked_sub(1)?);
        let last_index = match self.table {
            Table::Heads => last,
            _ => self.last_index,
        };
        let left = self.narrowed(self.first_index, last_index)?;
        (self.first <= last).then_some(Self { last, ..left })
    }

    fn narrowed(self, first_index: u64, last_index: u64) -> Option<Self> {
        let left = u128::from(last_index.checked_sub(first_index)?) + 1;
        let before = u128::from(self.last_index.saturating_sub(self.first_index)) + 1;
        Some(Self {
            first_index,
            last_index,
            bytes: (u128::from(self.bytes) * left / before) as u64,
            ..self
        })
    }

    /// This one with the next, which is in the same volume.
    pub(super) fn joined(self, next: Self) -> Self {
        Self {
            last: next.last,
            last_index: next.last_index.max(self.last_index),
            bytes: self.bytes.saturating_add(next.bytes),
            ..self
        }
    }
}

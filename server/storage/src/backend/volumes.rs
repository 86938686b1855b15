//! The directory of volumes: which there are, and how much of each is still needed.

use std::fmt;

use super::{Read, Transaction, all, get};
use crate::codec::Fixed;
use crate::keys::{KEYS_END, NEWEST_KEY, Table};
use crate::{Error, rows};

/// What a row takes in a volume beside its value, about: its key, and its share of the tree.
const ROW_OVERHEAD: usize = 32;

/// Number of a volume. They count up from 1 and are never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct VolumeId(pub(super) u64);

impl VolumeId {
    /// The volume that was made last; 0 before the first.
    pub(super) fn newest(view: &dyn Read) -> Result<Self, Error> {
        let Some(row) = get(view, Table::Format, NEWEST_KEY)? else {
            return Ok(Self(0));
        };
        let newest = rows::unseal_numbers(Table::Format, NEWEST_KEY, &row).map(|[id]| Self(id));
        newest.ok_or_else(|| Error::damaged("the number of the newest volume fails its checksum"))
    }

    pub(super) fn put_as_newest(self, transaction: &mut Transaction) {
        let row = rows::seal_numbers(Table::Format, NEWEST_KEY, [self.0]);
        transaction.put(Table::Format, NEWEST_KEY, &[&row]);
    }

    /// Name of its file.
    pub(super) fn file(self) -> String {
        format!("volume-{:08}.redb", self.0)
    }

    /// Key of its row in [`Table::Volumes`].
    pub(super) fn key(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

impl fmt::Display for VolumeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file())
    }
}

/// Bytes that a row of a log counts for. The row of an entry stands for its chunks too.
pub(super) fn weight(table: Table, value: &[u8]) -> u64 {
    let entry = (table == Table::Heads).then(|| Fixed::decode(value).ok());
    let bytes = entry.flatten().map_or(value.len(), Fixed::total_bytes);
    (bytes + ROW_OVERHEAD) as u64
}

/// The row of a volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    /// Extents and marks of lost groups that point to it. Exact: without any, it is deleted.
    pub(super) extents: u64,
    /// The [`weight`] of those extents, an estimate.
    pub(super) live: u64,
    /// The [`weight`] of all rows that were written to it.
    pub(super) written: u64,
    /// Bytes of its file on the disk, once it is sealed; 0 before.
    pub(super) size: u64,
}

impl Usage {
    pub(super) fn is_sealed(self) -> bool {
        self.size > 0
    }

    pub(super) fn dead(self) -> u64 {
        self.written.saturating_sub(self.live)
    }

    pub(super) fn encode(self, volume: VolumeId) -> Vec<u8> {
        let numbers = [self.extents, self.live, self.written, self.size];
        rows::seal_numbers(Table::Volumes, &volume.key(), numbers)
    }

    fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        let [extents, live, written, size] = rows::unseal_numbers(Table::Volumes, key, value)?;
        Some(Self {
            extents,
            live,
            written,
            size,
        })
    }

    /// That of a volume. `None` if its row is damaged: then it is read as ever, and kept for good.
    pub(super) fn of(view: &dyn Read, volume: VolumeId) -> Result<Option<Self>, Error> {
        let value = get(view, Table::Volumes, &volume.key())?;
        Ok(value.and_then(|value| Self::decode(&volume.key(), &value)))
    }

    /// That of every volume whose row is whole, oldest first.
    pub(super) fn of_all(view: &dyn Read) -> Result<Vec<(VolumeId, Self)>, Error> {
        let rows = all(view, Table::Volumes, &[], &KEYS_END)?;
        let decoded = rows.iter().filter_map(|(key, value)| {
            let volume = VolumeId(u64::from_be_bytes(*key.first_chunk()?));
            Some((volume, Self::decode(key, value)?))
        });
        Ok(decoded.collect())
    }
}

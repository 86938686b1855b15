//! Every table and key of the database, with frozen names and numbers. Integers in keys are big-endian, so that
//! byte order is number order.

use std::ops::RangeInclusive;

use kelda_types::{CATALOG_GROUP, LogIndex, Offset, RaftGroupId};

/// Where the rows of a group are. A group that was deleted and comes back gets another place, so that its rows never mix
/// with the dead rows of its former self in a volume.
///
/// The lower 48 bits are the group, the others count its lives here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Place(u64);

/// Bits of the number of a group. The catalog counts them up from 1.
const GROUP_BITS: u32 = 48;

impl Place {
    /// Where nothing is.
    pub(super) const NONE: Place = Place(u64::MAX);

    /// The first place of a group; `None`: the number is none that a catalog gives out.
    pub(super) fn first(group: RaftGroupId) -> Option<Place> {
        (group.0 >> GROUP_BITS == 0).then_some(Place(group.0))
    }

    /// The place of the group's next life.
    pub(super) fn next(self) -> Place {
        Place(self.0.wrapping_add(1 << GROUP_BITS))
    }

    /// The place that a key belongs to; `None` if the key is too short to have one.
    pub(super) fn of_key(key: &[u8]) -> Option<Place> {
        Some(Place(u64::from_be_bytes(*key.first_chunk()?)))
    }

    /// The group.
    pub(super) fn group(self) -> RaftGroupId {
        RaftGroupId(self.0 & ((1 << GROUP_BITS) - 1))
    }
}

/// Above every key that begins with a place.
pub(super) const KEYS_END: [u8; 9] = [u8::MAX; 9];

/// A table. Names and order of key fields never change; a new layout takes a new name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Table {
    /// `(place u64, index u64)` -> the front of an encoded entry: its head and, if it is small, all of it.
    Heads = 0,
    /// `(place u64, index u64, chunk u16)` -> the rest of an encoded entry, in pieces of nearly a power of two.
    Chunks = 1,
    /// `(place u64, base offset u64)` -> the offset rows of one entry's batches, the first at that offset.
    Offsets = 2,
    /// `(place u64, key bytes)` -> row of the group's state machine.
    State = 3,
    /// `(place u64, kind u8)` -> see [`Meta`].
    Meta = 4,
    /// `(place u64, table u8, first u64)` -> which volume has a stretch of [`Table::Heads`] or [`Table::Offsets`].
    Extents = 5,
    /// `(name bytes)` -> facts about the database itself.
    Format = 6,
    /// `(volume u64)` -> how much of the volume is still needed.
    Volumes = 7,
    /// Only in format 6.
    Dirty = 8,
    /// Only in format 6.
    Journal = 9,
    /// `(place u64, index u64)` -> a copy of the head of an entry with parts, until its offset rows are stored. Without it,
    /// damage to the entry would hide how many offsets it has taken.
    Unapplied = 10,
}

impl Table {
    pub(super) const COUNT: usize = 11;

    /// The tables of the metadata database, in order of their numbers.
    pub(super) const METADATA: [Table; 9] = [
        Table::Heads,
        Table::Chunks,
        Table::Offsets,
        Table::State,
        Table::Meta,
        Table::Extents,
        Table::Format,
        Table::Volumes,
        Table::Unapplied,
    ];

    /// The tables of the logs.
    pub(super) const LOGS: [Table; 3] = [Table::Heads, Table::Chunks, Table::Offsets];

    /// The tables with the rows of groups.
    pub(super) const OF_PLACES: [Table; 7] = [
        Table::Heads,
        Table::Chunks,
        Table::Offsets,
        Table::State,
        Table::Meta,
        Table::Extents,
        Table::Unapplied,
    ];

    /// The place of a row that belongs in a volume. The catalog's log does not: a node cannot do without it.
    pub(super) fn place_in_volumes(self, key: &[u8]) -> Option<Place> {
        let is_log = matches!(self, Table::Heads | Table::Chunks | Table::Offsets);
        Place::of_key(key).filter(|place| is_log && place.group() != CATALOG_GROUP)
    }

    /// Name in the database.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Table::Heads => "heads",
            Table::Chunks => "chunks",
            Table::Offsets => "offsets",
            Table::State => "state",
            Table::Meta => "meta",
            Table::Extents => "extents",
            Table::Format => "format",
            Table::Volumes => "volumes",
            Table::Dirty => "dirty",
            Table::Journal => "journal",
            Table::Unapplied => "unapplied",
        }
    }
}

/// Kinds of rows in [`Table::Meta`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Meta {
    /// Encoded vote.
    Vote = 1,
    /// Id of the log's last entry, or of the last purged one if the log is empty.
    Last = 2,
    /// Id of the last purged entry.
    Purged = 3,
    /// Encoded snapshot as of the last purge.
    Snapshot = 4,
    /// Encoded applied state.
    Applied = 5,
    /// Number and combined checksum of the group's rows in [`Table::State`].
    StateDigest = 6,
    /// The volume with which the group lost what it wrote last. Only format 6 wrote this.
    Lost = 7,
    /// Number and combined checksum of the keys of the group's rows in [`Table::Extents`].
    ExtentDigest = 8,
    /// Ids of the entries after which another leader's follow, ascending.
    LeaderEnds = 9,
}

impl Meta {
    /// Name for error messages.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Meta::Vote => "the vote",
            Meta::Last => "the end of the log",
            Meta::Purged => "the purge point",
            Meta::Snapshot => "the snapshot",
            Meta::Applied => "the applied state",
            Meta::StateDigest => "the digest of the state rows",
            Meta::ExtentDigest => "the digest of the extents",
            Meta::LeaderEnds => "the changes of leaders",
            Meta::Lost => "the mark of a lost volume",
        }
    }
}

/// Key of the format version in [`Table::Format`].
pub(super) const FORMAT_KEY: &[u8] = b"version";
/// Key in [`Table::Format`] of the commit sequence numbers of all writers, if the node has several.
pub(super) const COMMIT_SEQUENCES_KEY: &[u8] = b"ages";
/// Key of the census of [`Table::Meta`] in [`Table::Format`].
pub(super) const CENSUS_KEY: &[u8] = b"census";
/// Key of the last checkpoint and the id of the storage in [`Table::Format`].
pub(super) const LEDGER_KEY: &[u8] = b"ledger";
/// Key of the number of the newest volume in [`Table::Format`].
pub(super) const NEWEST_KEY: &[u8] = b"newest";
/// Key in [`Table::Format`] of a volume: the weight of all rows that were written to it.
pub(super) const WRITTEN_KEY: &[u8] = b"written";
/// Key of the sealed row in [`Table::Format`] in which the server keeps its notes about other nodes.
pub(super) const NOTES_KEY: &[u8] = b"notes";

/// Bytes of a key of [`Table::Chunks`], the longest of fixed length.
pub(super) const CHUNK_KEY_BYTES: usize = 18;

pub(super) fn head(place: Place, index: LogIndex) -> [u8; 16] {
    pair(place, index.0)
}

pub(super) fn offset(place: Place, base: Offset) -> [u8; 16] {
    pair(place, base.0)
}

pub(super) fn chunk(place: Place, index: LogIndex, chunk: u16) -> [u8; CHUNK_KEY_BYTES] {
    let mut key = [0; CHUNK_KEY_BYTES];
    key[..16].copy_from_slice(&pair(place, index.0));
    key[16..].copy_from_slice(&chunk.to_be_bytes());
    key
}

pub(super) fn meta(place: Place, kind: Meta) -> [u8; 9] {
    let mut key = [0; 9];
    key[..8].copy_from_slice(&place.0.to_be_bytes());
    key[8] = kind as u8;
    key
}

pub(super) fn state(place: Place, key: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(8 + key.len());
    row.extend_from_slice(&place.0.to_be_bytes());
    row.extend_from_slice(key);
    row
}

/// Key of the place itself, and lowest bound of its rows in every table.
pub(super) fn place(place: Place) -> [u8; 8] {
    place.0.to_be_bytes()
}

/// Exclusive upper bound of a place's rows in every table. The largest number is no place.
pub(super) fn place_end(place: Place) -> [u8; 8] {
    place.0.saturating_add(1).to_be_bytes()
}

/// The second number of a key: index or offset.
pub(super) fn second(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*key.get(8..)?.first_chunk()?))
}

/// Key of an index or an offset.
pub(super) fn pair(place: Place, second: u64) -> [u8; 16] {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&place.0.to_be_bytes());
    key[8..].copy_from_slice(&second.to_be_bytes());
    key
}

/// Exclusive upper bound of the keys that begin with this pair.
pub(super) fn after(place: Place, second: u64) -> Vec<u8> {
    match second.checked_add(1) {
        Some(next) => pair(place, next).to_vec(),
        None => place_end(place).to_vec(),
    }
}

/// The numbers whose [`pair`] with the place lies in `[from, to)`. Each bound is a pair, a pair with more bytes, or a
/// bound of the place.
pub(super) fn seconds(place: Place, from: &[u8], to: &[u8]) -> Option<RangeInclusive<u64>> {
    // The first number whose key is not below the bound.
    let ceiling = |bound: &[u8]| match Place::of_key(bound) {
        Some(other) if other > place => None,
        _ => second(bound).map_or(Some(0), |it| it.checked_add((bound.len() > 16).into())),
    };
    let last = ceiling(to).map_or(Some(u64::MAX), |end| end.checked_sub(1))?;
    Some(ceiling(from)?..=last).filter(|range| !range.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_order_like_the_numbers_in_them() {
        let low = chunk(Place(1), LogIndex(255), 2);
        let high = chunk(Place(1), LogIndex(256), 1);
        assert!(low < high);
        assert!(head(Place(255), LogIndex(u64::MAX)) < head(Place(256), LogIndex(0)));
        assert!(head(Place(3), LogIndex(9)).as_slice() >= place(Place(3)).as_slice());
        assert!(head(Place(3), LogIndex(u64::MAX)).as_slice() < place_end(Place(3)).as_slice());
        assert_eq!(Place::of_key(&low), Some(Place(1)));
        assert_eq!(second(&high), Some(256));
        assert_eq!(second(&[0; 12]), None);
    }

    #[test]
    fn bounds_become_the_numbers_between_them() {
        let it = Place(3);
        let above = |second| [&pair(it, second)[..], &[0]].concat();
        assert_eq!(seconds(it, &place(it), &place_end(it)), Some(0..=u64::MAX));
        assert_eq!(seconds(it, &pair(it, 2), &pair(it, 5)), Some(2..=4));
        assert_eq!(seconds(it, &above(2), &above(5)), Some(3..=5));
        assert_eq!(
            seconds(it, &place(it), &above(u64::MAX)),
            Some(0..=u64::MAX)
        );
        assert_eq!(seconds(it, &place(it), &pair(it, 0)), None);
        assert_eq!(seconds(it, &pair(it, 5), &pair(it, 5)), None);
    }

    #[test]
    fn every_life_of_a_group_has_a_place_of_its_own() {
        let first = Place::first(RaftGroupId(7)).unwrap();
        let lives: Vec<_> = std::iter::successors(Some(first), |place| Some(place.next()))
            .take(5)
            .collect();
        assert!(lives.is_sorted() && lives.iter().all(|place| place.group() == RaftGroupId(7)));
        assert_eq!(Place::first(RaftGroupId(1 << GROUP_BITS)), None);
    }

    #[test]
    fn tables_keep_their_numbers() {
        assert_eq!(
            Table::METADATA.map(|table| table as u8),
            [0, 1, 2, 3, 4, 5, 6, 7, 10]
        );
    }
}

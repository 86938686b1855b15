//! A transaction: changes in memory that only it sees, until the engine has made them durable.

use std::collections::btree_map::{BTreeMap, Entry};
use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use kelda_types::LogIndex;

use super::extents::{self, Extent};
use super::memtable::Value;
use super::view::View;
use super::volumes::{Usage, VolumeId, weight};
use super::wal::Change;
use super::{Order, Read, Visit, all, first};
use crate::keys::{self, Meta, Place, Table};
use crate::{Error, reader, rows};

/// Short keys and values share buffers of this size. All stay in the memtable until the same checkpoint.
const ARENA_BYTES: usize = 2 << 10;

/// A row on its way to a volume, with its value in pieces. Only a chunk has several.
pub(super) type LogRow = (Table, Bytes, Vec<Bytes>);

/// Reads see what it wrote. Dropping it takes everything back.
pub(crate) struct Transaction {
    pub(super) view: View,
    /// The rows that it set in the memtable, each once, with its first value.
    changed: Vec<Change>,
    /// The last values of those that it set again.
    overwritten: BTreeMap<(Table, Bytes), Value>,
    arena: BytesMut,
    /// New chunks by key, each in pieces. They are not copied to the memtable if they go straight to the volume.
    chunks: BTreeMap<Vec<u8>, Vec<Bytes>>,
    truncates: bool,
    /// Whether it truncates, purges or deletes.
    pub(super) cuts_a_log: bool,
    /// Rows of [`Table::Volumes`] that it has changed and not put yet: a checkpoint changes one for each of its extents.
    usage: BTreeMap<VolumeId, Option<Usage>>,
    /// Whether rows of a volume became dead.
    pub(super) frees: bool,
}

impl Transaction {
    pub(super) fn after(view: &View) -> Self {
        let mut view = view.clone();
        view.version += 1;
        Self {
            view,
            changed: Vec::new(),
            overwritten: BTreeMap::new(),
            arena: BytesMut::new(),
            chunks: BTreeMap::new(),
            truncates: false,
            cuts_a_log: false,
            usage: BTreeMap::new(),
            frees: false,
        }
    }

    /// Puts what it has held back, and returns the rows that it changed. To be called after the last change.
    pub(super) fn settle(&mut self) -> &[Change] {
        for (volume, usage) in std::mem::take(&mut self.usage) {
            if let Some(usage) = usage {
                self.put(Table::Volumes, &volume.key(), &[&usage.encode(volume)]);
            }
        }
        // A row of a log that came and went within it needs no tombstone, which every later scan would have to pass.
        let View {
            memtable, version, ..
        } = &self.view;
        self.changed.retain_mut(|(table, key, value)| {
            if !self.overwritten.is_empty()
                && let Some(last) = self.overwritten.remove(&(*table, key.clone()))
            {
                *value = last;
            }
            let stays = value.is_some()
                || table.place_in_volumes(key).is_none()
                || memtable.get(version - 1, *table, key).flatten().is_some();
            if !stays {
                memtable.undo(*version, *table, key);
            }
            stays
        });
        &self.changed
    }

    /// Takes the entries out that go straight to the volume: those with chunks, if they have `large_bytes` together, and the
    /// entries before them that are still in the memtable.
    pub(super) fn take_large_entries(&mut self, large_bytes: usize) -> Vec<LogRow> {
        let bytes: usize = self.chunks.values().flatten().map(Bytes::len).sum();
        // After a truncation they would replace rows that a crash brings back.
        if bytes < large_bytes || self.truncates {
            self.put_chunks();
            return Vec::new();
        }
        let mut places: Vec<_> = self
            .chunks
            .keys()
            .filter_map(|key| Place::of_key(key))
            .collect();
        places.dedup();
        let mut rows = Vec::new();
        for place in places {
            let (low, high) = (keys::place(place), keys::place_end(place));
            for table in [Table::Heads, Table::Chunks] {
                let held = self.view.memtable.rows(
                    self.view.version,
                    table,
                    &low,
                    &high,
                    Order::Ascending,
                );
                rows.extend(held.filter_map(|(key, value)| Some((table, key, vec![value?]))));
            }
        }
        for (table, key, _) in &rows {
            self.set(*table, key.clone(), None);
        }
        let chunks = std::mem::take(&mut self.chunks).into_iter();
        rows.extend(chunks.map(|(key, pieces)| (Table::Chunks, key.into(), pieces)));
        rows
    }

    pub(super) fn put_chunks(&mut self) {
        for (key, pieces) in std::mem::take(&mut self.chunks) {
            self.set(Table::Chunks, key.into(), Some(pieces.concat().into()));
        }
    }

    /// Adds the extents of rows that go to a volume, and returns their weight. The rows of each log are in order.
    pub(super) fn cover(&mut self, rows: &[LogRow], volume: VolumeId) -> Result<u64, Error> {
        let mut found: Vec<Extent> = Vec::new();
        for (table, key, pieces) in rows.iter().filter(|(table, ..)| *table != Table::Chunks) {
            let (Some(place), Some(at), [value]) =
                (Place::of_key(key), keys::second(key), &pieces[..])
            else {
                continue;
            };
            let index = extents::index_of(*table, key, value).unwrap_or_default();
            let row = Extent::of_row(*table, place, volume, (at, index), weight(*table, value));
            match found.last_mut() {
                Some(last) if (last.table, last.place) == (*table, place) => {
                    *last = last.joined(row);
                }
                _ => found.push(row),
            }
        }
        let written = found.iter().map(|extent| extent.bytes).sum();
        found
            .into_iter()
            .try_for_each(|extent| self.insert_extent(extent))?;
        self.change_usage(volume, |usage| usage.written += written)?;
        Ok(written)
    }

    /// Leaves its rows in the memtable, and returns them as [`Transaction::settle`] did.
    pub(super) fn keep(mut self) -> Vec<Change> {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn set(&mut self, table: Table, key: Bytes, value: Value) {
        let View {
            memtable, version, ..
        } = &self.view;
        if memtable.set(*version, table, &key, value.clone()) {
            self.changed.push((table, key, value));
        } else {
            self.overwritten.insert((table, key), value);
        }
    }

    /// A copy of `pieces`, back to back.
    fn join(&mut self, pieces: &[&[u8]]) -> Bytes {
        let bytes: usize = pieces.iter().map(|it| it.len()).sum();
        if bytes > ARENA_BYTES / 8 {
            return pieces.concat().into();
        }
        if self.arena.capacity() < bytes {
            self.arena = BytesMut::with_capacity(ARENA_BYTES);
        }
        pieces
            .iter()
            .for_each(|it| self.arena.extend_from_slice(it));
        self.arena.split().freeze()
    }

    /// Sets the row under `key` to `pieces`, back to back.
    pub(crate) fn put(&mut self, table: Table, key: &[u8], pieces: &[&[u8]]) {
        let (key, value) = (self.join(&[key]), self.join(pieces));
        self.set(table, key, Some(value));
    }

    /// Sets a row of [`Table::Meta`], with its seal.
    pub(crate) fn put_meta(&mut self, place: Place, kind: Meta, body: &[u8]) {
        let key = keys::meta(place, kind);
        let seal = rows::seal(Table::Meta, &key, body);
        self.put(Table::Meta, &key, &[&seal, body]);
    }

    /// As [`Transaction::put`] for a chunk, without a copy.
    pub(crate) fn put_chunk(&mut self, key: &[u8], pieces: Vec<Bytes>) {
        if Table::Chunks.place_in_volumes(key).is_some() {
            self.chunks.insert(key.to_vec(), pieces);
        } else {
            self.put(Table::Chunks, key, &[&pieces.concat()]);
        }
    }

    /// Deletes the row under `key` of a table that is not of the logs.
    pub(crate) fn delete(&mut self, table: Table, key: &[u8]) {
        let key = self.join(&[key]);
        self.set(table, key, None);
    }

    /// Deletes the entries from `from` on.
    pub(crate) fn truncate(&mut self, place: Place, from: LogIndex) -> Result<(), Error> {
        let (low, high) = (keys::head(place, from), keys::place_end(place));
        self.truncates = true;
        self.put_chunks();
        for table in [Table::Heads, Table::Chunks, Table::Unapplied] {
            self.delete_while(table, (&low, &high), |_, _| true)?;
        }
        while let Some(last) = Extent::floor(self, Table::Heads, place, u64::MAX)?
            && last.last >= from.0
        {
            self.replace_extent(Some(last), last.truncated(from.0))?;
        }
        Ok(())
    }

    /// Deletes the entries up to and with `upto`, and their offset rows.
    pub(crate) fn purge(&mut self, place: Place, upto: LogIndex) -> Result<(), Error> {
        let (low, high) = (keys::place(place), keys::place_end(place));
        for table in [
            Table::Heads,
            Table::Chunks,
            Table::Offsets,
            Table::Unapplied,
        ] {
            self.delete_while(table, (&low, &high), |key, value| {
                extents::index_of(table, key, value).is_none_or(|index| index <= upto.0)
            })?;
        }
        for table in [Table::Heads, Table::Offsets] {
            let (mut low, high) = (extents::start(table, place), extents::end(table, place));
            while let Some((key, value)) =
                first(self, Table::Extents, &low, &high, Order::Ascending)?
            {
                // Nobody knows what a damaged one covers, so it stays.
                if let Ok(extent) = Extent::decode(table, place, &key, &value) {
                    if extent.first_index > upto.0 {
                        break;
                    }
                    self.replace_extent(Some(extent), extent.purged(upto.0))?;
                }
                low = [&key[..], &[0]].concat();
            }
        }
        Ok(())
    }

    /// A mark that format 6 has left keeps its volume until the place is deleted.
    fn release_lost(&mut self, place: Place) -> Result<(), Error> {
        let mark = match reader::meta(self, place, Meta::Lost) {
            Err(Error::CorruptRow { .. }) => None,
            mark => mark?,
        };
        let Some(volume) = mark.and_then(|mark| mark.first_chunk().copied()) else {
            return Ok(());
        };
        self.frees = true;
        self.change_usage(VolumeId(u64::from_be_bytes(volume)), |usage| {
            usage.extents = usage.extents.saturating_sub(1);
        })
    }

    /// Deletes every row of a place, also those that are damaged.
    pub(crate) fn delete_place(&mut self, place: Place) -> Result<(), Error> {
        self.release_lost(place)?;
        for table in [Table::Heads, Table::Offsets] {
            let (low, high) = (extents::start(table, place), extents::end(table, place));
            for (key, value) in all(self, Table::Extents, &low, &high)? {
                let extent = Extent::decode(table, place, &key, &value);
                self.replace_extent(extent.ok(), None)?;
            }
        }
        let (low, high) = (keys::place(place), keys::place_end(place));
        for table in Table::OF_PLACES {
            self.delete_while(table, (&low, &high), |_, _| true)?;
        }
        Ok(())
    }

    /// Deletes the first rows of a range that are in the memtable or the metadata database.
    fn delete_while(
        &mut self,
        table: Table,
        range: (&[u8], &[u8]),
        goes: impl Fn(&[u8], &[u8]) -> bool,
    ) -> Result<(), Error> {
        self.cuts_a_log = true;
        let mut going = Vec::new();
        self.view
            .scan_unrouted(table, range, Order::Ascending, &mut |key, value| {
                if !goes(key, value) {
                    return ControlFlow::Break(());
                }
                going.push(Bytes::copy_from_slice(key));
                ControlFlow::Continue(())
            })?;
        for key in going {
            self.set(table, key, None);
        }
        Ok(())
    }

    /// Adds an extent, to the one before it if they share their volume.
    pub(super) fn insert_extent(&mut self, extent: Extent) -> Result<(), Error> {
        let before = match Extent::floor(self, extent.table, extent.place, extent.last) {
            // It costs the rows that it covers, and not these.
            Err(Error::CorruptRow { .. }) => None,
            before => before?,
        };
        match before {
            // Rows were put again without a truncation: the newer ones count.
            Some(before) if before.last >= extent.first => {
                self.replace_extent(Some(before), before.truncated(extent.first))?;
                self.insert_extent(extent)
            }
            Some(before) if before.volume == extent.volume => {
                self.replace_extent(Some(before), Some(before.joined(extent)))
            }
            _ => self.replace_extent(None, Some(extent)),
        }
    }

    /// Changes an extent, and with it the digest of its place and the usage of its volume.
    pub(super) fn replace_extent(
        &mut self,
        old: Option<Extent>,
        new: Option<Extent>,
    ) -> Result<(), Error> {
        let is_same_row = old.map(|it| it.first) == new.map(|it| it.first);
        if !is_same_row {
            self.count_extent(old, new)?;
        }
        if let Some(old) = old {
            self.frees |= new.is_none_or(|new| new.bytes < old.bytes);
            if !is_same_row {
                self.delete(Table::Extents, &old.key());
            }
            self.change_usage(old.volume, |usage| {
                usage.extents = usage.extents.saturating_sub(1);
                usage.live = usage.live.saturating_sub(old.bytes);
            })?;
        }
        if let Some(new) = new {
            self.put(Table::Extents, &new.key(), &[&new.encode()]);
            self.change_usage(new.volume, |usage| {
                usage.extents += 1;
                usage.live = usage.live.saturating_add(new.bytes);
            })?;
        }
        Ok(())
    }

    fn count_extent(&mut self, old: Option<Extent>, new: Option<Extent>) -> Result<(), Error> {
        let [gone, come] = [old, new].map(|it| it.map(|extent| extents::mark(&extent.key())));
        let Some(Extent { place, .. }) = old.or(new) else {
            return Ok(());
        };
        let mut digest = match reader::digest(self, place, Meta::ExtentDigest) {
            // It stays damaged, and keeps the group from being opened again.
            Err(Error::CorruptRow { .. }) => return Ok(()),
            digest => digest?,
        };
        gone.inspect(|mark| digest.remove(mark));
        come.inspect(|mark| digest.add(mark));
        self.put_meta(place, Meta::ExtentDigest, &digest.encode());
        Ok(())
    }

    pub(super) fn change_usage(
        &mut self,
        volume: VolumeId,
        change: impl FnOnce(&mut Usage),
    ) -> Result<(), Error> {
        let usage = match self.usage.entry(volume) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(Usage::of(&self.view, volume)?),
        };
        if let Some(usage) = usage {
            change(usage);
        }
        Ok(())
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        for (table, key, _) in &self.changed {
            self.view.memtable.undo(self.view.version, *table, key);
        }
    }
}

impl Read for Transaction {
    fn get(&self, table: Table, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        match self.chunks.get(key).filter(|_| table == Table::Chunks) {
            Some(pieces) => visit(&pieces.concat()),
            None => return self.view.get(table, key, visit),
        }
        Ok(true)
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        if table != Table::Chunks || !self.chunks.contains_key(from) {
            return self.view.scan(table, from, to, order, visit);
        }
        let mut chunks = self.chunks.range(from.to_vec()..to.to_vec());
        let visit = |(key, pieces): (&Vec<u8>, &Vec<Bytes>)| visit(key, &pieces.concat());
        let _ = match order {
            Order::Ascending => chunks.try_for_each(visit),
            Order::Descending => chunks.rev().try_for_each(visit),
        };
        Ok(())
    }
}

//! Finds the entries and offset rows in frames that have more damage than their parity makes up for.
//!
//! Damage may hide where the next row begins, so each byte is tried as a beginning, and a row counts only by its own checksum.
//! Rows of other tables are left out, since they are right only together with the rest of their transaction.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use kelda_types::LogIndex;

use super::changes::take_row;
use super::frame::{self, BLOCK_BYTES, Block, Header};
use super::{Change, STEP_BYTES};
use crate::codec::Fixed;
use crate::directory::{File, read_pages};
use crate::keys::{self, Place, Table};
use crate::layout::layout;
use crate::rows;
use crate::salvage::FoundEntry;

/// Bytes of a key of [`Table::Heads`] and [`Table::Offsets`].
const KEY_BYTES: usize = 16;
/// No value of those tables is longer. It bounds the work for a false beginning.
const VALUE_BYTES_MAX: usize = 16 << 10;

/// The sound rows of the logs in the frames that are `lost`, by commit sequence number. `storage` is its id, if that is known.
pub(in crate::backend) fn read_remains(
    file: &File,
    storage: Option<u64>,
    lost: impl Fn(u64) -> bool,
) -> io::Result<BTreeMap<u64, Vec<Change>>> {
    let length = file.len()?;
    let is_wanted = |Block { header, .. }: &Block| {
        storage.is_none_or(|it| it == header.storage)
            && lost(header.commit_sequence)
            && (header.blocks() * BLOCK_BYTES) as u64 <= length
    };
    let mut frames: BTreeMap<(Header, u64), Vec<Block>> = BTreeMap::new();
    for start in (0..length).step_by(STEP_BYTES) {
        // The start has reported the pages that cannot be read.
        let (bytes, _) = read_pages(file, start..length.min(start + STEP_BYTES as u64));
        let places = (start..).step_by(BLOCK_BYTES);
        for (bytes, at) in bytes.chunks(BLOCK_BYTES).zip(places) {
            if let Some(block) = Block::decode_unverified(bytes).filter(is_wanted) {
                let end = at + ((block.header.blocks() - block.number) * BLOCK_BYTES) as u64;
                frames.entry((block.header, end)).or_default().push(block);
            }
        }
    }
    // A damaged header, or the rest of a torn frame, may have the same number as the frame that counts.
    let mut frames = Vec::from_iter(frames);
    frames.sort_by_key(|((header, _), blocks)| header.blocks() - blocks.len());
    let mut found = BTreeMap::new();
    for ((header, _), blocks) in frames {
        found
            .entry(header.commit_sequence)
            .or_insert_with(|| sound_rows(&frame::join(header, &blocks)));
    }
    Ok(found)
}

fn sound_rows(mut body: &[u8]) -> Vec<Change> {
    let mut found = Candidates::default();
    while let Some((_, after_one_byte)) = body.split_first() {
        let mut after_row = body;
        body = match take_row(&mut after_row) {
            Some((table, key, Some(value))) if found.add(table, key, value) => after_row,
            _ => after_one_byte,
        };
    }
    found.verified()
}

/// Rows that have the form of their table, by key. A head may reach into its chunks, so it is verified last.
#[derive(Default)]
struct Candidates<'b> {
    fronts: BTreeMap<&'b [u8], &'b [u8]>,
    chunks: BTreeMap<&'b [u8], &'b [u8]>,
    offsets: BTreeMap<&'b [u8], &'b [u8]>,
}

impl<'b> Candidates<'b> {
    /// Says whether it takes the row. A frame has the chunks of an entry after its front.
    fn add(&mut self, table: Table, key: &'b [u8], value: &'b [u8]) -> bool {
        let cut = |front: &[u8]| Some(layout(Fixed::decode(front).ok()?.total_bytes()));
        let is_small = key.len() == KEY_BYTES && value.len() <= VALUE_BYTES_MAX;
        let chunk_bytes = || {
            let (entry, number) = key.split_last_chunk()?;
            let chunks = cut(self.fronts.get(entry)?)?.chunks;
            chunks
                .get(usize::from(u16::from_be_bytes(*number)))
                .copied()
        };
        let rows = match table {
            Table::Heads if is_small && cut(value).is_some_and(|it| it.front == value.len()) => {
                &mut self.fronts
            }
            Table::Chunks if chunk_bytes() == Some(value.len()) => &mut self.chunks,
            Table::Offsets if is_small && rows::unseal(table, key, value).is_some() => {
                &mut self.offsets
            }
            _ => return false,
        };
        rows.entry(key).or_insert(value);
        true
    }

    fn verified(mut self) -> Vec<Change> {
        self.fronts.retain(|key, front| {
            let (Some(place), Some(index)) = (Place::of_key(key), keys::second(key).map(LogIndex))
            else {
                return false;
            };
            let chunk = |number| {
                let chunk = self.chunks.get(&keys::chunk(place, index, number)[..]);
                Ok(chunk.map(|it| it.to_vec()))
            };
            let entry = FoundEntry::assemble(place.group(), index, front.to_vec(), chunk);
            matches!(entry, Ok(Some(_)))
        });
        self.chunks
            .retain(|key, _| self.fronts.contains_key(&key[..KEY_BYTES]));
        let tables = Table::LOGS.into_iter();
        let tables = tables.zip([self.fronts, self.chunks, self.offsets]);
        let changes = tables.flat_map(|(table, rows)| {
            let copy = Bytes::copy_from_slice;
            rows.into_iter()
                .map(move |(key, value)| (table, copy(key), Some(copy(value))))
        });
        changes.collect()
    }
}

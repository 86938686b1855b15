//! Reads a log in pieces of bounded size, from the old file or the new storage, and summarises it for a comparison.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::ControlFlow;

use kelda_types::{LogIndex, Offset, OffsetRow};

use crate::backend::{Order, Read};
use crate::keys::{self, Place, Table};
use crate::{Entry, Error, RaftGroupState, reader};

/// Bytes of the entries of a piece, about.
const PIECE_BYTES: usize = 1 << 20;

/// A position in the log of a group.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    place: Place,
    index: LogIndex,
    end: LogIndex,
    /// The offset rows below it were read.
    offset: Offset,
}

/// Consecutive entries, and the offset rows of those that are applied.
pub(super) struct Piece {
    pub(super) entries: Vec<Entry>,
    pub(super) rows: Vec<OffsetRow>,
    pub(super) next: Cursor,
}

impl Cursor {
    /// The first entry that is not purged.
    pub(super) fn of(place: Place, state: &RaftGroupState) -> Self {
        let after = |id: Option<crate::EntryId>| LogIndex(id.map_or(0, |id| id.index.0 + 1));
        Self {
            place,
            index: after(state.purged),
            end: after(state.last),
            offset: Offset(0),
        }
    }

    pub(super) fn is_at_end(self) -> bool {
        self.index >= self.end
    }

    /// Reads at least one entry.
    pub(super) fn read(self, view: &dyn Read) -> Result<Piece, Error> {
        let place = self.place;
        let entries = reader::entries(view, place, self.index, self.end, PIECE_BYTES)?;
        let last = entries.last().ok_or(reader::missing(place, self.index))?;
        let index = LogIndex(last.id.index.0 + 1);
        let (mut rows, mut decoded) = (Vec::new(), Ok(()));
        let (from, to) = (keys::offset(place, self.offset), keys::place_end(place));
        let mut visit = |key: &[u8], value: &[u8]| match reader::decode_block(place, key, value) {
            Ok(block) if block.rows.iter().all(|row| row.index < index) => {
                // The rows of purged entries may still be there.
                rows.extend(block.rows.into_iter().filter(|row| row.index >= self.index));
                ControlFlow::Continue(())
            }
            other => {
                decoded = other.map(drop);
                ControlFlow::Break(())
            }
        };
        view.scan(Table::Offsets, &from, &to, Order::Ascending, &mut visit)?;
        decoded?;
        let offset = rows.last().map_or(self.offset, OffsetRow::end_offset);
        let next = Self {
            index,
            offset,
            ..self
        };
        Ok(Piece {
            entries,
            rows,
            next,
        })
    }
}

/// Hashes of all that a group stores. They do not depend on where its log was cut into pieces.
pub(super) struct Summary {
    state: DefaultHasher,
    entries: DefaultHasher,
    rows: DefaultHasher,
}

impl Summary {
    pub(super) fn of(state: &RaftGroupState) -> Self {
        let RaftGroupState {
            vote,
            last,
            purged,
            snapshot,
            applied,
            state_rows,
        } = state;
        let mut state = DefaultHasher::new();
        (vote, last, purged, snapshot, applied, state_rows).hash(&mut state);
        Self {
            state,
            entries: DefaultHasher::new(),
            rows: DefaultHasher::new(),
        }
    }

    pub(super) fn add(&mut self, piece: &Piece) {
        for entry in &piece.entries {
            (entry.id, entry.kind as u8, &entry.header).hash(&mut self.entries);
            for part in &entry.parts {
                // Reading the part has verified its bytes by this checksum.
                (part.bytes.len(), part.crc32c).hash(&mut self.entries);
            }
        }
        for row in &piece.rows {
            (row.base_offset, row.record_count, row.index, row.part).hash(&mut self.rows);
            (row.append_time_ms, row.max_timestamp_ms, row.end_bytes).hash(&mut self.rows);
        }
    }

    fn hashes(&self) -> [u64; 3] {
        [&self.state, &self.entries, &self.rows].map(DefaultHasher::finish)
    }
}

impl PartialEq for Summary {
    fn eq(&self, other: &Self) -> bool {
        self.hashes() == other.hashes()
    }
}

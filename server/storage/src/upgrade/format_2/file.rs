//! Reads the database of format 2. Its entries, offset rows, state rows and rows of `meta` have the bytes that they have today.
//!
//! | only there | meaning |
//! |---|---|
//! | table `pending`, no. 5 | under a group: 1, its purged rows are not all deleted yet; 2, it is deleted, except its vote |
//! | row `census` of `format` | counts the rows of `meta` by their keys, and those of `pending` by key and value |
//! | row `occupied` of `format` | u64: an estimate on the high side of the bytes that the rows take |

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::FORMAT;
use crate::backend::{self, Read, Row, SingleFile};
use crate::keys::{CENSUS_KEY, FORMAT_KEY, KEYS_END, Meta, Place, Table};
use crate::rows::{self, Digest};
use crate::{Error, RaftGroupState, reader};

const PENDING: &str = "pending";
/// The table that has the number of `pending` today. Checksums cover that number.
const PENDING_NUMBER: Table = Table::Extents;
const PENDING_DELETE: [u8; 1] = [2];
const OCCUPIED_KEY: &[u8] = b"occupied";

pub(super) struct OldFile {
    file: SingleFile,
    /// Every group that has a row.
    pub(super) places: Vec<Place>,
    deleted: BTreeSet<Place>,
    /// Entries of all logs.
    pub(super) entry_count: u64,
    /// At least the bytes that a copy of the live rows takes. The file may be much larger, since it hardly shrinks.
    pub(super) data_bytes: u64,
}

impl OldFile {
    /// Opens the database, and checks that no group has vanished from it. Blocks.
    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let file = SingleFile::open(path)?;
        let format_row = |key| file.read(|view| backend::get(view, Table::Format, key));
        if format_row(FORMAT_KEY)?.as_deref() != Some(&FORMAT.to_be_bytes()) {
            return Err(Error::damaged("its format is not that of its marker"));
        }
        let pending = file.rows_of(PENDING)?;
        let census = file.read(|view| census(view, &pending))?;
        if format_row(CENSUS_KEY)?.as_deref() != Some(&census.encode()) {
            return Err(Error::damaged(
                "rows that say which Raft groups there are have gone",
            ));
        }
        let occupied = format_row(OCCUPIED_KEY)?.and_then(|row| row.try_into().ok());
        let file_bytes = fs::metadata(path).map_err(Error::unreadable)?.len();
        let deleted = pending.iter().filter(|(_, value)| *value == PENDING_DELETE);
        let deleted: BTreeSet<_> = deleted.filter_map(|(key, _)| Place::of_key(key)).collect();
        let places = file.read(reader::places)?;
        let mut entry_count = 0;
        for place in places.iter().filter(|place| !deleted.contains(place)) {
            let bounds = file.read(|view| reader::bounds(view, *place))?;
            let first = bounds.purged.map_or(0, |purged| purged.index.0 + 1);
            entry_count += bounds.end().0.saturating_sub(first);
        }
        Ok(Self {
            places,
            deleted,
            entry_count,
            data_bytes: occupied
                .map_or(file_bytes, u64::from_be_bytes)
                .min(file_bytes),
            file,
        })
    }

    /// All of a group but its log. Blocks.
    pub(super) fn state(&self, place: Place) -> Result<RaftGroupState, Error> {
        self.read(|view| {
            let vote = reader::meta(view, place, Meta::Vote)?;
            if self.deleted.contains(&place) {
                return Ok(RaftGroupState {
                    vote,
                    ..RaftGroupState::default()
                });
            }
            let bounds = reader::bounds(view, place)?;
            Ok(RaftGroupState {
                vote,
                last: bounds.last,
                purged: bounds.purged,
                snapshot: reader::meta(view, place, Meta::Snapshot)?,
                applied: reader::meta(view, place, Meta::Applied)?,
                state_rows: reader::state_rows(view, place)?,
            })
        })
    }

    /// Runs `work` on the tables. Blocks.
    pub(super) fn read<T>(
        &self,
        work: impl FnOnce(&dyn Read) -> Result<T, Error>,
    ) -> Result<T, Error> {
        self.file.read(work)
    }
}

fn census(view: &dyn Read, pending: &[Row]) -> Result<Digest, Error> {
    let mut census = Digest::default();
    for (key, _) in backend::all(view, Table::Meta, &[], &KEYS_END)? {
        census.add(&rows::seal(Table::Meta, &key, &[]));
    }
    for (key, value) in pending {
        census.add(&rows::seal(PENDING_NUMBER, key, value));
    }
    Ok(census)
}

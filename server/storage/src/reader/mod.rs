//! Reads a Raft group from a view of the tables, and verifies everything that it returns. A result ends in front of
//! missing or wrong data, and is an error if that data comes first.

mod log;
mod offsets;
mod state;

pub(super) use log::{entries, head, heads};
pub(super) use offsets::{batches, batches_of, bracket, decode_block, detached, find, floor};
pub(super) use state::{
    Bounds, Leaders, bounds, digest, leader_ends, meta, meta_id, places, state, state_rows,
};

use kelda_types::LogIndex;

use super::Error;
use super::keys::Place;

/// Items up to the first that is damaged; its error, if there are none.
pub(super) fn up_to_damage<T>(
    items: impl IntoIterator<Item = Result<T, Error>>,
) -> Result<Vec<T>, Error> {
    let mut found = Vec::new();
    for item in items {
        match item {
            Ok(item) => found.push(item),
            Err(error) if error.is_corrupt() && !found.is_empty() => break,
            Err(error) => return Err(error),
        }
    }
    Ok(found)
}

pub(super) fn corrupt(place: Place, index: LogIndex) -> Error {
    let group = place.group();
    Error::Corrupt { group, index }
}

pub(super) fn missing(place: Place, index: LogIndex) -> Error {
    let group = place.group();
    Error::Missing { group, index }
}

pub(super) fn corrupt_row(place: Place, row: &'static str) -> Error {
    let group = place.group();
    Error::CorruptRow { group, row }
}

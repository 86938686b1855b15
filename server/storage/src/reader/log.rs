//! Reading entries.

use std::ops::ControlFlow;

use bytes::Bytes;
use kelda_types::LogIndex;

use super::{bounds, corrupt, missing, up_to_damage};
use crate::Error;
use crate::backend::{self, Order, Read};
use crate::codec::{self, Fixed, Head, Malformed};
use crate::keys::{self, Place, Table};
use crate::types::{Entry, EntryHead};

/// Most heads fetched by one scan, so that its rows stay small in memory.
const HEADS_MAX: usize = 4096;
/// Memory reserved at once for an entry.
const CHUNKS_RESERVE_MAX: usize = 16 << 20;

/// Entries of `[from, to)`, at least one if `from` is in the log, at most about `bytes_max` bytes.
pub(crate) fn entries(
    view: &dyn Read,
    place: Place,
    from: LogIndex,
    to: LogIndex,
    bytes_max: usize,
) -> Result<Vec<Entry>, Error> {
    let fronts = fronts(view, place, from, to, HEADS_MAX, bytes_max)?;
    up_to_damage(fronts.into_iter().map(|(index, front)| {
        let encoded = whole(view, place, index, front)?;
        let entry = codec::decode_entry(place.group(), index, &encoded);
        entry.map_err(|Malformed(_)| corrupt(place, index))
    }))
}

/// Heads of the entries of `[from, to)`, at most `entries_max`.
pub(crate) fn heads(
    view: &dyn Read,
    place: Place,
    from: LogIndex,
    to: LogIndex,
    entries_max: usize,
) -> Result<Vec<EntryHead>, Error> {
    let limit = entries_max.min(HEADS_MAX);
    let heads =
        fronts(view, place, from, to, limit, usize::MAX).and_then(|fronts| {
            let fronts = fronts.into_iter();
            up_to_damage(fronts.map(|(index, front)| {
                Ok(decode_head(view, place, index, front)?.into_entry_head())
            }))
        });
    match heads {
        Err(error) if error.is_corrupt() => {
            Ok(vec![unapplied_head(view, place, from)?.ok_or(error)?])
        }
        heads => heads,
    }
}

/// The copy of a head in [`Table::Unapplied`]. Its failure is not reported as damage: a caller would conclude from that that
/// the entry has taken no offsets.
fn unapplied_head(
    view: &dyn Read,
    place: Place,
    index: LogIndex,
) -> Result<Option<EntryHead>, Error> {
    let decode = |copy: Vec<u8>| {
        let head = codec::decode_head(place.group(), index, &copy.into());
        head.map(Head::into_entry_head)
            .map_err(|Malformed(_)| corrupt(place, index))
    };
    backend::get(view, Table::Unapplied, &keys::head(place, index))
        .and_then(|copy| copy.map(decode).transpose())
        .map_err(|error| Error::Unavailable(std::io::Error::other(error).into()))
}

/// Head of the entry at `index`, if there is one.
pub(crate) fn head(
    view: &(impl Read + ?Sized),
    place: Place,
    index: LogIndex,
) -> Result<Option<Head>, Error> {
    let front = backend::get(view, Table::Heads, &keys::head(place, index))?;
    front
        .map(|front| decode_head(view, place, index, front))
        .transpose()
}

/// Fronts of consecutive entries from `from` on.
fn fronts(
    view: &dyn Read,
    place: Place,
    from: LogIndex,
    to: LogIndex,
    entries_max: usize,
    bytes_max: usize,
) -> Result<Vec<(LogIndex, Vec<u8>)>, Error> {
    let bounds = bounds(view, place)?;
    let to = to.min(bounds.end());
    if from >= to || !bounds.holds(from) {
        return Ok(Vec::new());
    }
    let mut fronts = Vec::new();
    let mut bytes = 0usize;
    let mut next = from;
    let (low, high) = (keys::head(place, from), keys::head(place, to));
    let scanned = view.scan(
        Table::Heads,
        &low,
        &high,
        Order::Ascending,
        &mut |key, value| {
            if keys::second(key) != Some(next.0) {
                return ControlFlow::Break(());
            }
            let total = Fixed::decode(value).map_or(value.len(), Fixed::total_bytes);
            if !fronts.is_empty() && bytes.saturating_add(total) > bytes_max {
                return ControlFlow::Break(());
            }
            bytes = bytes.saturating_add(total);
            fronts.push((next, value.to_vec()));
            next = LogIndex(next.0 + 1);
            if fronts.len() >= entries_max {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        },
    );
    if fronts.is_empty() {
        scanned?;
        return Err(missing(place, next));
    }
    Ok(fronts)
}

fn decode_head(
    view: &(impl Read + ?Sized),
    place: Place,
    index: LogIndex,
    front: Vec<u8>,
) -> Result<Head, Error> {
    let bytes = fixed(place, index, &front)?.head_bytes();
    let encoded = complete(view, place, index, front, bytes)?;
    codec::decode_head(place.group(), index, &encoded).map_err(|Malformed(_)| corrupt(place, index))
}

pub(super) fn whole(
    view: &dyn Read,
    place: Place,
    index: LogIndex,
    front: Vec<u8>,
) -> Result<Bytes, Error> {
    let bytes = fixed(place, index, &front)?.total_bytes();
    complete(view, place, index, front, bytes)
}

fn fixed(place: Place, index: LogIndex, front: &[u8]) -> Result<Fixed, Error> {
    Fixed::decode(front).map_err(|Malformed(_)| corrupt(place, index))
}

/// Adds chunks to the front of an entry until at least `bytes` are there.
fn complete(
    view: &(impl Read + ?Sized),
    place: Place,
    index: LogIndex,
    mut encoded: Vec<u8>,
    bytes: usize,
) -> Result<Bytes, Error> {
    if encoded.len() < bytes {
        // Wrong lengths in a damaged front must not reserve memory for bytes that are not there.
        let mut number = 0;
        let (low, high) = (
            keys::chunk(place, index, 0),
            keys::chunk(place, index, u16::MAX),
        );
        view.scan(
            Table::Chunks,
            &low,
            &high,
            Order::Ascending,
            &mut |key, value| {
                if number == 0 {
                    encoded
                        .reserve_exact(bytes.min(CHUNKS_RESERVE_MAX).saturating_sub(encoded.len()));
                }
                if key != keys::chunk(place, index, number) {
                    return ControlFlow::Break(());
                }
                number += 1;
                encoded.extend_from_slice(value);
                if encoded.len() < bytes {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            },
        )?;
        if encoded.len() < bytes {
            return Err(missing(place, index));
        }
    }
    // Without spare capacity, since a response counts the memory of an entry by its length.
    Ok(encoded.into_boxed_slice().into())
}

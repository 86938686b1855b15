//! The rows beside the log: bounds, vote, snapshot, applied state and the state machine's rows.

use std::ops::ControlFlow;

use bytes::Bytes;
use kelda_types::LogIndex;

use super::corrupt_row;
use crate::Error;
use crate::backend::{Order, Read, check_extents};
use crate::keys::{self, KEYS_END, Meta, Place, Table};
use crate::rows::{self, Digest};
use crate::types::{EntryId, RaftGroupState};

/// The part of a log that is there.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bounds {
    pub(crate) purged: Option<EntryId>,
    pub(crate) last: Option<EntryId>,
}

impl Bounds {
    /// Where the log ends (exclusive).
    pub(crate) fn end(self) -> LogIndex {
        LogIndex(self.last.map_or(0, |last| last.index.0 + 1))
    }

    pub(super) fn holds(self, index: LogIndex) -> bool {
        self.purged.is_none_or(|purged| purged.index < index) && index < self.end()
    }
}

/// A verified meta row.
pub(crate) fn meta(
    view: &(impl Read + ?Sized),
    place: Place,
    kind: Meta,
) -> Result<Option<Bytes>, Error> {
    let key = keys::meta(place, kind);
    let mut found = None;
    view.get(Table::Meta, &key, &mut |value| {
        found = Some(rows::unseal(Table::Meta, &key, value).map(Bytes::copy_from_slice));
    })?;
    found
        .map(|body| body.ok_or_else(|| corrupt_row(place, kind.name())))
        .transpose()
}

pub(crate) fn meta_id(
    view: &(impl Read + ?Sized),
    place: Place,
    kind: Meta,
) -> Result<Option<EntryId>, Error> {
    meta(view, place, kind)?
        .map(|body| rows::decode_id(&body).ok_or_else(|| corrupt_row(place, kind.name())))
        .transpose()
}

/// Where the log begins and ends.
pub(crate) fn bounds(view: &(impl Read + ?Sized), place: Place) -> Result<Bounds, Error> {
    Ok(Bounds {
        purged: meta_id(view, place, Meta::Purged)?,
        last: meta_id(view, place, Meta::Last)?,
    })
}

/// The last entry of each leader but the newest, ascending.
pub(crate) fn leader_ends(
    view: &(impl Read + ?Sized),
    place: Place,
) -> Result<Vec<EntryId>, Error> {
    let body = meta(view, place, Meta::LeaderEnds)?.unwrap_or_default();
    let ids = body.chunks(rows::ID_BYTES).map(rows::decode_id);
    let ids: Option<_> = ids.collect();
    ids.ok_or_else(|| corrupt_row(place, Meta::LeaderEnds.name()))
}

/// Tells the id of an entry without reading it.
pub(crate) struct Leaders(Vec<EntryId>);

impl Leaders {
    pub(crate) fn of(view: &dyn Read, place: Place) -> Result<Self, Error> {
        let mut ends = leader_ends(view, place)?;
        ends.extend(meta_id(view, place, Meta::Last)?);
        Ok(Self(ends))
    }

    /// For an entry that is not purged; `None` behind the log.
    pub(crate) fn id_at(&self, index: LogIndex) -> Option<EntryId> {
        let end = self
            .0
            .get(self.0.partition_point(|end| end.index < index))?;
        Some(EntryId { index, ..*end })
    }
}

/// Everything that a group needs to start. Reads no entry.
pub(crate) fn state(view: &dyn Read, place: Place) -> Result<RaftGroupState, Error> {
    if meta(view, place, Meta::Lost)?.is_some() {
        return Err(Error::Lost(place.group()));
    }
    check_extents(view, place)?;
    leader_ends(view, place)?;
    let bounds = bounds(view, place)?;
    Ok(RaftGroupState {
        vote: meta(view, place, Meta::Vote)?,
        last: bounds.last,
        purged: bounds.purged,
        snapshot: meta(view, place, Meta::Snapshot)?,
        applied: meta(view, place, Meta::Applied)?,
        state_rows: state_rows(view, place)?,
    })
}

/// Number and checksum of the rows that there have to be.
pub(crate) fn digest(
    view: &(impl Read + ?Sized),
    place: Place,
    kind: Meta,
) -> Result<Digest, Error> {
    let Some(body) = meta(view, place, kind)? else {
        return Ok(Digest::default());
    };
    Digest::decode(&body).ok_or_else(|| corrupt_row(place, kind.name()))
}

/// The verified rows of a state machine, in ascending order of key.
pub(crate) fn state_rows(view: &dyn Read, place: Place) -> Result<Vec<(Bytes, Bytes)>, Error> {
    let mut found = Vec::new();
    let mut counted = Digest::default();
    let mut intact = true;
    let (from, to) = (keys::place(place), keys::place_end(place));
    view.scan(
        Table::State,
        &from,
        &to,
        Order::Ascending,
        &mut |key, value| match (
            key.get(from.len()..),
            rows::unseal(Table::State, key, value),
        ) {
            (Some(name), Some(body)) => {
                counted.add(value);
                found.push((Bytes::copy_from_slice(name), Bytes::copy_from_slice(body)));
                ControlFlow::Continue(())
            }
            _ => {
                intact = false;
                ControlFlow::Break(())
            }
        },
    )?;
    if !intact || counted != digest(view, place, Meta::StateDigest)? {
        return Err(corrupt_row(place, "a row of the state machine"));
    }
    Ok(found)
}

/// Places that groups have, without reading their logs.
pub(crate) fn places(view: &dyn Read) -> Result<Vec<Place>, Error> {
    let mut places = Vec::new();
    let mut low = Vec::new();
    loop {
        let mut found = None;
        view.scan(
            Table::Meta,
            &low,
            &KEYS_END,
            Order::Ascending,
            &mut |key, _| {
                found = Place::of_key(key);
                ControlFlow::Break(())
            },
        )?;
        let Some(place) = found else {
            return Ok(places);
        };
        places.push(place);
        low = keys::place_end(place).to_vec();
    }
}

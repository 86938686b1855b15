//! What each kind of operation writes.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use kelda_types::{LogIndex, OffsetRow};

use crate::Error;
use crate::backend::{self, Transaction};
use crate::codec;
use crate::keys::{self, Meta, Place, Table};
use crate::layout::layout;
use crate::queue::{Change, Operation};
use crate::reader;
use crate::rows;
use crate::types::{Applied, CommitReport, Entry, EntryId};

/// Writes one operation into the transaction and counts it.
pub(super) fn write(
    write: &mut Transaction,
    operation: &Operation,
    report: &mut CommitReport,
) -> Result<(), Error> {
    let Some((group, change)) = &operation.change else {
        return Ok(());
    };
    let place = group.place;
    match change {
        Change::Append(entries) => {
            note_leader_ends(write, place, entries)?;
            for entry in entries {
                report.bytes += append(write, place, entry) as u64;
                report.entries += 1;
            }
            if let Some(last) = entries.last() {
                put_id(write, place, Meta::Last, last.id);
            }
        }
        Change::Vote(vote) => write.put_meta(place, Meta::Vote, vote),
        Change::Truncate(from) => truncate(write, place, *from)?,
        Change::Purge { upto, snapshot, .. } => purge(write, place, *upto, snapshot)?,
        Change::Apply { applied, .. } => apply(write, place, applied)?,
        Change::Install {
            applied,
            upto,
            snapshot,
        } => {
            apply(write, place, applied)?;
            purge(write, place, *upto, snapshot)?;
        }
        Change::Delete { vote } => {
            write.delete_place(place)?;
            if let Some(vote) = vote {
                write.put_meta(place.next(), Meta::Vote, vote);
            }
        }
    }
    Ok(())
}

fn note_leader_ends(
    write: &mut Transaction,
    place: Place,
    entries: &[Arc<Entry>],
) -> Result<(), Error> {
    let mut before = reader::meta_id(write, place, Meta::Last)?;
    for Entry { id, .. } in entries.iter().map(Arc::as_ref) {
        let end = before.replace(*id);
        if let Some(end) = end.filter(|end| (end.term, end.leader) != (id.term, id.leader)) {
            change_leader_ends(write, place, |ends| ends.push(end))?;
        }
    }
    Ok(())
}

fn change_leader_ends(
    write: &mut Transaction,
    place: Place,
    change: impl FnOnce(&mut Vec<EntryId>),
) -> Result<(), Error> {
    let mut ends = reader::leader_ends(write, place)?;
    let count = ends.len();
    change(&mut ends);
    if ends.len() != count {
        let body: Vec<u8> = ends.into_iter().flat_map(rows::encode_id).collect();
        write.put_meta(place, Meta::LeaderEnds, &body);
    }
    Ok(())
}

/// Returns the bytes of the encoded entry.
fn append(write: &mut Transaction, place: Place, entry: &Entry) -> usize {
    let head = Bytes::from(codec::encode_head(place.group(), entry));
    let index = entry.id.index;
    if !entry.parts.is_empty() {
        write.put(Table::Unapplied, &keys::head(place, index), &[&head]);
    }
    let parts = entry.parts.iter().map(|part| part.bytes.clone());
    let mut rest: VecDeque<Bytes> = std::iter::once(head).chain(parts).collect();
    let total = rest.iter().map(Bytes::len).sum();
    let layout = layout(total);
    let front = take(&mut rest, layout.front);
    let front: Vec<&[u8]> = front.iter().map(Bytes::as_ref).collect();
    write.put(Table::Heads, &keys::head(place, index), &front);
    for (number, bytes) in (0u16..).zip(layout.chunks) {
        write.put_chunk(&keys::chunk(place, index, number), take(&mut rest, bytes));
    }
    total
}

/// Takes so many bytes from the front of pieces that stand back to back.
fn take(pieces: &mut VecDeque<Bytes>, mut bytes: usize) -> Vec<Bytes> {
    let mut taken = Vec::new();
    while bytes > 0
        && let Some(mut piece) = pieces.pop_front()
    {
        if piece.len() > bytes {
            pieces.push_front(piece.split_off(bytes));
        }
        bytes -= piece.len();
        taken.push(piece);
    }
    taken
}

fn truncate(write: &mut Transaction, place: Place, from: LogIndex) -> Result<(), Error> {
    write.truncate(place, from)?;
    let bounds = reader::bounds(write, place)?;
    if bounds.end() <= from {
        return Ok(());
    }
    let before = from.0.checked_sub(1).map(LogIndex);
    let last = match (before, bounds.purged) {
        (Some(before), Some(purged)) if before <= purged.index => Some(purged),
        (Some(before), _) => match reader::head(write, place, before) {
            Err(error) if error.is_corrupt() => reader::Leaders::of(write, place)?.id_at(before),
            head => head?.map(|head| head.id),
        },
        (None, purged) => purged,
    };
    change_leader_ends(write, place, |ends| {
        ends.retain(|end| Some(end.index) < before);
    })?;
    match last {
        Some(last) => put_id(write, place, Meta::Last, last),
        None => write.delete(Table::Meta, &keys::meta(place, Meta::Last)),
    }
    Ok(())
}

fn purge(
    write: &mut Transaction,
    place: Place,
    upto: EntryId,
    snapshot: &Bytes,
) -> Result<(), Error> {
    let bounds = reader::bounds(write, place)?;
    write.put_meta(place, Meta::Snapshot, snapshot);
    if bounds
        .purged
        .is_some_and(|purged| purged.index >= upto.index)
    {
        return Ok(());
    }
    put_id(write, place, Meta::Purged, upto);
    change_leader_ends(write, place, |ends| {
        ends.retain(|end| end.index > upto.index);
    })?;
    if bounds.end() <= upto.index {
        put_id(write, place, Meta::Last, upto);
    }
    write.purge(place, upto.index)
}

fn apply(write: &mut Transaction, place: Place, applied: &Applied) -> Result<(), Error> {
    write.put_meta(place, Meta::Applied, &applied.state);
    let mut rest = applied.rows.as_slice();
    while !rest.is_empty() {
        let mut length = 1;
        while length < rest.len() && rows::joins_block(&rest[..length], &rest[length]) {
            length += 1;
        }
        let (block, behind) = rest.split_at(length);
        put_block(write, place, block);
        rest = behind;
    }
    for index in &applied.entries_without_rows {
        write.delete(Table::Unapplied, &keys::head(place, *index));
    }
    if applied.state_rows.is_empty() {
        return Ok(());
    }
    let mut digest = reader::digest(write, place, Meta::StateDigest)?;
    // Only the last value of a row counts.
    let mut state_rows = Vec::from_iter(applied.state_rows.iter().rev());
    state_rows.sort_by_key(|(name, _)| name);
    state_rows.dedup_by_key(|(name, _)| name);
    for (name, value) in state_rows {
        let key = keys::state(place, name);
        if let Some(old) = backend::get(write, Table::State, &key)? {
            digest.remove(&old);
        }
        match value {
            Some(value) => {
                let seal = rows::seal(Table::State, &key, value);
                digest.add(&seal);
                write.put(Table::State, &key, &[&seal, value]);
            }
            None => write.delete(Table::State, &key),
        }
    }
    write.put_meta(place, Meta::StateDigest, &digest.encode());
    Ok(())
}

fn put_block(write: &mut Transaction, place: Place, block: &[OffsetRow]) {
    let Some(first) = block.first() else {
        return;
    };
    let key = keys::offset(place, first.base_offset);
    let body = rows::encode_block(block);
    let seal = rows::seal(Table::Offsets, &key, &body);
    write.put(Table::Offsets, &key, &[&seal, &body]);
    write.delete(Table::Unapplied, &keys::head(place, first.index));
}

fn put_id(write: &mut Transaction, place: Place, kind: Meta, id: EntryId) {
    write.put_meta(place, kind, &rows::encode_id(id));
}

//! Reading batches by offset, and searching the offset rows.

use std::ops::ControlFlow;

use bytes::{Bytes, BytesMut};
use kelda_types::{LogIndex, Offset, OffsetRow};

use super::{Bounds, bounds, corrupt, corrupt_row, log, missing, up_to_damage};
use crate::Error;
use crate::backend::{self, Order, Read, Visit};
use crate::codec::{self, Fixed, Head, Malformed};
use crate::keys::{self, Place, Table};
use crate::rows;
use crate::types::{BatchRead, Bracket, Search};

/// Most offset rows fetched by one scan.
const ROWS_MAX: usize = 8192;
/// An entry with so many bytes is worth a shorter result, if that saves reading it twice.
const LARGE_ENTRY_BYTES: usize = 64 << 10;

/// Batches from the one that contains `from`, or the first behind it, with bases below `to`; at least one if there is
/// one, at most about `bytes_max`.
pub(crate) fn batches(
    view: &dyn Read,
    place: Place,
    from: Offset,
    to: Offset,
    bytes_max: usize,
) -> Result<Vec<BatchRead>, Error> {
    let Some(first) = find(view, place, Search::Contains(from))? else {
        return Ok(Vec::new());
    };
    let mut wanted: Vec<OffsetRow> = Vec::new();
    let mut failed = None;
    let Some(block) = floor(view, place, first.base_offset)? else {
        return Err(corrupt_row(place, OFFSETS));
    };
    let low = keys::offset(place, block.base);
    let high = keys::offset(place, to);
    let scanned = view.scan(
        Table::Offsets,
        &low,
        &high,
        Order::Ascending,
        &mut |key, value| {
            let rows = match decode_block(place, key, value) {
                Ok(block) => block.rows,
                Err(error) => {
                    failed = Some(error);
                    return ControlFlow::Break(());
                }
            };
            for row in rows {
                if row.base_offset < first.base_offset {
                    continue;
                }
                if wanted
                    .last()
                    .is_some_and(|last| last.end_offset() != row.base_offset)
                {
                    failed = Some(corrupt_row(place, OFFSETS));
                    return ControlFlow::Break(());
                }
                let bytes = row.end_bytes.saturating_sub(first.end_bytes);
                if row.base_offset >= to
                    || wanted.len() >= ROWS_MAX
                    || !wanted.is_empty() && bytes > bytes_max as u64
                {
                    return ControlFlow::Break(());
                }
                wanted.push(row);
            }
            ControlFlow::Continue(())
        },
    );
    if wanted.is_empty() {
        scanned?;
        failed.map_or(Ok(()), Err)?;
    }
    batches_of(view, place, &wanted, bytes_max)
}

/// The batches of `rows`, as many as fit in about `bytes_max`, at least one.
pub(crate) fn batches_of(
    view: &dyn Read,
    place: Place,
    rows: &[OffsetRow],
    bytes_max: usize,
) -> Result<Vec<BatchRead>, Error> {
    let bounds = bounds(view, place)?;
    let mut open: Option<(Head, Bytes)> = None;
    // Purged since the row was read: what is found so far still holds.
    let there = rows.iter().take_while(|row| bounds.holds(row.index));
    // Bytes so far; `None` before the first batch.
    let mut taken: Option<usize> = None;
    let read = there.map(|row| {
        let (head, encoded) = match open.take() {
            Some((head, encoded)) if head.id.index == row.index => (head, encoded),
            _ => {
                let front = backend::get(view, Table::Heads, &keys::head(place, row.index))?;
                let front = front.ok_or_else(|| missing(place, row.index))?;
                if taken.is_some_and(|taken| is_for_next_read(&front, taken, bytes_max)) {
                    return Ok(None);
                }
                entry_of(view, place, row.index, front)?
            }
        };
        let part = head.part(&encoded, row.part as usize);
        let part = part.map_err(|Malformed(_)| corrupt(place, row.index))?;
        let bytes = taken.unwrap_or_default() + part.bytes.len();
        let fits = taken.replace(bytes).is_none() || bytes <= bytes_max;
        let batch = BatchRead {
            row: *row,
            header: head.header.clone(),
            part,
            buffer_bytes: Some(encoded.len()),
        };
        open = Some((head, encoded));
        Ok(fits.then_some(batch))
    });
    up_to_damage(read.map_while(Result::transpose))
}

/// Copies the batches that, with its header, are less than half of their entry. They would keep all of it alive, which no budget counts.
pub(crate) fn detached(mut batches: Vec<BatchRead>) -> Vec<BatchRead> {
    for of_entry in batches.chunk_by_mut(|a, b| a.row.index == b.row.index) {
        let bytes: usize = of_entry.iter().map(|it| it.part.bytes.len()).sum();
        let first = &of_entry[0];
        if first.header.len() + bytes >= first.buffer_bytes.unwrap_or(0) / 2 {
            continue;
        }
        let header = Bytes::copy_from_slice(&first.header);
        let mut buffer = BytesMut::with_capacity(bytes);
        for batch in of_entry {
            buffer.extend_from_slice(&batch.part.bytes);
            batch.part.bytes = buffer.split().freeze();
            (batch.header, batch.buffer_bytes) = (header.clone(), Some(bytes));
        }
    }
    batches
}

/// Whether a read that has `taken` bytes ends before this entry. An entry is read whole, however little of it fits.
fn is_for_next_read(front: &[u8], taken: usize, bytes_max: usize) -> bool {
    Fixed::decode(front).is_ok_and(|Fixed { parts, payload, .. }| {
        taken + payload > bytes_max
            && (parts == 1 || payload >= LARGE_ENTRY_BYTES && taken >= bytes_max / 2)
    })
}

fn entry_of(
    view: &dyn Read,
    place: Place,
    index: LogIndex,
    front: Vec<u8>,
) -> Result<(Head, Bytes), Error> {
    let encoded = log::whole(view, place, index, front)?;
    let head = codec::decode_head(place.group(), index, &encoded);
    let head = head.map_err(|Malformed(_)| corrupt(place, index))?;
    Ok((head, encoded))
}

/// Name of a row of the offsets table in errors.
const OFFSETS: &str = "an offset row";

/// Offset rows that stand in one row of the table.
pub(crate) struct Block {
    base: Offset,
    /// At least one.
    pub(crate) rows: Vec<OffsetRow>,
}

pub(crate) fn decode_block(place: Place, key: &[u8], value: &[u8]) -> Result<Block, Error> {
    let decode = || {
        let base = Offset(keys::second(key)?);
        let rows = rows::decode_block(base, rows::unseal(Table::Offsets, key, value)?)?;
        (!rows.is_empty()).then_some(Block { base, rows })
    };
    decode().ok_or_else(|| corrupt_row(place, OFFSETS))
}

/// The last block that begins at or below `offset`.
pub(crate) fn floor(view: &dyn Read, place: Place, offset: Offset) -> Result<Option<Block>, Error> {
    let low = keys::place(place);
    let at = keys::offset(place, offset);
    // The smallest key above `at`.
    let high = [&at[..], &[0]].concat();
    first_block(view, place, &low, &high, Order::Descending)
}

fn first_block(
    view: &dyn Read,
    place: Place,
    from: &[u8],
    to: &[u8],
    order: Order,
) -> Result<Option<Block>, Error> {
    let mut found = None;
    view.scan(Table::Offsets, from, to, order, &mut |key, value| {
        found = Some(decode_block(place, key, value));
        ControlFlow::Break(())
    })?;
    found.transpose()
}

/// The first row that matches. Fails only if that may be a lost one.
pub(crate) fn find(
    view: &dyn Read,
    place: Place,
    search: Search,
) -> Result<Option<OffsetRow>, Error> {
    let bounds = bounds(view, place)?;
    if bounds.last.is_none() {
        return Ok(None);
    }
    if let Search::Contains(offset) = search
        && let Ok(Some(block)) = floor(view, place, offset)
        && let Some(row) = block.rows.into_iter().find(|row| row.end_offset() > offset)
        && is_match(bounds, search, &row)
    {
        return Ok(Some(row));
    }
    let Bracket { before, after } = bracket(view, place, search)?;
    let first_kept = bounds.purged.map_or(0, |purged| purged.index.0 + 1);
    if after.is_some_and(|after| {
        before.is_some_and(|before| before.end_offset() == after.base_offset)
            || (after.index.0, after.part) == (first_kept, 0)
    }) {
        return Ok(after);
    }
    // A scan fails at a lost row, and says how it was lost.
    let low = keys::offset(
        place,
        before.map_or(Offset(0), |before| before.end_offset()),
    );
    let next = first_block(view, place, &low, &keys::place_end(place), Order::Ascending)?;
    // They differ if a read has failed only once.
    match next.map(|block| block.rows[0]) == after && before.and(after).is_none() {
        true => Ok(after),
        false => Err(corrupt_row(place, OFFSETS)),
    }
}

fn is_match(bounds: Bounds, search: Search, row: &OffsetRow) -> bool {
    bounds.purged.is_none_or(|purged| purged.index < row.index) && search.matches(row)
}

/// A view without the rows that are lost.
struct Readable<'v>(&'v dyn Read);

impl Read for Readable<'_> {
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        self.0.scan_readable(table, from, to, order, visit)
    }
}

/// The readable rows around the first that matches, by bisection: every field of a row is monotone in its base offset.
pub(crate) fn bracket(view: &dyn Read, place: Place, search: Search) -> Result<Bracket, Error> {
    let bounds = bounds(view, place)?;
    let matches = |row: &OffsetRow| is_match(bounds, search, row);
    let view = &Readable(view);
    let (low, high) = (keys::place(place), keys::place_end(place));
    let Some(first) = first_block(view, place, &low, &high, Order::Ascending)? else {
        return Ok(Bracket::default());
    };
    if matches(&first.rows[0]) {
        return Ok(Bracket {
            before: None,
            after: Some(first.rows[0]),
        });
    }
    let Some(last) = first_block(view, place, &low, &high, Order::Descending)? else {
        return Err(corrupt_row(place, OFFSETS));
    };
    // Blocks at or below `below` begin with a row that does not match; those at or above `above`, with one that does.
    let mut below = first.base.0;
    let mut above = last.base.0.saturating_add(1);
    let mut behind = first;
    let mut candidate = None;
    while below + 1 < above {
        let middle = below + (above - below) / 2;
        let Some(block) = floor(view, place, Offset(middle))? else {
            return Err(corrupt_row(place, OFFSETS));
        };
        if matches(&block.rows[0]) {
            above = block.base.0;
            candidate = Some(block.rows[0]);
        } else {
            below = middle;
            behind = block;
        }
    }
    let (before, within) = behind
        .rows
        .split_at(behind.rows.partition_point(|row| !matches(row)));
    Ok(Bracket {
        before: before.last().copied(),
        after: within.first().copied().or(candidate),
    })
}

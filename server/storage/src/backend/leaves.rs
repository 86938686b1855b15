//! Reads a volume by its leaves alone, so that damage to its header or tree costs no row.
//!
//! The file also has leaves that redb has replaced. Their rows are copies of live ones, unless a log was truncated: so the
//! caller checks the id of each entry.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use kelda_types::LogIndex;

use super::redb::leaf;
use super::{Order, Read, Visit};
use crate::codec::{self, Fixed};
use crate::directory::{File, PAGE_BYTES};
use crate::keys::{self, CHUNK_KEY_BYTES, Place, Table};
use crate::{Error, rows};

/// Which leaves of a volume have which rows. As a [`Read`], it passes over rows that it cannot find.
pub(crate) struct Leaves {
    file: File,
    /// Sorted.
    runs: BTreeMap<(Place, Table), Vec<Run>>,
    /// The offset of the last leaf that could not be read.
    unread: Option<u64>,
}

/// Rows of one place and table in one leaf.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Run {
    /// Index or base offset.
    first: u64,
    last: u64,
    /// The highest `last` of this run and those before it.
    reach: u64,
    offset: u64,
}

/// The place and table of a row, and its index or base offset. A leaf does not name its table.
fn classify(key: &[u8], value: &[u8]) -> Option<((Place, Table), u64)> {
    let table = match key.len() {
        CHUNK_KEY_BYTES => Table::Chunks,
        16 if rows::unseal(Table::Offsets, key, value).is_some() => Table::Offsets,
        16 if Fixed::decode(value).is_ok() => Table::Heads,
        _ => return None,
    };
    Some(((Place::of_key(key)?, table), keys::second(key)?))
}

/// Orders the copies of an entry's front: a sound head counts most, then a later term, then sound parts.
fn rank(place: Place, index: u64, front: &Bytes) -> impl Ord + use<> {
    let (group, index) = (place.group(), LogIndex(index));
    (
        codec::decode_head(group, index, front).is_ok(),
        codec::unverified_id(index, front),
        codec::decode_entry(group, index, front).is_ok(),
    )
}

impl Leaves {
    /// Reads the whole file once. Blocks.
    pub(crate) fn index(file: File) -> Self {
        let mut runs: BTreeMap<_, Vec<Run>> = BTreeMap::new();
        let (mut offset, length) = (PAGE_BYTES as u64, file.len().unwrap_or_default());
        let mut unread = None;
        while offset < length {
            let rows = leaf::rows(&file, offset).inspect_err(|_| unread = Some(offset));
            let rows = rows.unwrap_or_default();
            for (log, at) in rows.iter().filter_map(|(key, value)| classify(key, value)) {
                let runs = runs.entry(log).or_default();
                // Only the keys of offset rows are verified. Another one that is damaged must not widen a run.
                let step_max = if log.1 == Table::Offsets { u64::MAX } else { 1 };
                match runs.last_mut().filter(|run| run.offset == offset) {
                    Some(run) if at >= run.last && at - run.last <= step_max => run.last = at,
                    _ => runs.push(Run {
                        first: at,
                        last: at,
                        reach: at,
                        offset,
                    }),
                }
            }
            // The further pages of a chunk hold records, which may look like leaves. redb aligns a leaf to its size.
            let bytes = match &rows[..] {
                [(key, chunk)] if key.len() == CHUNK_KEY_BYTES => chunk.len().next_power_of_two(),
                _ => PAGE_BYTES,
            };
            let is_aligned = (offset - PAGE_BYTES as u64).is_multiple_of(bytes as u64);
            offset += if is_aligned {
                bytes.max(PAGE_BYTES)
            } else {
                PAGE_BYTES
            } as u64;
        }
        for runs in runs.values_mut() {
            runs.sort_unstable();
            let mut reach = 0;
            for run in runs {
                reach = run.last.max(reach);
                run.reach = reach;
            }
        }
        Self { file, runs, unread }
    }

    /// Whether a read error has passed, so that a new index would find more.
    pub(super) fn is_outdated(&self) -> bool {
        self.unread
            .is_some_and(|offset| leaf::rows(&self.file, offset).is_ok())
    }

    /// The places that have rows, ascending. A damaged key may add one that never was.
    pub(crate) fn places(&self) -> Vec<Place> {
        let mut places: Vec<_> = self.runs.keys().map(|(place, _)| *place).collect();
        places.dedup();
        places
    }

    /// The runs that may have rows from `low` to `high`.
    fn runs(&self, log: (Place, Table), low: u64, high: u64) -> &[Run] {
        let runs = self.runs.get(&log).map_or(&[][..], Vec::as_slice);
        let runs = &runs[runs.partition_point(|run| run.reach < low)..];
        &runs[..runs.partition_point(|run| run.first <= high)]
    }

    /// The best copy of each row from `low` to `high`.
    fn load(&self, log: (Place, Table), low: u64, high: u64) -> BTreeMap<Bytes, Bytes> {
        let (mut found, mut ambiguous) = (BTreeMap::new(), Vec::new());
        let runs = self.runs(log, low, high).iter();
        for (key, value) in
            runs.flat_map(|run| leaf::rows(&self.file, run.offset).unwrap_or_default())
        {
            let row = classify(&key, &value);
            if let Some((_, at)) = row.filter(|(of, at)| *of == log && (low..=high).contains(at)) {
                let best = found.entry(key.clone()).or_insert_with(|| value.clone());
                match log.1 {
                    _ if *best == value => {}
                    Table::Heads if rank(log.0, at, &value) > rank(log.0, at, best) => {
                        *best = value;
                    }
                    Table::Chunks => ambiguous.push(key),
                    _ => {}
                }
            }
        }
        // A chunk does not say whether it was truncated, and a rewrite would keep the wrong one for good.
        found.retain(|key, _| !ambiguous.contains(key));
        found
    }
}

impl Read for Leaves {
    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        let Some(place) = Place::of_key(from) else {
            return Ok(());
        };
        let log = (place, table);
        let mut left = keys::seconds(place, &from[..from.len().min(16)], to);
        while let Some((low, high)) = left.take().map(|it| it.into_inner()) {
            // A leaf at a time, so that memory does not grow with the range.
            let (first, last) = match (order, self.runs(log, low, high)) {
                (_, []) => break,
                (Order::Ascending, [run, ..]) => (low, run.last.min(high)),
                (Order::Descending, [.., run]) => (run.first.max(low), high),
            };
            let rows = self.load(log, first, last);
            let mut rows = rows
                .iter()
                .filter(|(key, _)| (from..to).contains(&&key[..]));
            let visit = |(key, value): (&Bytes, &Bytes)| visit(key, value);
            let (flow, rest) = match order {
                Order::Ascending => (
                    rows.try_for_each(visit),
                    (last < high).then(|| last + 1..=high),
                ),
                Order::Descending => (
                    rows.rev().try_for_each(visit),
                    (low < first).then(|| low..=first - 1),
                ),
            };
            left = rest.filter(|_| flow == ControlFlow::Continue(()));
        }
        Ok(())
    }
}

//! The readable entries, offset rows and state of one Raft group.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use kelda_types::{COUNTER_MAX, LogIndex, NodeId, Offset, OffsetRow};

use super::scan::{Scan, Span, first_key};
use super::{FoundEntry, Writer, readable};
use crate::backend::{self, Backend, Order, Read};
use crate::keys::{self, Meta, Place, Table};
use crate::{EntryId, Error, RaftGroupState, Search, reader, rows};

/// What remains of one Raft group.
pub struct Log<'a> {
    /// The rows of its state that can be read.
    pub state: RaftGroupState,
    /// Whether these are all of its state machine's rows.
    pub has_all_state_rows: bool,
    /// Whether its metadata is whole, as of the last commit that is left. Otherwise purged entries may turn up.
    pub has_metadata: bool,
    backend: &'a Backend,
    writer: &'a Writer,
    place: Place,
    scan: &'a Scan,
    /// Empty unless it [is scanned](Log::is_scanned).
    spans: Vec<&'a Span>,
    /// The lowest index that was read of each term and leader.
    leader_starts: RefCell<BTreeMap<(u64, NodeId), LogIndex>>,
}

/// Where a row is looked for: in the leaves of one file, or with `None` where a node would look.
type Source<'a> = Option<&'a Span>;

impl<'a> Log<'a> {
    pub(super) fn open(
        backend: &'a Backend,
        writer: &'a Writer,
        place: Place,
    ) -> Result<Self, Error> {
        let state = readable(backend.read(|view| reader::state(view, place)))?;
        let state = state.filter(|_| writer.has_metadata);
        let mut log = Self {
            scan: match state {
                Some(_) => &writer.recent,
                None => &writer.scan,
            },
            has_all_state_rows: true,
            has_metadata: state.is_some(),
            state: state.unwrap_or_default(),
            backend,
            writer,
            place,
            spans: Vec::new(),
            leader_starts: RefCell::default(),
        };
        if !log.has_metadata {
            log.read_state_by_rows()?;
        }
        if log.is_scanned() {
            let spans = log.scan.spans()?.get(&place.group()).into_iter().flatten();
            // An earlier life of the Raft group may have had another history.
            let is_current = |span: &&Span| span.place >= place || !log.has_metadata;
            log.spans = spans.filter(is_current).collect();
            let last = log.state.last.map(|it| ((it.term, it.leader), it.index));
            log.leader_starts.get_mut().extend(last);
        }
        Ok(log)
    }

    /// Whether it is also read from the leaves of the volumes. Then entries may turn up that were replaced.
    pub fn is_scanned(&self) -> bool {
        !self.has_metadata || self.writer.has_lost_commits
    }

    fn read_state_by_rows(&mut self) -> Result<(), Error> {
        let meta = |kind| self.read(None, |view, place| reader::meta(view, place, kind));
        let id = |kind| self.read(None, |view, place| reader::meta_id(view, place, kind));
        let mut state = RaftGroupState {
            // Without the metadata, nothing shows whether the write-ahead log has its newest frames.
            last: id(Meta::Last)?.filter(|_| self.writer.has_metadata),
            purged: id(Meta::Purged)?,
            snapshot: meta(Meta::Snapshot)?,
            applied: meta(Meta::Applied)?,
            ..RaftGroupState::default()
        };
        let has_digest = self.writer.has_metadata || meta(Meta::StateDigest)?.is_some();
        let all = self.read(None, |view, place| {
            let (low, high) = (keys::place(place), keys::place_end(place));
            let mut keep = |key: &[u8], value: &[u8]| {
                let name = key.strip_prefix(&low).map(Bytes::copy_from_slice);
                let body = rows::unseal(Table::State, key, value).map(Bytes::copy_from_slice);
                state.state_rows.extend(name.zip(body));
                ControlFlow::Continue(())
            };
            view.scan(Table::State, &low, &high, Order::Ascending, &mut keep)?;
            reader::state_rows(view, place).map(Some)
        })?;
        (self.state, self.has_all_state_rows) = (state, has_digest && all.is_some());
        Ok(())
    }

    /// The index after its last entry; `None` if entries may have been lost without a trace.
    pub fn end(&self) -> Option<LogIndex> {
        let end = self.state.last.map(|last| last.index.0 + 1);
        let end = end.or(self.has_metadata.then_some(0));
        end.filter(|_| !self.writer.has_lost_commits).map(LogIndex)
    }

    /// The first entry at or after `from` whose head is sound.
    pub fn entry_from(&self, from: LogIndex) -> Result<Option<FoundEntry>, Error> {
        let after = |id: Option<EntryId>| {
            id.filter(|_| self.has_metadata)
                .map_or(0, |it| it.index.0 + 1)
        };
        let end = self.end().map_or(COUNTER_MAX, |it| it.0);
        let mut index = from.0.max(after(self.state.purged));
        while index < end {
            if let Some(entry) = self.entry(LogIndex(index))?
                && !(self.is_scanned() && self.was_truncated(entry.head.id))
            {
                return Ok(Some(entry));
            }
            index += 1;
            if self.is_scanned() && index >= after(self.state.last) {
                index = self.lowest_key(Table::Heads, index)?.unwrap_or(end);
            }
        }
        Ok(None)
    }

    /// A truncation leaves its entries in their volume. They show by coming after an entry of a later leader.
    fn was_truncated(&self, id: EntryId) -> bool {
        let (mut starts, leader) = (self.leader_starts.borrow_mut(), (id.term, id.leader));
        let start = starts.entry(leader).or_insert(id.index);
        *start = id.index.min(*start);
        starts
            .range(leader..)
            .skip(1)
            .any(|(_, start)| *start <= id.index)
    }

    fn entry(&self, index: LogIndex) -> Result<Option<FoundEntry>, Error> {
        let mut copies = Vec::new();
        for source in self.sources(Table::Heads, index.0) {
            let front = self.read(source, |view, place| {
                backend::get(view, Table::Heads, &keys::head(place, index))
            })?;
            let chunk = |number| {
                self.read(source, |view, place| {
                    backend::get(view, Table::Chunks, &keys::chunk(place, index, number))
                })
            };
            let (group, front) = (self.place.group(), front.unwrap_or_default());
            copies.extend(FoundEntry::assemble(group, index, front, chunk)?);
        }
        if copies.is_empty() {
            // An entry that is not applied yet has a spare head.
            let head = self.read(None, |view, place| {
                Ok(reader::heads(view, place, index, LogIndex(index.0 + 1), 1)?.pop())
            })?;
            copies.extend(head.map(FoundEntry::without_parts));
        }
        Ok(copies.into_iter().max_by_key(FoundEntry::rank))
    }

    /// The next readable offset rows, ascending; none at the end. `from` is where an entry or the previous result ends.
    pub fn rows_from(&self, from: Offset) -> Result<Vec<OffsetRow>, Error> {
        let mut next = Some(from.0);
        while let Some(base) = next.filter(|base| *base < COUNTER_MAX) {
            let block = self.read_any(self.sources(Table::Offsets, base), |view, place| {
                let key = keys::offset(place, Offset(base));
                let value = backend::get(view, Table::Offsets, &key)?;
                value
                    .map(|it| reader::decode_block(place, &key, &it))
                    .transpose()
            })?;
            if let Some(block) = block {
                return Ok(block.rows);
            }
            if !self.is_scanned() {
                let after = self.read(None, |view, place| {
                    Ok(reader::bracket(view, place, Search::Contains(from))?.after)
                })?;
                return Ok(Vec::from_iter(after));
            }
            next = self.lowest_key(Table::Offsets, base + 1)?;
        }
        Ok(Vec::new())
    }

    /// The lowest index or base offset from `from` on that any source has.
    fn lowest_key(&self, table: Table, from: u64) -> Result<Option<u64>, Error> {
        let mut lowest = None;
        for source in self.spans.iter().copied().map(Some).chain([None]) {
            if source.is_none_or(|it| it.overlaps(table, from..=lowest.unwrap_or(u64::MAX))) {
                let first = self.read(source, |view, place| {
                    first_key(view, table, place, from, Order::Ascending)
                })?;
                lowest = lowest.into_iter().chain(first).min();
            }
        }
        Ok(lowest)
    }

    fn sources(&self, table: Table, at: u64) -> impl Iterator<Item = Source<'a>> {
        let spans = self.spans.iter().copied();
        let spans = spans.filter(move |it| it.overlaps(table, at..=at));
        spans.map(Some).chain([None])
    }

    fn read_any<T>(
        &self,
        mut sources: impl Iterator<Item = Source<'a>>,
        work: impl Fn(&dyn Read, Place) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        sources
            .find_map(|source| self.read(source, &work).transpose())
            .transpose()
    }

    /// Damage counts as absence.
    fn read<T>(
        &self,
        source: Source<'_>,
        work: impl FnOnce(&dyn Read, Place) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let found = match source {
            None => self.backend.read(|view| work(view, self.place)),
            Some(span) => {
                let leaves = self.scan.leaves(&span.file);
                leaves.and_then(|leaves| work(&*leaves, span.place))
            }
        };
        readable(found).map(Option::flatten)
    }
}

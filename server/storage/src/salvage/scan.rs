//! Finds the logs in a writer's files without extents, from the leaves of each file.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::fs;
use std::ops::{ControlFlow, RangeInclusive};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kelda_types::{CATALOG_GROUP, RaftGroupId};

use super::readable;
use crate::Error;
use crate::backend::{Leaves, Order, Read, storage_of};
use crate::directory::{Directory as _, File, Files};
use crate::keys::{self, Place, Table};

/// Files whose index stays in memory. Another one is scanned again for each Raft group that it has rows of.
const OPEN_MAX: usize = 64;
/// Only the newest of them are replaced: each Raft group goes through the files in the same order.
const REPLACED: usize = 8;

type Spans = BTreeMap<RaftGroupId, Vec<Span>>;

/// The redb files of one writer. Nothing is read until it is needed.
pub(super) struct Scan {
    dir: PathBuf,
    /// Files that are left out.
    pub(super) skipped: Vec<PathBuf>,
    spans: OnceCell<Spans>,
    open: RefCell<Vec<(Rc<str>, Rc<Leaves>)>>,
}

/// The rows of one place in one file, dead ones included.
pub(super) struct Span {
    pub(super) file: Rc<str>,
    pub(super) place: Place,
    indexes: Option<RangeInclusive<u64>>,
    offsets: Option<RangeInclusive<u64>>,
}

impl Scan {
    pub(super) fn new(dir: &Path, skipped: Vec<PathBuf>) -> Self {
        Self {
            dir: dir.to_owned(),
            skipped,
            spans: OnceCell::new(),
            open: RefCell::default(),
        }
    }

    /// Leaves out the volumes of other storages, and returns the newest of this one. Without metadata, its id is the one that
    /// most volumes have.
    pub(super) fn skip_foreign(&mut self, storage: Option<u64>) -> Option<PathBuf> {
        let mut by_id: BTreeMap<u64, Vec<PathBuf>> = BTreeMap::new();
        // The scan itself reports errors.
        for name in self.files().unwrap_or_default() {
            if let Some(id) = self.file(&name).ok().and_then(|file| storage_of(&file)) {
                by_id.entry(id).or_default().push(self.dir.join(&*name));
            }
        }
        let largest = by_id.iter().max_by_key(|(_, it)| (it.len(), it.last()));
        let storage = storage.or(largest.map(|(id, _)| *id));
        let mut own = by_id.remove(&storage?).unwrap_or_default();
        self.skipped.extend(by_id.into_values().flatten());
        own.pop()
    }

    fn file(&self, name: &str) -> Result<File, Error> {
        let file = Files::new(&self.dir).and_then(|files| files.open_read_only(name));
        file.map_err(|error| Error::unopened(name, &error))
    }

    /// The spans of each Raft group, oldest file first.
    pub(super) fn spans(&self) -> Result<&Spans, Error> {
        if let Some(spans) = self.spans.get() {
            return Ok(spans);
        }
        let mut spans = Spans::new();
        for file in readable(self.files())?.unwrap_or_default() {
            let Some(leaves) = readable(self.leaves(&file))? else {
                continue;
            };
            // A ruined metadata database may still have the catalog's log.
            let is_volume = file.starts_with("volume-");
            for place in leaves.places() {
                if is_volume != (place.group() == CATALOG_GROUP) {
                    let span = Span::of(&*leaves, file.clone(), place)?;
                    spans.entry(place.group()).or_default().push(span);
                }
            }
        }
        Ok(self.spans.get_or_init(|| spans))
    }

    fn files(&self) -> Result<Vec<Rc<str>>, Error> {
        let unlisted = |error| Error::unopened(&self.dir.to_string_lossy(), &error);
        let mut names = Vec::new();
        for file in fs::read_dir(&self.dir).map_err(unlisted)? {
            let file = file.map_err(unlisted)?;
            let name = file.file_name().into_string().unwrap_or_default();
            if name.ends_with(".redb") && !self.skipped.contains(&file.path()) {
                names.push(name.into());
            }
        }
        names.sort();
        Ok(names)
    }

    pub(super) fn leaves(&self, name: &Rc<str>) -> Result<Rc<Leaves>, Error> {
        let mut open = self.open.borrow_mut();
        if let Some((_, leaves)) = open.iter().find(|(open, _)| open == name) {
            return Ok(leaves.clone());
        }
        let leaves = Rc::new(Leaves::index(self.file(name)?));
        if open.len() == OPEN_MAX {
            open.remove(OPEN_MAX - REPLACED);
        }
        open.push((name.clone(), leaves.clone()));
        Ok(leaves)
    }
}

impl Span {
    fn of(leaves: &dyn Read, file: Rc<str>, place: Place) -> Result<Self, Error> {
        let range = |table| {
            let end = |order| readable(first_key(leaves, table, place, 0, order));
            let (first, last) = (end(Order::Ascending)?, end(Order::Descending)?);
            let ends = first.flatten().zip(last.flatten());
            Ok::<_, Error>(ends.map(|(first, last)| first..=last))
        };
        Ok(Self {
            file,
            place,
            indexes: range(Table::Heads)?,
            offsets: range(Table::Offsets)?,
        })
    }

    /// Whether it may have rows with these indexes or base offsets.
    pub(super) fn overlaps(&self, table: Table, wanted: RangeInclusive<u64>) -> bool {
        let own = match table {
            Table::Offsets => self.offsets.as_ref(),
            _ => self.indexes.as_ref(),
        };
        own.is_some_and(|own| own.start() <= wanted.end() && wanted.start() <= own.end())
    }
}

/// The first index or base offset in this order, of those that are at least `from`.
pub(super) fn first_key(
    view: &dyn Read,
    table: Table,
    place: Place,
    from: u64,
    order: Order,
) -> Result<Option<u64>, Error> {
    let mut found = None;
    let (low, high) = (keys::pair(place, from), keys::place_end(place));
    view.scan_readable(table, &low, &high, order, &mut |key, _| {
        found = keys::second(key).filter(|at| *at >= from);
        found.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
    })?;
    Ok(found)
}

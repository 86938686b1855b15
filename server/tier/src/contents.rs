//! Reads a folder of the store without a log that describes it. Only recoveries do so (ADR 0062).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelda_proto::internal::v1::{PartitionState, TierObject};
use prost::Message;

use crate::{
    Damage, Listed, Store, StoreError, chain,
    names::{self, Name},
    notes::{self, Kind},
    object, page,
};

/// The most that S3 lists in a request.
const NAMES_AT_ONCE: usize = 1000;

/// The machine's rule for the description of a page: from its segments, generation, checksum and size.
pub type PageOf = fn(&[TierObject], u64, u32, u64) -> Option<TierObject>;

/// The objects in the folder of a topic or a partition, each with its size.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    pub folder: String,
    pub objects: BTreeMap<Name, u64>,
    pub notes: BTreeMap<(Kind, u32), u64>,
}

/// What a replica knows of its objects.
#[derive(Clone, Copy, Debug)]
pub struct Known<'a> {
    pub objects: &'a [TierObject],
    pub uploaded_end: u64,
    pub log_start: u64,
}

/// The known objects and those that continue them.
#[derive(Debug, Default)]
pub struct Extended {
    /// In ascending order: first pages, then segments. All end after the log start.
    pub objects: Vec<TierObject>,
    /// The names of those that were left out for their damage.
    pub damaged: Vec<String>,
}

/// Calls `visit` for each object below a folder.
pub async fn list_all(
    store: &dyn Store,
    folder: &str,
    mut visit: impl FnMut(Listed),
) -> Result<(), StoreError> {
    let mut after: Option<String> = None;
    loop {
        let listed = store.list(folder, after.as_deref(), NAMES_AT_ONCE).await?;
        after = listed.get(NAMES_AT_ONCE - 1).map(|it| it.name.clone());
        listed.into_iter().for_each(&mut visit);
        if after.is_none() {
            return Ok(());
        }
    }
}

impl Contents {
    pub fn new(folder: &str) -> Self {
        Self {
            folder: folder.to_owned(),
            ..Self::default()
        }
    }

    /// Ignores a foreign file.
    pub fn add(&mut self, listed: &Listed) {
        let sized = names::parse(&listed.name).map(|it| (it, listed.bytes));
        self.objects.extend(sized);
        let sized = notes::parse(&listed.name).map(|it| (it, listed.bytes));
        self.notes.extend(sized);
    }

    pub fn segments(&self) -> impl Iterator<Item = Name> {
        self.objects.keys().copied().filter(|it| !it.is_page)
    }

    /// The highest `inherited_count` of the notes of a kind.
    pub fn newest(&self, kind: Kind) -> Option<u32> {
        let (key, _) = self.notes.range((kind, 0)..=(kind, u32::MAX)).next_back()?;
        Some(key.1)
    }

    /// Leaves one history of those that overlap, and returns the number of the other segments that overlap it.
    ///
    /// A copy of the cluster, such as a rehearsal, uploads in a later generation than its original. Only an owner of the store
    /// notes its log start, and so proves that it has replaced the earlier clusters. Otherwise the longer history counts.
    /// `own_count` is the `inherited_count` of a cluster whose history is chosen already.
    pub fn keep_one_history(&mut self, own_count: u32) -> usize {
        let mut rivals = 0;
        while let Some(count) = self.segments().map(|it| it.inherited_count()).max()
            && count != own_count
            && !self.notes.contains_key(&(Kind::Start, count))
        {
            let (newest, older): (Vec<_>, Vec<_>) = self
                .segments()
                .partition(|it| it.inherited_count() == count);
            let end = |all: &[Name]| all.iter().map(|it| it.end_offset).max();
            if end(&older) <= end(&newest) {
                let start = newest.iter().map(|it| it.start_offset).min();
                return rivals
                    + older
                        .iter()
                        .filter(|it| Some(it.start_offset) >= start)
                        .count();
            }
            rivals += newest.len();
            self.objects.retain(|it, _| it.inherited_count() < count);
        }
        rivals
    }

    /// The name of the newest note of a kind, if it is damaged.
    pub async fn damaged_note(
        &self,
        store: &dyn Store,
        kind: Kind,
    ) -> Result<Option<String>, StoreError> {
        let is_damaged = self.note::<()>(store, kind).await?.is_none();
        Ok(self
            .newest(kind)
            .filter(|_| is_damaged)
            .map(|it| kind.name(&self.folder, it)))
    }

    /// The newest note of a kind, unless it is damaged.
    pub async fn note<M: Message + Default>(
        &self,
        store: &dyn Store,
        kind: Kind,
    ) -> Result<Option<M>, StoreError> {
        let Some(count) = self.newest(kind) else {
            return Ok(None);
        };
        let name = kind.name(&self.folder, count);
        // A leader may have replaced it since the listing.
        let bytes = store.size(&name).await?;
        read(store, &name, bytes, notes::decode).await
    }

    /// The log start that an owner of the store has noted, since the one with this `inherited_count`.
    pub async fn log_start(
        &self,
        store: &dyn Store,
        since: u32,
    ) -> Result<Option<u64>, StoreError> {
        let Some(count) = self.newest(Kind::Start).filter(|it| *it >= since) else {
            return Ok(None);
        };
        let state: Option<PartitionState> = self.note(store, Kind::Start).await?;
        let start = state.map(|it| it.log_start_offset.max(0).cast_unsigned());
        // A later cluster has not known of that trim, and has used its offsets again.
        let mut later = self.segments().filter(|it| it.inherited_count() > count);
        Ok(start.filter(|start| later.all(|it| it.end_offset > *start)))
    }

    /// Continues the known objects with the [chain](chain::choose) of the listed ones. It reads the segments that no page describes.
    pub async fn extend(
        &self,
        store: &dyn Store,
        known: Known<'_>,
        page_of: PageOf,
    ) -> Result<Extended, StoreError> {
        let oldest = known.objects.last().map_or(0, |it| it.generation);
        let last_page = known.objects.iter().rfind(|it| it.segment_count > 0);
        let paged_end = last_page.map_or(0, |it| it.end_offset).max(known.log_start);
        let is_new = |it: &Name| it.end_offset > paged_end && it.generation >= oldest;
        let continues = |it: &Name| is_new(it) && it.start_offset >= known.uploaded_end;
        let (mut damaged, mut pages) = (Vec::new(), Vec::new());
        for (name, bytes) in &self.objects {
            if name.is_page && is_new(name) {
                let path = name.in_folder(&self.folder);
                match read(store, &path, *bytes, |it| page::describe(name, it, page_of)).await? {
                    Some(page) => pages.push(page),
                    None => damaged.push(path),
                }
            }
        }
        // A missing segment keeps its place in its page, so that an operator can put it back.
        let paged = pages.iter().flat_map(|(_, segments)| segments);
        let paged = BTreeMap::from_iter(paged.map(|it| (Name::from(it), *it)));
        let mut names = BTreeSet::from_iter(self.segments().chain(paged.keys().copied()));
        names.retain(continues);
        let mut unpaged = BTreeMap::new();
        loop {
            let mut objects = known.objects.to_vec();
            let (all, count) = (names.iter().copied().collect(), names.len());
            for name in chain::choose(all, |it| paged.contains_key(it)) {
                if let Some(segment) = paged.get(&name) {
                    objects.push(*segment);
                    continue;
                }
                let (path, bytes) = (name.in_folder(&self.folder), self.objects[&name]);
                let found = match unpaged.get(&name) {
                    Some(segment) => Some(*segment),
                    None => read(store, &path, bytes, |it| object::describe(&name, it)).await?,
                };
                if let Some(segment) = found {
                    unpaged.insert(name, segment);
                    objects.push(with_totals(segment, objects.last()));
                } else {
                    names.remove(&name);
                    damaged.push(path);
                }
            }
            // Another cut may have the records of a damaged segment.
            if names.len() == count {
                objects.retain(|it| it.end_offset > known.log_start);
                let objects = with_pages(&objects, &pages, known.log_start);
                return Ok(Extended { objects, damaged });
            }
        }
    }
}

/// `None` if the object is missing or damaged.
async fn read<T>(
    store: &dyn Store,
    name: &str,
    bytes: u64,
    decode: impl Fn(Bytes) -> Result<T, Damage>,
) -> Result<Option<T>, StoreError> {
    // A proxy may have spoilt the first response.
    for _ in 0..if bytes > 0 { 2 } else { 0 } {
        match store.get(name, 0..bytes).await.map(&decode) {
            Ok(Ok(content)) => return Ok(Some(content)),
            Ok(Err(_)) | Err(StoreError::NotFound) => {}
            Err(error) => return Err(StoreError::Failed(format!("{name}: {error}"))),
        }
    }
    Ok(None)
}

fn with_totals(segment: TierObject, before: Option<&TierObject>) -> TierObject {
    let before = before.copied().unwrap_or_default();
    TierObject {
        start_bytes: before.end_bytes,
        end_bytes: before.end_bytes.saturating_add(segment.end_bytes),
        max_timestamp_ms: before.max_timestamp_ms.max(segment.max_timestamp_ms),
        ..segment
    }
}

/// Replaces the first segments by the pages that have exactly them.
fn with_pages(
    objects: &[TierObject],
    pages: &[(TierObject, Vec<TierObject>)],
    log_start: u64,
) -> Vec<TierObject> {
    let (known, mut rest) = objects.split_at(objects.partition_point(|it| it.segment_count > 0));
    let mut paged = known.to_vec();
    // They are in the order of their starts.
    for (page, segments) in pages {
        let live = &segments[segments.partition_point(|it| it.end_offset <= log_start)..];
        let end = paged.last().map_or(0, |it| it.end_offset);
        if page.start_offset >= end && rest.starts_with(live) {
            paged.push(*page);
            rest = &rest[live.len()..];
        }
    }
    [&paged, rest].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_that_never_owned_the_store_counts_only_if_it_has_uploaded_further() {
        // The original has uploaded up to 100. A later owner proves nothing about the copy.
        for (copy_end, owner, own_count, kept_end, rivals) in [
            (60, 9, 0, 100, 1),
            (60, 1, 0, 60, 0),
            (60, 0, 1, 60, 0),
            (120, 0, 0, 120, 1),
        ] {
            let mut contents = Contents::new("folder");
            contents.notes.insert((Kind::Start, owner), 1);
            for (start_offset, end_offset, count) in [(0, 50, 0), (50, 100, 0), (50, copy_end, 1)] {
                let name = Name {
                    is_page: false,
                    start_offset,
                    end_offset,
                    generation: count << 32,
                    crc32c: 0,
                };
                contents.objects.insert(name, 1);
            }
            assert_eq!(contents.keep_one_history(own_count), rivals);
            let chosen = chain::choose(contents.segments().collect(), |_| false);
            assert_eq!(chosen.last().unwrap().end_offset, kept_end);
        }
    }
}

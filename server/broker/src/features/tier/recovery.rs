//! Gives the forced recovery of a partition the objects that its replica lacks, or all if it has no survivor (ADR 0062).
//!
//! The partition stays closed until the store has answered: once it takes records, no object can come before them.

use std::{
    collections::HashMap,
    iter::once,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_consensus::{Groups, OpenError, Uploaded};
use kelda_machine::{
    catalog::Topic,
    partition::{
        Partition,
        tier::{is_page, page_of},
    },
    recovery::GAP_RECORDS,
};
use kelda_tier::{
    Store, StoreError, chain,
    contents::{Contents, Known, list_all},
    names::{self, Name},
};
use kelda_types::{PartitionNumber, RaftGroupId, lock::Locked as _};
use tokio::{sync::Semaphore, time::timeout};

use super::{Tier, marker_name};

/// How long the opening of a partition waits for its search. It holds up the changes of all topics on this node.
const OPEN_WAIT: Duration = Duration::from_millis(300);
/// Each search has a segment in memory.
const SEARCHES_AT_ONCE: usize = 4;

type Search = kelda_task::Task<Result<Uploaded, StoreError>>;

pub(super) struct Searches {
    /// Those that have outlasted an attempt to open their partition, by its Raft group and count of recoveries.
    running: Mutex<HashMap<(RaftGroupId, u32), Search>>,
    turns: Arc<Semaphore>,
}

/// A partition's place in the store.
struct Site {
    store: Arc<dyn Store>,
    folder: String,
    marker: String,
    conflict: String,
    inherited_count: u32,
    is_moving: bool,
}

impl Default for Searches {
    fn default() -> Self {
        Self {
            running: Mutex::default(),
            turns: Arc::new(Semaphore::new(SEARCHES_AT_ONCE)),
        }
    }
}

impl Tier {
    /// Carries out the forced recovery of a tiered partition, if one is due here. After an error the caller must try again.
    pub(crate) async fn recover(
        &self,
        raft_groups: &Groups,
        (topic, number): (&Topic, PartitionNumber),
        id: RaftGroupId,
    ) -> Result<(), OpenError> {
        let (Some(site), Some(config)) = (self.site(topic, number), &self.config) else {
            return Ok(());
        };
        let Some(due) = raft_groups.due_recovery(id).await? else {
            return Ok(());
        };
        let (key, catalog) = ((id, due.placed.recovery.count), self.catalog.view());
        let is_due = |(id, count): &(RaftGroupId, u32)| {
            let placed = catalog.placement_of_group(*id);
            placed.is_some_and(|it| it.recovery.count == *count)
        };
        self.searches.running.locked().retain(|key, _| is_due(key));
        let running = self.searches.running.locked().remove(&key);
        let mut search = running.unwrap_or_else(|| {
            let survivor = due.survivor.clone().map(Box::new);
            let searching = site.search(survivor, Arc::clone(&self.searches.turns));
            kelda_task::spawn_on(searching, &config.runtime).abort_on_drop()
        });
        let detail = match timeout(OPEN_WAIT, &mut search).await {
            Ok(Ok(Ok(uploaded))) => return raft_groups.recover_from_tier(due, uploaded).await,
            Ok(Ok(Err(error))) => format!(
                "its forced recovery cannot use the store: {error}; repair that, or start this node without --tier to give the objects up"
            ),
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                self.searches.running.locked().insert(key, search);
                "its forced recovery still reads the objects in the store".to_owned()
            }
        };
        Err(OpenError::Raft { group: id, detail })
    }

    /// The offset up to which a forced recovery would have all records, by the names of the objects. `None`: they add nothing.
    pub(crate) async fn recoverable_end(
        &self,
        (topic, number): (&Topic, PartitionNumber),
        survivor_end: Option<u64>,
    ) -> Option<u64> {
        let site = self.site(topic, number)?;
        let listing = self.with_store(|_| async move {
            let (contents, start) = site.list(survivor_end.is_some()).await?;
            let contents = if survivor_end.is_some() {
                site.own(contents)
            } else {
                contents
            };
            let from = survivor_end.max(start).unwrap_or(0);
            let end = listed_reach(from, &contents);
            Ok((end > from).then_some(end))
        });
        listing.await.ok()?
    }

    fn site(&self, topic: &Topic, number: PartitionNumber) -> Option<Site> {
        let (catalog, config) = (self.catalog.view(), self.config.as_ref()?);
        let known = catalog.tier();
        (known.is_pinned && topic.was_tiered()).then(|| Site {
            store: Arc::clone(&config.store),
            folder: names::partition(&known.root, topic.tier_id, number.0.cast_unsigned()),
            marker: marker_name(&known.root, known.marker),
            conflict: names::conflict(&known.root),
            inherited_count: known.inherited_count,
            is_moving: known.is_moving,
        })
    }
}

impl Site {
    async fn search(
        self,
        survivor: Option<Box<(Partition, u64)>>,
        turns: Arc<Semaphore>,
    ) -> Result<Uploaded, StoreError> {
        let _turn = turns.acquire().await;
        let has_survivor = survivor.is_some();
        let (listed, noted) = self.list(has_survivor).await?;
        let (earlier, kept_from) = *survivor.unwrap_or_default();
        // Missing objects prove no trim.
        let log_start = noted.unwrap_or(0).max(earlier.log_start().0);
        let (end, uploaded_end) = (earlier.next_offset().0, earlier.tier().uploaded_end.0);
        let mut uploaded = Uploaded {
            log_start,
            objects: Vec::new(),
            covered_end: log_start,
        };
        let contents = if has_survivor {
            self.own(listed.clone())
        } else {
            listed.clone()
        };
        log_doubtful(end, &contents, &listed);
        if contents.segments().all(|it| it.end_offset <= end) {
            return Ok(uploaded);
        }
        let known = Known {
            objects: earlier.tier_objects(),
            uploaded_end,
            log_start,
        };
        let found = contents.extend(&*self.store, known, page_of).await?;
        for name in &found.damaged {
            let object = name.strip_prefix(&self.folder);
            tracing::error!(object, "a forced recovery leaves a damaged object out");
        }
        if found.objects.iter().all(|it| it.end_offset <= end) {
            return Ok(uploaded);
        }
        let from = kept_from.max(log_start);
        let ranges = found
            .objects
            .iter()
            .map(|it| it.start_offset..it.end_offset);
        uploaded.covered_end = reach(from.max(uploaded_end), ranges.clone());
        let ends = once(log_start).chain(ranges.clone().map(|it| it.end));
        for (from_offset, next) in ends.zip(ranges).filter(|(end, next)| *end < next.start) {
            tracing::error!(
                from_offset,
                to_offset = next.start,
                "a forced recovery finds no object for these offsets"
            );
        }
        // The survivor gives up its own copy of the records, so the store must have each of them.
        let described = earlier
            .tier_objects()
            .iter()
            .filter(|it| it.end_offset > from);
        let lacking = described.filter(|it| {
            listed.objects.get(&Name::from(*it)) != Some(&it.bytes)
                || is_page(it) && listed_reach(from.max(it.start_offset), &listed) < it.end_offset
        });
        let lacking = lacking.map(|it| it.start_offset.max(from)).next();
        if let Some(offset) = lacking.or(Some(uploaded.covered_end).filter(|it| *it < end)) {
            return Err(StoreError::Failed(format!(
                "it has later records than this replica, but lacks an object with the replica's records from offset {offset} on"
            )));
        }
        uploaded.objects = found.objects;
        Ok(uploaded)
    }

    /// The objects that may be of this cluster, and the noted log start.
    async fn list(&self, has_survivor: bool) -> Result<(Contents, Option<u64>), StoreError> {
        let mut contents = Contents::new(&self.folder);
        let (has_marker, has_conflict) = (
            self.has(&self.marker).await?,
            self.has(&self.conflict).await?,
        );
        // The records of a survivor count for more than those of a doubtful store.
        if has_survivor && (!has_marker || has_conflict) {
            return Ok((contents, None));
        }
        if !has_marker {
            let text = "it lacks the cluster's marker (if the former store is lost for good, run `kelda cluster adopt-tier`)";
            return Err(StoreError::Failed(text.to_owned()));
        }
        if self.is_moving {
            let text = "the former store may have further objects: copy them, and run `kelda cluster adopt-tier`";
            return Err(StoreError::Failed(text.to_owned()));
        }
        list_all(&*self.store, &self.folder, |it| contents.add(&it)).await?;
        let count = self.inherited_count;
        contents
            .objects
            .retain(|it, _| it.inherited_count() <= count);
        if !has_survivor {
            contents.keep_one_history(count);
        }
        // The other cluster may have written the note.
        contents
            .notes
            .retain(|it, _| it.1 <= count && !has_conflict);
        let since = if has_survivor { count } else { 0 };
        let start = contents.log_start(&*self.store, since).await?;
        Ok((contents, start))
    }

    /// Older objects that a survivor does not know may be of a history that `kelda cluster recover` has given up.
    fn own(&self, mut contents: Contents) -> Contents {
        let objects = &mut contents.objects;
        objects.retain(|it, _| it.inherited_count() == self.inherited_count);
        contents
    }

    async fn has(&self, name: &str) -> Result<bool, StoreError> {
        match self.store.size(name).await {
            Ok(_) | Err(StoreError::Archived) => Ok(true),
            Err(StoreError::NotFound) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

fn log_doubtful(end: u64, own: &Contents, listed: &Contents) {
    let (from_offset, to_offset) = (listed_reach(end, own), listed_reach(end, listed));
    if from_offset < to_offset {
        tracing::error!(
            from_offset,
            to_offset,
            "a forced recovery leaves out objects from before the last adoption, since they may be of another history"
        );
    }
}

fn listed_reach(from: u64, contents: &Contents) -> u64 {
    let chosen = chain::choose(contents.segments().collect(), |_| false).into_iter();
    reach(from, chosen.map(|it| it.start_offset..it.end_offset))
}

/// As [`chain::reach`], but it passes the offsets that earlier forced recoveries have left out. Those never had an object.
fn reach(from: u64, ranges: impl Iterator<Item = Range<u64>>) -> u64 {
    ranges.fold(from, |end, it| {
        let is_next = it
            .start
            .saturating_sub(end)
            .is_multiple_of(GAP_RECORDS.into());
        if is_next { end.max(it.end) } else { end }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_gap_of_a_forced_recovery_is_no_missing_object() {
        let gap = u64::from(GAP_RECORDS);
        let ranges = [0..5, 5..9, gap + 9..gap + 12, gap + 13..gap + 20];
        assert_eq!(reach(6, ranges.into_iter()), gap + 12);
    }
}

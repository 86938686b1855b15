//! Gives the forced recovery of a partition the objects that its replica lacks, or all if it has no survivor (ADR 0062).
//!
//! The partition stays closed until the store has answered: once it takes records, no object can come before them.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_consensus::{Groups, OpenError};
use kelda_machine::{
    catalog::Topic,
    partition::{Partition, tier::page_of},
    recovery::heir,
};
use kelda_tier::{
    Store, StoreError, chain,
    contents::{Contents, Known, list_all},
    names::{self, Name},
};
use kelda_types::{PartitionNumber, RaftGroupId, lock::Locked as _};
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{Tier, marker_name};

/// How long the opening of a partition waits for its search. It holds up the changes of all topics on this node.
const OPEN_WAIT: Duration = Duration::from_millis(300);
/// Each search has a segment in memory.
const SEARCHES_AT_ONCE: usize = 4;

/// The new state if the objects reach further, and the log start.
type Finding = (Option<Partition>, u64);
type Search = AbortOnDropHandle<Result<Finding, StoreError>>;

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
            AbortOnDropHandle::new(config.runtime.spawn(searching))
        });
        let detail = match timeout(OPEN_WAIT, &mut search).await {
            Ok(Ok(Ok((heir, log_start)))) => {
                return raft_groups.recover_from_tier(due, heir, log_start).await;
            }
            Ok(Ok(Err(error))) => format!(
                "its forced recovery cannot read the store: {error}; repair that, or start this node without --tier to give the objects up"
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
            let segments = match survivor_end {
                Some(_) => site.own(contents).segments().collect(),
                None => Vec::from_iter(contents.segments()),
            };
            let first = segments.first().map(|it| it.start_offset);
            let from = survivor_end.max(start).or(first).unwrap_or(0);
            let end = reach(from, segments);
            Ok((end > survivor_end.unwrap_or(from)).then_some(end))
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
        survivor: Option<Box<Partition>>,
        turns: Arc<Semaphore>,
    ) -> Result<Finding, StoreError> {
        let _turn = turns.acquire().await;
        let (mut contents, noted) = self.list(survivor.is_some()).await?;
        let first = contents.segments().next().map(|it| it.start_offset);
        let start = noted.or(first.filter(|_| survivor.is_none())).unwrap_or(0);
        let (has_survivor, earlier) = (survivor.is_some(), survivor.unwrap_or_default());
        let (log_start, end) = (start.max(earlier.log_start().0), earlier.next_offset().0);
        // The survivor gives up its own copy of the records, so the store must have each of them.
        let covers = |reached: u64| !has_survivor || reached > end;
        let local_start = earlier.tier().local_start.0.max(log_start);
        if !covers(reach(local_start, contents.segments().collect())) {
            return Ok((None, log_start));
        }
        if has_survivor {
            contents = self.own(contents);
        }
        let known = Known {
            objects: earlier.tier_objects(),
            uploaded_end: earlier.tier().uploaded_end.0,
            log_start,
        };
        let found = contents.extend(&*self.store, known, page_of).await?;
        for name in &found.damaged {
            let object = name.strip_prefix(&self.folder);
            tracing::error!(object, "a forced recovery leaves a damaged object out");
        }
        let ranges = found.objects.iter();
        let ranges = ranges.map(|it| it.start_offset..it.end_offset);
        let reached = chain::reach(known.uploaded_end.max(log_start), ranges);
        if found.objects.is_empty() || !covers(reached) {
            return Ok((None, log_start));
        }
        let made = heir(earlier.snapshot(), log_start, found.objects);
        let made = made.map_err(|error| StoreError::Failed(error.to_string()))?;
        Ok((Some(made), log_start))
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
        if self.is_moving && !has_survivor {
            let text = "the former store may have further objects: copy them, and run `kelda cluster adopt-tier`";
            return Err(StoreError::Failed(text.to_owned()));
        }
        list_all(&*self.store, &self.folder, |it| contents.add(&it)).await?;
        let count = self.inherited_count;
        contents
            .objects
            .retain(|it, _| it.inherited_count() <= count);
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

fn reach(from: u64, segments: Vec<Name>) -> u64 {
    let chosen = chain::choose(segments, |_| false).into_iter();
    chain::reach(from, chosen.map(|it| it.start_offset..it.end_offset))
}

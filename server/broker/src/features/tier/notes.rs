//! Keeps the notes in the store current, so that a recovery needs no disk (ADR 0062).
//!
//! The catalog's leader describes the tiered topics and notes their deletion, and a partition's leader notes its log start. Nothing
//! waits for a note. A new leader writes all of its notes again.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_consensus::Groups;
use kelda_machine::{
    catalog::{Catalog, Topic, TopicRange},
    protocol::FOURTH,
};
use kelda_proto::internal::v1::{CatalogState, DescriptorSet, PartitionState};
use kelda_tier::{
    StoreError, names,
    notes::{self, Kind},
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use super::{Tier, TierState};
use crate::directory::{Directory, logs};

/// Least time between two rounds, however much changes.
const INTERVAL: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_secs(5);
/// After so long all notes are written again, since one may be lost, or replaced by the late put of a deposed leader.
const REFRESH: Duration = Duration::from_secs(24 * 3600);
const PUTS_AT_ONCE: usize = 8;

#[derive(Clone)]
enum Note {
    Topic(Arc<Topic>),
    Deleted,
    Start(i64),
}

impl Note {
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Topic(one), Self::Topic(other)) => Arc::ptr_eq(one, other),
            (Self::Start(one), Self::Start(other)) => one == other,
            _ => true,
        }
    }

    fn encode(&self, catalog: &Catalog) -> Bytes {
        match self {
            Self::Topic(topic) => {
                let versions = topic.schema_versions().iter();
                let sets = versions.map(|it| (it.sha256.clone(), it.descriptor_set.clone()));
                let sets = BTreeMap::from_iter(sets).into_iter();
                let sets = sets.map(|(sha256, encoded)| DescriptorSet { sha256, encoded });
                notes::encode(&CatalogState {
                    cluster_id: catalog.cluster_id().to_owned(),
                    version: catalog.version(),
                    protocol: catalog.protocol(),
                    topics: vec![topic.state()],
                    descriptor_sets: sets.collect(),
                    ..CatalogState::default()
                })
            }
            Self::Deleted => notes::encode(&()),
            Self::Start(offset) => notes::encode(&PartitionState {
                log_start_offset: *offset,
                ..PartitionState::default()
            }),
        }
    }
}

/// Runs until the broker ends.
pub(crate) async fn run(
    tier: Arc<Tier>,
    mut directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
) {
    let (mut written, mut refresh_at) = (HashMap::new(), Instant::now() + REFRESH);
    let mut probes = tier.changes();
    loop {
        if refresh_at <= Instant::now() {
            (written, refresh_at) = (HashMap::new(), Instant::now() + REFRESH);
        }
        let (asleep, now) = (raft_groups.asleep(), directory.borrow_and_update().clone());
        let catalog = tier.catalog.view();
        let wanted = tier.wanted_notes(&catalog, &now);
        drop(now);
        if let Some(wanted) = wanted
            && let Err(error) = write(&tier, &catalog, wanted, &mut written).await
        {
            tracing::warn!(%error, "cannot store the settings, trims and deletions of tiered topics yet");
            sleep(RETRY).await;
            continue;
        }
        drop(catalog);
        sleep(INTERVAL).await;
        // All only watch.
        tokio::select! {
            () = raft_groups.rest(INTERVAL, asleep) => {}
            changed = directory.changed() => if changed.is_err() { return },
            _ = probes.changed() => {}
            () = sleep_until(refresh_at) => {}
        }
    }
}

async fn write(
    tier: &Tier,
    catalog: &Catalog,
    mut wanted: HashMap<String, Note>,
    written: &mut HashMap<String, Note>,
) -> Result<(), StoreError> {
    written.retain(|name, old| wanted.get(name).is_some_and(|it| it.is_same(old)));
    wanted.retain(|name, _| !written.contains_key(name));
    let puts = stream::iter(wanted).map(|(name, note): (String, Note)| {
        let (path, bytes) = (name.clone(), note.encode(catalog));
        let put = tier.with_store(|store| async move { store.put(&path, bytes).await });
        async move { put.await.map(|()| (name, note)) }.boxed()
    });
    let mut puts = puts.buffer_unordered(PUTS_AT_ONCE).boxed();
    while let Some(put) = puts.next().await {
        written.extend([put?]);
    }
    Ok(())
}

impl Tier {
    /// The notes that are this node's to write, by name. `None` while it may write none.
    fn wanted_notes(
        &self,
        catalog: &Catalog,
        directory: &Directory,
    ) -> Option<HashMap<String, Note>> {
        let (known, state) = (catalog.tier(), self.probed.borrow().status.state);
        // A recovery trusts that the trims of a described topic are noted, which an older leader would not do.
        let is_ready = known.is_pinned && catalog.protocol() >= FOURTH && self.is_verified();
        if !is_ready || !matches!(state, TierState::Ok | TierState::Copy) {
            return None;
        }
        // A rehearsal must not change what the recovery of its original finds.
        if !self.may_delete() {
            return None;
        }
        let count = known.inherited_count;
        let folder = |topic| names::topic(&known.root, topic);
        let mut wanted = HashMap::new();
        if self.catalog.group().may_lead() {
            for topic in catalog.topics_from(TopicRange::default()) {
                if topic.was_tiered() {
                    let note = Note::Topic(Arc::clone(catalog.shared_topic(&topic.name)?));
                    wanted.insert(Kind::Topic.name(&folder(topic.tier_id), count), note);
                }
            }
            for topic in &known.deleted_topics {
                wanted.insert(Kind::Deleted.name(&folder(*topic), count), Note::Deleted);
            }
        }
        let topics = directory.topics().filter(|it| it.topic.was_tiered());
        for log in topics.flat_map(|it| logs(it)) {
            let start = log.raft_group.view().trimmed_before;
            // A later owner also overrules the notes of an earlier one.
            if (start.0 > 0 || count > 0)
                && log.may_lead()
                && let Some(place) = self.place(log)
            {
                let note = Note::Start(start.into());
                wanted.insert(Kind::Start.name(&place.folder(), count), note);
            }
        }
        Some(wanted)
    }
}

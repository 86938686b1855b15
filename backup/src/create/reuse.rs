//! Finds the segments that need not be copied again: those of the last backup, and those of runs that were killed since.

use std::{
    collections::{BTreeSet, HashMap},
    ops::Range,
};

use super::log::Log;
use crate::{
    Error, Store,
    format::{
        group::Group,
        manifest::{Manifest, Partition},
        names,
        segment::Segment,
    },
};

/// What the location holds, by the folder of each partition.
#[derive(Default)]
pub(super) struct Earlier {
    /// Those that can be read.
    listed: HashMap<String, BTreeSet<Segment>>,
    archived: HashMap<String, BTreeSet<Segment>>,
    /// As the newest manifest that has the partition describes it. One of this cluster comes before one of another.
    backed_up: HashMap<String, Partition>,
    pub(super) newest: Option<Origin>,
    /// The id and the consumer groups of this cluster's newest manifest that covers the selection.
    pub(super) groups: (String, Vec<Group>),
    /// The schedules of that manifest.
    pub(super) schedules: Vec<kelda_proto::v1::Schedule>,
}

/// What tells the cluster of a backup.
pub(super) struct Origin {
    pub(super) id: String,
    pub(super) cluster: Option<String>,
    /// The folder of each topic's first partition.
    pub(super) folders: BTreeSet<String>,
}

impl Origin {
    fn of(manifest: &Manifest) -> Self {
        let topics = manifest.topics.iter();
        Self {
            id: manifest.id.clone(),
            cluster: manifest.cluster.clone(),
            folders: topics.map(|it| names::partition(&it.source.0, 0)).collect(),
        }
    }
}

impl Earlier {
    /// Reads the manifests back to the last one that has the cluster of `new`, and covers its selection.
    pub(super) async fn read(store: &Store, ids: &[String], new: &Manifest) -> Result<Self, Error> {
        let mut earlier = Self::default();
        // A salvage makes a new cluster with the old logs.
        let mut of_others = HashMap::new();
        for id in ids.iter().rev() {
            let manifest = match store.manifest(id).await {
                // That is one more reason for a new backup.
                Err(Error::Damaged { .. } | Error::Archived { .. }) => continue,
                manifest => manifest?,
            };
            earlier.newest.get_or_insert_with(|| Origin::of(&manifest));
            let is_own = manifest.may_be_of(new.cluster.as_deref());
            let found = if is_own {
                &mut earlier.backed_up
            } else {
                &mut of_others
            };
            for topic in manifest.topics {
                for (number, partition) in (0..).zip(topic.partitions) {
                    let folder = names::partition(&topic.source.0, number);
                    found.entry(folder).or_insert(partition);
                }
            }
            if is_own && (manifest.selection.is_empty() || manifest.selection == new.selection) {
                earlier.schedules = manifest.schedules.into_iter().map(|it| it.0).collect();
                earlier.groups = (manifest.id, manifest.groups);
                break;
            }
        }
        for (folder, partition) in of_others {
            earlier.backed_up.entry(folder).or_insert(partition);
        }
        earlier.list(store).await?;
        Ok(earlier)
    }

    /// Notes the segments that a restore could read.
    async fn list(&mut self, store: &Store) -> Result<(), Error> {
        let mut objects = store.list(names::SEGMENTS).await?;
        // The bucket need not be asked about those that only older backups have.
        objects.retain(|it| {
            names::parse_segment(&it.name, it.bytes).is_some_and(|(folder, segment)| {
                let last = self.backed_up.get(folder);
                last.is_none_or(|last| last.log_start_offset < segment.end_offset)
            })
        });
        let archived = store.archived(&objects).await?;
        for object in &objects {
            if let Some((folder, segment)) = names::parse_segment(&object.name, object.bytes) {
                let found = match archived.contains(&object.name) {
                    true => &mut self.archived,
                    false => &mut self.listed,
                };
                found.entry(folder.to_owned()).or_default().insert(segment);
            }
        }
        Ok(())
    }

    /// Counts the archived segments of the last backup that a new one would otherwise have shared.
    pub(super) fn archived(&self, new: &Manifest) -> usize {
        let count = |(folder, partition): (String, &Partition)| {
            let (archived, last) = (self.archived.get(&folder)?, self.backed_up.get(&folder)?);
            let is_needed = |it: &&Segment| partition.log_start_offset < it.end_offset;
            Some(
                last.segments
                    .iter()
                    .filter(is_needed)
                    .filter(|it| archived.contains(it))
                    .count(),
            )
        };
        new.topics
            .iter()
            .flat_map(|it| it.folders())
            .filter_map(count)
            .sum()
    }

    /// The topics of a new manifest with a partition that does not continue its last backup.
    pub(super) fn gone_back(&self, new: &Manifest) -> Vec<String> {
        let has_gone_back = |(folder, partition): (String, &Partition)| {
            self.backed_up.get(&folder).is_some_and(|last| {
                // Before format 4, every log counts as new.
                !partition.covers(last) || (!last.since.is_empty() && last.since != partition.since)
            })
        };
        let topics = new.topics.iter();
        let topics = topics.filter(|it| it.folders().any(&has_gone_back));
        topics.map(|it| it.name.clone()).collect()
    }

    /// The last backup of a log.
    pub(super) fn backup(&self, log: Log<'_>) -> Option<&Partition> {
        self.backed_up.get(&log.folder())
    }

    /// The same without the segments that are missing or archived by now, or an empty log.
    pub(super) fn remains(&self, log: Log<'_>) -> Partition {
        let mut partition = self.backup(log).cloned().unwrap_or_default();
        let listed = self.listed.get(&log.folder());
        partition
            .segments
            .retain(|it| listed.is_some_and(|all| all.contains(it)));
        partition
    }

    /// Segments of this log that end within `range`, in ascending order and without overlap.
    pub(super) async fn segments(
        &self,
        log: Log<'_>,
        range: &Range<i64>,
    ) -> Result<Vec<Segment>, Error> {
        let folder = log.folder();
        let Some(listed) = self.listed.get(&folder) else {
            return Ok(Vec::new());
        };
        let backed_up = self
            .backed_up
            .get(&folder)
            .map_or(&[][..], |it| &it.segments);
        let fits = |it: &Segment| range.start < it.end_offset && it.end_offset <= range.end;

        // After a pass, the old segments hold replaced records, which would otherwise pile up for ever.
        let compacted = self.backup(log).map_or(0, Partition::compacted_offset);
        let has_new_base = (compacted > 0 || log.topic.config.is_some_and(|it| it.compact()))
            && log
                .is_compacted(compacted.max(range.start)..range.end)
                .await?;

        // They are of one log. So if the cluster has one of them, it has all before it.
        let mut kept = backed_up.to_vec();
        kept.retain(|it| !has_new_base && fits(it) && listed.contains(it));
        while let Some(last) = kept.last()
            && !log.has(last).await?
        {
            kept.pop();
        }

        // Nothing says which runs wrote the others, so each is compared.
        let judged = BTreeSet::from_iter(backed_up.iter().map(|it| (it.start_offset, it.crc32c)));
        for segment in listed.iter().filter(|it| fits(it)) {
            let last = kept.last();
            // Only a run that has begun to copy the new base is of use then.
            let continues_base = last.map_or(
                segment.sparse.is_some() && segment.start_offset <= range.start,
                |last| last.end_offset == segment.start_offset,
            );
            if last.is_none_or(|last| last.end_offset <= segment.start_offset)
                && (continues_base || !has_new_base)
                && !judged.contains(&(segment.start_offset, segment.crc32c))
                && log.has(segment).await?
            {
                kept.push(*segment);
            }
        }
        Ok(kept)
    }
}

//! Which backups stay: the newest ones, and the last one of each cluster and of each history of a log.

use std::collections::{HashMap, HashSet, hash_map::Entry};

use super::{LastBackup, PruneOptions, UNKNOWN_CLUSTER};
use crate::format::{
    manifest::{Manifest, Partition},
    names,
};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Recent,
    Last(LastBackup),
    Delete,
}

/// A cluster, and a selection of topics.
type Series = (Option<String>, Vec<String>);
/// A cluster, the folder of a partition, and its `since`.
type History = (Option<String>, String, String);

/// Judges manifests from the newest to the oldest, and remembers the newer ones.
pub(super) struct Choice<'a> {
    options: &'a PruneOptions,
    /// By selection of topics.
    counts: HashMap<Vec<String>, u32>,
    series: HashSet<Series>,
    complete_series: HashSet<Series>,
    /// Where each log starts in its newest backup.
    log_starts: HashMap<History, i64>,
    /// The objects of those that stay.
    needed: HashSet<String>,
    matched_clusters: HashSet<&'a str>,
    matched_topics: HashSet<&'a str>,
}

impl<'a> Choice<'a> {
    pub(super) fn new(options: &'a PruneOptions) -> Self {
        Self {
            options,
            counts: HashMap::new(),
            series: HashSet::new(),
            complete_series: HashSet::new(),
            log_starts: HashMap::new(),
            needed: HashSet::new(),
            matched_clusters: HashSet::new(),
            matched_topics: HashSet::new(),
        }
    }

    pub(super) fn judge(&mut self, manifest: &Manifest) -> Verdict {
        let last = self.as_last(manifest);
        let count = self.counts.entry(manifest.selection.clone()).or_default();
        *count = count.saturating_add(1);
        let verdict = match last {
            _ if *count <= self.options.keep => Verdict::Recent,
            Some(last) => Verdict::Last(last),
            None => return Verdict::Delete,
        };
        self.needed.extend(manifest.objects().map(|it| it.0));
        verdict
    }

    pub(super) fn needs(&self, object: &str) -> bool {
        self.needed.contains(object)
    }

    /// Describes a name in the options that no backup has. A prefix need not match, so that a timer can have it.
    pub(super) fn unmatched(&self) -> Option<String> {
        let clusters = self.options.dropped_clusters.iter();
        let clusters = clusters.filter(|it| !self.matched_clusters.contains(it.as_str()));
        let topics = self.options.dropped_topics.iter();
        let topics =
            topics.filter(|it| !it.ends_with('*') && !self.matched_topics.contains(it.as_str()));
        clusters
            .map(|it| format!("of cluster {it}"))
            .chain(topics.map(|it| format!("with topic {it}")))
            .next()
    }

    /// Nothing if newer backups have all its data that the options do not drop.
    fn as_last(&mut self, manifest: &Manifest) -> Option<LastBackup> {
        let series = (manifest.cluster.clone(), manifest.selection.clone());
        let is_last_complete =
            manifest.is_complete() && self.complete_series.insert(series.clone());
        let last_of_cluster = self.series.insert(series) || is_last_complete;
        let mut topics = Vec::new();
        for topic in &manifest.topics {
            let mut is_last = false;
            for (folder, partition) in topic.folders() {
                is_last |= self.is_last_of_log(manifest, &folder, partition);
            }
            if !self.drops_topic(&topic.name) && is_last {
                topics.push(topic.name.clone());
            }
        }
        let stays = !self.drops_cluster(manifest) && (last_of_cluster || !topics.is_empty());
        stays.then(|| LastBackup {
            id: manifest.id.clone(),
            cluster: manifest.cluster.clone(),
            last_of_cluster,
            topics,
        })
    }

    fn is_last_of_log(&mut self, manifest: &Manifest, folder: &str, log: &Partition) -> bool {
        let history = (
            manifest.cluster.clone(),
            folder.to_owned(),
            log.since.clone(),
        );
        let newest_start = match self.log_starts.entry(history) {
            Entry::Occupied(newest) => *newest.get(),
            Entry::Vacant(first) => {
                first.insert(log.log_start_offset);
                return true;
            }
        };
        // Before format 4, a log that went back shows only in that later backups do not use its newest segment.
        let is_left_behind = |it| !self.needs(&names::segment(folder, it));
        log.since.is_empty()
            && !log.has_aged_out(newest_start)
            && log.segments.last().is_some_and(is_left_behind)
    }

    fn drops_cluster(&mut self, manifest: &Manifest) -> bool {
        let cluster = manifest.cluster.as_deref().unwrap_or(UNKNOWN_CLUSTER);
        let given = self.options.dropped_clusters.iter().map(String::as_str);
        let matching = Vec::from_iter(given.filter(|it| cluster.starts_with(it)));
        self.matched_clusters.extend(&matching);
        !matching.is_empty()
    }

    fn drops_topic(&mut self, name: &str) -> bool {
        let matches = |given: &&str| match given.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => *given == name,
        };
        let given = self.options.dropped_topics.iter().map(String::as_str);
        let matching = Vec::from_iter(given.filter(matches));
        self.matched_topics.extend(&matching);
        !matching.is_empty()
    }
}

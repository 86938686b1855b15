//! The topics of a consumer group: those that its members name, as the catalog has them.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::StoredPosition,
    limits::{GROUP_PARTITIONS_MAX, GROUP_TOPIC_NAMES_MAX},
    v1::GroupTopics,
};

use super::{Balance, ConsumerGroup, Key, Partition, PartitionId, Refusal};
use crate::catalog::{Catalog, Topic, TopicRange};

/// The topics of the catalog that `topics` means, oldest first.
pub fn selected<'a>(topics: &'a GroupTopics, catalog: &'a Catalog) -> Vec<&'a Topic> {
    selected_with(topics, &[], catalog)
}

/// Whether a caller that names these topics, or none, gets the records of a topic.
pub fn includes(topics: Option<&GroupTopics>, topic: &str) -> bool {
    topics.is_none_or(|it| it.names.iter().any(|name| name == topic) || matches(&it.prefix, topic))
}

fn matches(prefix: &str, topic: &str) -> bool {
    !prefix.is_empty() && topic.starts_with(prefix) && !topic.ends_with(DEAD_LETTER_SUFFIX)
}

fn selected_with<'a>(
    topics: &'a GroupTopics,
    prefixes: &'a [String],
    catalog: &'a Catalog,
) -> Vec<&'a Topic> {
    let mut found: Vec<&Topic> = topics
        .names
        .iter()
        .filter_map(|name| catalog.topic(name))
        .collect();
    for prefix in prefixes
        .iter()
        .chain([&topics.prefix])
        .filter(|it| !it.is_empty())
    {
        let matching = catalog.topics_from(TopicRange { prefix, after: "" });
        let matching = matching.filter(|topic| matches(prefix, &topic.name));
        found.extend(matching.map(|topic| &**topic));
    }
    found.retain(|topic| topic.takes_records() && topic.is_open());
    found.sort_unstable_by_key(|topic| topic.id);
    found.dedup_by_key(|topic| topic.id);
    found
}

impl Refusal {
    pub(super) const TOO_MANY_PARTITIONS: Self = Self::Limit {
        what: "partitions",
        limit: GROUP_PARTITIONS_MAX,
    };
}

impl ConsumerGroup {
    /// Offsets that were committed before there were topics must not get lost.
    pub(super) fn check_first_topics(&self, topics: &[&Topic]) -> Result<(), Refusal> {
        let names: BTreeSet<_> = topics.iter().map(|topic| &topic.name).collect();
        if !self
            .settings
            .topic_ids
            .keys()
            .all(|name| names.contains(name))
        {
            return Err(Refusal::OtherTopics);
        }
        self.check_capacity_for(topics)
    }

    pub(super) fn check_capacity_for(&self, topics: &[&Topic]) -> Result<(), Refusal> {
        let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        if partitions > GROUP_PARTITIONS_MAX {
            return Err(Refusal::TOO_MANY_PARTITIONS);
        }
        if partitions > self.partitions.len() || !self.exists() {
            self.check_growth()?;
        }
        Ok(())
    }

    /// Fails unless it may have one more partition.
    fn check_growth(&self) -> Result<(), Refusal> {
        if self.partitions.len() >= GROUP_PARTITIONS_MAX {
            Err(Refusal::TOO_MANY_PARTITIONS)
        } else if self.is_table_full() {
            Err(Refusal::TABLE_FULL)
        } else if self.is_node_full {
            Err(Refusal::NODE_FULL)
        } else {
            Ok(())
        }
    }

    /// Whether [`ConsumerGroup::follow`] would now add partitions that were left out.
    pub fn has_capacity_again(&self) -> bool {
        self.left_out.is_some() && self.check_growth().is_ok()
    }

    pub(super) fn set_topics(&mut self, topics: GroupTopics, catalog: &Catalog) {
        self.settings.topics = Some(topics);
        self.changed.insert(Key::Settings);
        self.follow(catalog);
    }

    /// Gains the topics of a caller. Returns whether it lacked any.
    pub(super) fn add_topics(
        &mut self,
        asked: &GroupTopics,
        catalog: &Catalog,
    ) -> Result<bool, Refusal> {
        // An older coordinator would give every member all topics.
        if !self.settings.is_version_2 {
            return Err(Refusal::OtherTopics);
        }
        let mut topics = self.settings.topics.clone().unwrap_or_default();
        let mut prefixes = self.settings.added_prefixes.clone();
        let is_covered = |name: &str| {
            matches(&topics.prefix, name) || prefixes.iter().any(|it| matches(it, name))
        };
        let names = asked
            .names
            .iter()
            .filter(|it| !topics.names.contains(it) && !is_covered(it));
        let names: Vec<_> = names.cloned().collect();
        let is_known = asked.prefix == topics.prefix || prefixes.contains(&asked.prefix);
        if asked.prefix.is_empty() || is_known || is_covered(&asked.prefix) {
            if names.is_empty() {
                return Ok(false);
            }
        } else if topics.prefix.is_empty() {
            topics.prefix.clone_from(&asked.prefix);
        } else {
            prefixes.push(asked.prefix.clone());
        }
        topics.names.extend(names);
        topics.names.sort_unstable();
        prefixes.sort_unstable();
        if topics.names.len().max(prefixes.len() + 1) > GROUP_TOPIC_NAMES_MAX {
            return Err(Refusal::Limit {
                what: "topic names or prefixes",
                limit: GROUP_TOPIC_NAMES_MAX,
            });
        }
        self.check_capacity_for(&selected_with(&topics, &prefixes, catalog))?;
        self.settings.added_prefixes = prefixes;
        self.set_topics(topics, catalog);
        Ok(true)
    }

    /// Whether it reads a topic of this name, if there is one.
    pub(super) fn reads(&self, topic: &str) -> bool {
        match &self.settings.topics {
            Some(topics) => {
                includes(Some(topics), topic)
                    || self
                        .settings
                        .added_prefixes
                        .iter()
                        .any(|it| matches(it, topic))
            }
            None => {
                self.settings.topic_ids.contains_key(topic)
                    || self.settings.restoring_topic_ids.contains_key(topic)
            }
        }
    }

    /// Whether a caller that names this topic would add it.
    pub fn lacks(&self, topic: &str) -> bool {
        !self.has_topics() || !self.reads(topic)
    }

    /// The oldest catalog that it can follow: an older one may lack a topic that is not deleted.
    pub fn catalog_version(&self) -> u64 {
        self.settings.catalog_version
    }

    /// Adds and removes partitions, as the catalog has them now.
    pub fn follow(&mut self, catalog: &Catalog) {
        self.follow_restores(catalog);
        let topics = self
            .settings
            .topics
            .clone()
            .unwrap_or_else(|| self.topics_with_offsets());
        let prefixes = self.settings.added_prefixes.clone();
        self.follow_topics(&selected_with(&topics, &prefixes, catalog), catalog);
    }

    pub(super) fn topics_with_offsets(&self) -> GroupTopics {
        GroupTopics {
            names: self.settings.topic_ids.keys().cloned().collect(),
            prefix: String::new(),
        }
    }

    pub(super) fn follow_topics(&mut self, topics: &[&Topic], catalog: &Catalog) {
        if catalog.version() < self.catalog_version() {
            return;
        }
        self.follow_protocol(catalog.protocol());
        let wanted: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let topics = &topics[..topics.len().min(GROUP_PARTITIONS_MAX)];
        self.unpaid.retain(topics);
        let have_holds_changed = self.follow_holds(topics);
        if self.keep_topics(topics) || have_holds_changed {
            self.settings.catalog_version = catalog.version();
            self.changed.insert(Key::Settings);
        }
        if self.partitions.len() < wanted {
            topics.iter().for_each(|topic| self.add_partitions(topic));
        }
        let limit = self.check_growth().err();
        let left_out = limit.filter(|_| self.partitions.len() < wanted);
        if self.left_out != left_out {
            self.left_out = left_out;
            self.revisions.progress += 1;
            self.member_ids().iter().for_each(|id| self.notify(id));
        }
    }

    /// Forgets all other topics. Returns whether the topics have changed.
    pub(super) fn keep_topics(&mut self, topics: &[&Topic]) -> bool {
        self.keep_topic_ids(topics.iter().map(|it| (it.name.clone(), it.id.0)).collect())
    }

    pub(super) fn keep_topic_ids(&mut self, names: BTreeMap<String, u64>) -> bool {
        if names == self.settings.topic_ids {
            return false;
        }
        let gone = self
            .partitions()
            .filter(|(id, name)| names.get(*name) != Some(&id.topic.0));
        let gone: BTreeSet<_> = gone.map(|(id, _)| id).collect();
        for id in gone.iter().copied() {
            self.disown(id);
            self.queue.clear(id);
            self.forget_from(id, 0);
            self.partitions.remove(&id);
            self.schedule_cleanup();
            self.partitions_changed();
        }
        self.unpin(&gone);
        self.settings.topic_ids = names;
        true
    }

    /// They get a row when there is something to store.
    fn add_partitions(&mut self, topic: &Topic) {
        for number in (0..).take(topic.partitions.len()) {
            let id = PartitionId::new(topic.id.0, number);
            if self.check_growth().is_ok() && !self.partitions.contains_key(&id) {
                let stored = StoredPosition {
                    topic_id: topic.id.0,
                    partition: number,
                    ..Default::default()
                };
                self.partitions.insert(
                    id,
                    Partition {
                        topic: topic.name.clone(),
                        stored,
                        ..Default::default()
                    },
                );
                self.partitions_changed();
            }
        }
    }

    pub(super) fn partitions_changed(&mut self) {
        self.revisions.partitions += 1;
        self.balance = Balance::Changed;
    }
}

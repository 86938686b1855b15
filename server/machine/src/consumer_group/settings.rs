//! Creating, changing and deleting a consumer group, and following its topics.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    internal::v1::{GroupTerms, StoredPosition},
    limits::GROUP_PARTITIONS_MAX,
    v1::{GroupMode, GroupTopics, QueueConfig, ThrottleReason, UpdateGroupRequest},
};

use super::{Balance, ConsumerGroup, Key, Partition, PartitionId, Refusal, TableCapacity};
use crate::catalog::{Catalog, Topic, TopicRange};

const CONFIG_DEFAULT: QueueConfig = QueueConfig {
    lease_ms: Some(30_000),
    attempts_max: Some(5),
    retry_delay_ms: Some(1000),
    retry_delay_ms_max: Some(300_000),
    window_records: Some(10_000),
    breaker_percent: Some(100),
};

/// What a new consumer group gets.
#[derive(Clone, Copy, Debug)]
pub struct Defaults<'a> {
    /// Its mode, unless the client names one.
    pub mode: GroupMode,
    /// Where it starts; in other partitions at the oldest record.
    pub starts: &'a [(PartitionId, i64)],
}

/// The topics of the catalog that `topics` means, oldest first.
pub fn selected<'a>(topics: &'a GroupTopics, catalog: &'a Catalog) -> Vec<&'a Topic> {
    let mut found: Vec<&Topic> = topics
        .names
        .iter()
        .filter_map(|name| catalog.topic(name))
        .collect();
    if !topics.prefix.is_empty() {
        let matching = catalog.topics_from(TopicRange {
            prefix: &topics.prefix,
            after: "",
        });
        let matching = matching.filter(|topic| !topic.name.ends_with(DEAD_LETTER_SUFFIX));
        found.extend(matching.map(|topic| &**topic));
    }
    found.retain(|topic| topic.has_records() && !topic.unopened);
    found.sort_unstable_by_key(|topic| topic.id);
    found.dedup_by_key(|topic| topic.id);
    found
}

impl Refusal {
    const TOO_MANY_PARTITIONS: Self = Self::Limit {
        what: "partitions",
        limit: GROUP_PARTITIONS_MAX,
    };
}

impl ConsumerGroup {
    /// Whether it has topics. If not, [`ConsumerGroup::open`] uses its [`Defaults`].
    pub fn has_topics(&self) -> bool {
        self.settings.topics.is_some()
    }

    /// Checks what a client expects, and creates the consumer group if it does not exist.
    pub fn open(
        &mut self,
        terms: &GroupTerms,
        defaults: Defaults<'_>,
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        let mode = match terms.mode() {
            GroupMode::Unspecified if self.exists() => self.settings.mode(),
            GroupMode::Unspecified => defaults.mode,
            mode => mode,
        };
        if self.exists() {
            self.check_mode(mode == self.settings.mode())?;
        }
        let config = terms.config.unwrap_or_default();
        let needs_queue = config != QueueConfig::default() || defaults.mode != GroupMode::Log;
        if needs_queue && mode == GroupMode::Log {
            return Err(if self.exists() {
                Refusal::OtherMode(mode)
            } else {
                Refusal::NoMode
            });
        }
        match (&self.settings.topics, &terms.topics) {
            (None, None) => return self.check_exists().and(Err(Refusal::NoTopics)),
            (None, Some(topics)) => {
                self.check_first_topics(&selected(topics, catalog))?;
                self.create(mode);
                self.set_topics(topics.clone(), catalog);
                self.start_at(defaults.starts);
            }
            (Some(own), Some(asked)) if own != asked => return Err(Refusal::OtherTopics),
            (Some(_), _) => {}
        }
        self.configure(config);
        Ok(())
    }

    /// Offsets that were committed before there were topics must not get lost.
    fn check_first_topics(&self, topics: &[&Topic]) -> Result<(), Refusal> {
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
        } else if self.table_capacity == TableCapacity::Full {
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

    pub(super) fn create(&mut self, mode: GroupMode) {
        if !self.exists() {
            self.settings.set_mode(mode);
            self.settings.config = self.is_queue().then_some(CONFIG_DEFAULT);
            // No epoch and no lease of a deleted consumer group of this name may fit.
            self.epoch = self.epoch.max(self.fresh_counter());
            self.lease_id = self.lease_id.max(self.fresh_counter());
            self.changed.extend([Key::Settings, Key::Counters]);
        }
    }

    fn start_at(&mut self, starts: &[(PartitionId, i64)]) {
        for (id, offset) in starts {
            if self.partitions.contains_key(id) {
                self.position_mut(*id).offset.get_or_insert(*offset);
            }
        }
    }

    pub(super) fn config(&self) -> QueueConfig {
        self.settings.config.unwrap_or(CONFIG_DEFAULT)
    }

    fn configure(&mut self, change: QueueConfig) {
        let old = self.config();
        let new = QueueConfig {
            lease_ms: change.lease_ms.or(old.lease_ms),
            attempts_max: change.attempts_max.or(old.attempts_max),
            retry_delay_ms: change.retry_delay_ms.or(old.retry_delay_ms),
            retry_delay_ms_max: change.retry_delay_ms_max.or(old.retry_delay_ms_max),
            window_records: change.window_records.or(old.window_records),
            breaker_percent: change.breaker_percent.or(old.breaker_percent),
        };
        if new != old {
            self.settings.config = Some(new);
            self.changed.insert(Key::Settings);
        }
    }

    /// Changes all that is asked, or nothing.
    pub fn update(
        &mut self,
        change: &UpdateGroupRequest,
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        let config = change.config.unwrap_or_default();
        self.check_mode(
            self.is_queue() || (config == QueueConfig::default() && change.paused.is_none()),
        )?;
        if let Some(topics) = &change.topics {
            self.check_capacity_for(&selected(topics, catalog))?;
            self.set_topics(topics.clone(), catalog);
        }
        self.configure(config);
        match change.paused {
            Some(true) => self.set_paused(ThrottleReason::Paused),
            Some(false) => self.set_paused(ThrottleReason::Unspecified),
            None => {}
        }
        Ok(())
    }

    /// Why it is paused, if it is.
    pub fn paused(&self) -> Option<ThrottleReason> {
        Some(self.settings.paused()).filter(|reason| *reason != ThrottleReason::Unspecified)
    }

    pub(super) fn set_paused(&mut self, reason: ThrottleReason) {
        self.settings.set_paused(reason);
        self.deaths = 0;
        self.changed.extend([Key::Settings, Key::Counters]);
    }

    /// Deletes all its rows.
    pub fn delete(&mut self) -> Result<(), Refusal> {
        self.check_exists()?;
        self.check_inactive()?;
        self.keep_topics(&[]);
        self.changed
            .extend([Key::Settings, Key::Counters, Key::Redriven]);
        *self = Self {
            now: self.now,
            table_capacity: self.table_capacity,
            is_node_full: self.is_node_full,
            epoch: self.epoch,
            lease_id: self.lease_id,
            revisions: self.revisions,
            // It is empty, but knows which rows are to go.
            queue: std::mem::take(&mut self.queue),
            changed: std::mem::take(&mut self.changed),
            ..Self::default()
        };
        Ok(())
    }

    fn set_topics(&mut self, topics: GroupTopics, catalog: &Catalog) {
        self.settings.topics = Some(topics);
        self.changed.insert(Key::Settings);
        self.follow(catalog);
    }

    /// The oldest catalog that it can follow: an older one may lack a topic that is not deleted.
    pub fn catalog_version(&self) -> u64 {
        self.settings.catalog_version
    }

    /// Adds and removes partitions, as the catalog has them now.
    pub fn follow(&mut self, catalog: &Catalog) {
        let topics = self
            .settings
            .topics
            .clone()
            .unwrap_or_else(|| self.topics_with_offsets());
        self.follow_topics(&selected(&topics, catalog), catalog);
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
        let wanted: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        let topics = &topics[..topics.len().min(GROUP_PARTITIONS_MAX)];
        if self.keep_topics(topics) {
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
    fn keep_topics(&mut self, topics: &[&Topic]) -> bool {
        let names: BTreeMap<_, _> = topics.iter().map(|it| (it.name.clone(), it.id.0)).collect();
        if names == self.settings.topic_ids {
            return false;
        }
        let gone = self
            .partitions()
            .filter(|(id, name)| names.get(*name) != Some(&id.topic.0));
        for id in gone.map(|(id, _)| id).collect::<Vec<_>>() {
            self.disown(id);
            self.queue.clear(id);
            self.partitions.remove(&id);
            self.partitions_changed();
        }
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

    fn partitions_changed(&mut self) {
        self.revisions.partitions += 1;
        self.balance = Balance::Changed;
    }
}

//! Creating, changing and deleting a consumer group.

use kelda_proto::{
    internal::v1::GroupTerms,
    v1::{
        self, GroupMode, QueueConfig, QueuePriorities, RecordState, ThrottleReason,
        UpdateGroupRequest,
    },
};

use super::{
    ConsumerGroup, FILTER_SETTING, Key, PartitionId, Refusal, named_settings, queue::State,
    selected,
};
use crate::catalog::Catalog;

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
    /// Where it starts in the topics that it gains; in other partitions at the oldest record.
    pub starts: &'a [(PartitionId, i64)],
}

/// Fails unless a consumer group of this mode can have these settings.
pub(super) fn check_pacing(
    mode: GroupMode,
    priorities: Option<&QueuePriorities>,
    key_interval_ms: i32,
) -> Result<(), Refusal> {
    let is_queue = matches!(mode, GroupMode::Queue | GroupMode::QueueByKey);
    if key_interval_ms > 0 && mode != GroupMode::QueueByKey {
        Err(Refusal::NotByKey)
    } else if !is_queue && priorities.is_some_and(|it| !it.topics.is_empty()) {
        Err(Refusal::NoQueue)
    } else {
        Ok(())
    }
}

impl ConsumerGroup {
    /// Whether it has topics. If not, [`ConsumerGroup::open`] uses its [`Defaults`].
    pub fn has_topics(&self) -> bool {
        self.settings.topics.is_some()
    }

    /// Checks what a client expects, and creates the consumer group if it does not exist. Declared values stay.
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
        self.check_same_mode(mode)?;
        let config = terms.config.unwrap_or_default();
        let needs_queue = config != QueueConfig::default() || defaults.mode != GroupMode::Log;
        if needs_queue && mode == GroupMode::Log {
            return Err(if self.exists() {
                Refusal::NoQueue
            } else {
                Refusal::NoMode
            });
        }
        self.check_no_classic_members()?;
        // Otherwise one caller could make all the other members miss records.
        let sets_filter = !terms.filter.is_empty() && self.takes_filter();
        let follows = terms.follow_declared_filter && self.declares(FILTER_SETTING);
        if !terms.filter.is_empty() && !sets_filter && !follows && terms.filter != self.filter() {
            return Err(Refusal::OtherFilter);
        }
        match (&self.settings.topics, &terms.topics) {
            (None, None) => return self.check_exists().and(Err(Refusal::NoTopics)),
            (None, Some(topics)) => {
                let mut topics = topics.clone();
                // The filter would apply to topics that the caller has not named.
                if !sets_filter {
                    self.inherit_classic_topics(&mut topics);
                }
                self.check_first_topics(&selected(&topics, catalog))?;
                self.create(mode);
                if sets_filter {
                    self.set_filter(&terms.filter);
                }
                self.set_topics(topics, catalog);
                self.start_at(defaults.starts);
            }
            (Some(own), Some(asked)) if own != asked => {
                if self.add_topics(asked, catalog)? {
                    self.start_at(defaults.starts);
                }
            }
            (Some(_), _) => {}
        }
        self.configure(self.undeclared(config));
        Ok(())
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

    pub(super) fn start_at(&mut self, starts: &[(PartitionId, i64)]) {
        for (id, offset) in starts {
            if self
                .partitions
                .get(id)
                .is_some_and(|it| it.stored.offset.is_none())
            {
                let position = self.position_mut(*id);
                (position.offset, position.history_offset) = (Some(*offset), *offset);
                // The queue never comes to these.
                for at in self.queue.offsets(*id, 0..*offset) {
                    if self.queue.record(at).state == State::Cancelled {
                        self.end(at, RecordState::Cancelled);
                    }
                }
            }
        }
    }

    pub(super) fn config(&self) -> QueueConfig {
        self.settings.config.unwrap_or(CONFIG_DEFAULT)
    }

    pub(super) fn configure(&mut self, change: QueueConfig) {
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

    /// Changes all that is asked and declares its values, or changes nothing.
    pub fn update(
        &mut self,
        change: &UpdateGroupRequest,
        catalog: &Catalog,
    ) -> Result<(), Refusal> {
        self.update_with(change, false, catalog).map(drop)
    }

    /// As [`ConsumerGroup::update`], and returns what a list says of it afterwards. `is_same_filter`: the new filter means the same
    /// as the old one, so only its text changes.
    pub fn update_with(
        &mut self,
        change: &UpdateGroupRequest,
        is_same_filter: bool,
        catalog: &Catalog,
    ) -> Result<v1::ConsumerGroup, Refusal> {
        let config = change.config.unwrap_or_default();
        self.check_mode(
            self.is_queue() || (config == QueueConfig::default() && change.paused.is_none()),
        )?;
        check_pacing(
            self.settings.mode(),
            change.priorities.as_ref(),
            change.key_interval_ms(),
        )?;
        if !change.filter().is_empty() {
            self.check_no_classic_members()?;
        }
        if self.is_table_full() && change.filter().len() > self.filter().len() {
            return Err(Refusal::TABLE_FULL);
        }
        if let Some(topics) = &change.topics {
            self.check_capacity_for(&selected(topics, catalog))?;
        }
        if !change.validate_only {
            self.apply_update(change, is_same_filter, catalog);
            return Ok(self.summary());
        }
        // Without the records, which may be many.
        let mut trial = Self {
            settings: self.settings.clone(),
            ..Self::default()
        };
        trial.apply_update(change, is_same_filter, catalog);
        Ok(v1::ConsumerGroup {
            member_count: self.member_count() as i32,
            kafka: self.summary().kafka,
            ..trial.summary()
        })
    }

    fn apply_update(
        &mut self,
        change: &UpdateGroupRequest,
        is_same_filter: bool,
        catalog: &Catalog,
    ) {
        if let Some(topics) = &change.topics {
            self.settings.added_prefixes.clear();
            self.set_topics(topics.clone(), catalog);
        }
        self.configure(change.config.unwrap_or_default());
        match &change.filter {
            Some(filter) if is_same_filter => self.store_filter(filter),
            Some(filter) => self.set_filter(filter),
            None => {}
        }
        let named = named_settings(change.config, change.filter.is_some());
        self.declare(&named, &change.undeclare, catalog);
        self.pace(change.priorities.as_ref(), change.key_interval_ms);
        if let Some(skips) = change.skip_damaged {
            self.settings.skip_damaged = skips;
            self.changed.insert(Key::Settings);
        }
        match change.paused {
            Some(true) => self.set_paused(ThrottleReason::Paused),
            Some(false) => self.set_paused(ThrottleReason::Unspecified),
            None => {}
        }
    }

    /// Changes those that are given.
    pub(super) fn pace(
        &mut self,
        priorities: Option<&QueuePriorities>,
        key_interval_ms: Option<i32>,
    ) {
        if let Some(priorities) = priorities {
            self.set_priorities(priorities);
        }
        if let Some(interval_ms) = key_interval_ms {
            self.set_key_interval(interval_ms);
        }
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
        self.changed.extend(std::mem::take(&mut self.staged).keys());
        self.free_unique_keys();
        self.forget_classic();
        self.changed
            .extend(self.transactions.ids().into_iter().map(Key::Stage));
        self.changed
            .extend([Key::Settings, Key::Counters, Key::Redriven, Key::History]);
        *self = Self {
            now: self.now,
            table_bytes: self.table_bytes,
            is_node_full: self.is_node_full,
            epoch: self.epoch,
            lease_id: self.lease_id,
            revisions: self.revisions,
            notified: self.take_notified(),
            // It is empty, but knows which rows are to go.
            queue: std::mem::take(&mut self.queue),
            changed: std::mem::take(&mut self.changed),
            ..Self::default()
        };
        Ok(())
    }
}

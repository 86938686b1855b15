//! The steps for topics.

use std::collections::BTreeSet;

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{self, CreateTopicRequest, TopicConfig, UpdateTopicRequest},
};
use kelda_server::{
    machine::topic_config::{Effective, SETTINGS, Setting, check_tiering},
    types::access::is_internal_topic,
};
use prost_types::FieldMask;

use super::{
    Action, Detail, Phase, Planner, is_declarable,
    schemas::{self, Filters},
    some_of,
};
use crate::{
    commands::{
        apply::{
            file::values::OfKind,
            model::{Topic, effective, is_waiting, reads, waiting},
        },
        group::selects,
        schema::to_wire,
    },
    failure::Exit,
    parse::duration::human,
};

/// The settings that differ, each with both values as the file would have them.
fn changes(
    old: Effective,
    new: Effective,
) -> impl Iterator<Item = (&'static Setting, [String; 2])> {
    let both = [old, new].map(TopicConfig::from);
    SETTINGS.iter().filter_map(move |setting| {
        let values = both.map(|it| OfKind(setting.kind).text(setting.value(&it)));
        (values[0] != values[1]).then_some((setting, values))
    })
}

/// The settings that differ, each with its path.
fn differences(old: Effective, new: Effective) -> impl Iterator<Item = (String, Detail)> {
    changes(old, new)
        .map(|(it, [old, new])| (it.path.to_owned(), Detail::changed(it.key, old, new)))
}

impl Planner<'_> {
    /// Returns the names of the topics that are there in the end.
    pub(super) fn topics(&mut self, filters: &mut Filters) -> BTreeSet<String> {
        let (wanted, cluster) = (self.wanted, self.cluster);
        for (name, topic) in &wanted.topics {
            let Some(stored) = cluster.topics.get(name) else {
                self.create_topic(name, topic, filters);
                continue;
            };
            self.update_topic(stored, topic);
            match &topic.typed {
                Some(typed) => self.update_schema(stored, typed, filters),
                None if stored.schema.is_some() => self.plan.notes.push(format!(
                    "topic {name} keeps its schema: add it to the file, or run kelda schema delete {name}"
                )),
                None => {}
            }
        }
        let mut staying = Vec::from_iter(wanted.topics.keys());
        for (name, stored) in &cluster.topics {
            if !wanted.topics.contains_key(name) && !self.prune_topic(stored, filters) {
                staying.push(name);
            }
        }
        self.check_filters(filters, &staying);
        staying.into_iter().cloned().collect()
    }

    fn create_topic(&mut self, name: &str, topic: &Topic, filters: &mut Filters) {
        let schema = topic.typed.as_ref().map(|it| &it.schema);
        let mut config = effective(name, topic.config);
        self.check_table(name, config);
        self.note_tiering(name, topic, config);
        let phase = filters.phase_of_new(name, schema, config.keep_until_settled);
        // Records that its first consumer group settles would be gone for the second.
        if config.keep_until_settled && phase == Phase::BeforeGroups && self.readers(name) > 1 {
            self.finish_topic(name, config);
            config = waiting(config);
        }
        let numbers = [
            ("partitions", topic.partitions),
            ("replication-factor", topic.replicas),
        ];
        let mut details = Vec::from_iter(
            numbers
                .into_iter()
                .filter_map(|(key, it)| Some(Detail::new(key, it?))),
        );
        let changed = differences(Effective::of(&TopicConfig::default()), config);
        details.extend(changed.map(|it| it.1));
        if let Some(typed) = &topic.typed {
            details.push(Detail::new("schema", typed.schema.message_name()));
            details.extend(schemas::config_details(None, typed));
            self.report_unenforced(name, typed, true);
        }
        for detail in &mut details {
            detail.from = None;
        }
        let request = CreateTopicRequest {
            name: name.to_owned(),
            partition_count: topic.partitions.unwrap_or(1),
            replication_factor: topic.replicas.unwrap_or(0),
            config: Some(config.into()),
            schema: topic
                .typed
                .as_ref()
                .map(|it| to_wire(&it.schema, !it.unenforced.is_empty())),
            schema_config: topic.typed.as_ref().map(schemas::config),
            // The call of a killed run may still arrive.
            if_not_exists: true,
            validate_only: false,
        };
        filters
            .schemas
            .extend(schema.map(|it| (name.to_owned(), it.clone())));
        self.step(phase, Action::CreateTopic(request), details);
    }

    /// Counts the consumer groups that read a topic before or after the plan.
    fn readers(&self, topic: &str) -> usize {
        let (wanted, stored) = (self.wanted.groups.iter(), self.cluster.groups.iter());
        let mut names = BTreeSet::new();
        names.extend(wanted.filter_map(|(name, it)| selects(&it.topics, topic).then_some(name)));
        names.extend(stored.filter_map(|(name, it)| reads(it, topic).then_some(name)));
        names.len()
    }

    /// Gives a new topic its own configuration, once its consumer groups exist.
    fn finish_topic(&mut self, name: &str, config: Effective) {
        let first = waiting(config);
        let (paths, details) = differences(first, config).unzip();
        let request = UpdateTopicRequest {
            name: name.to_owned(),
            config: Some(config.into()),
            update_mask: Some(FieldMask { paths }),
            ..Default::default()
        };
        let action = Action::UpdateTopic(request, [first, config]);
        self.step(Phase::UpdateTopics, action, details);
    }

    fn update_topic(&mut self, stored: &v1::Topic, topic: &Topic) {
        let name = &stored.name;
        let old = Effective::of(&stored.config.unwrap_or_default());
        let new = self.without_surprises(name, old, topic.config);
        self.check_table(name, new);
        if !old.tiered {
            self.note_tiering(name, topic, new);
        }
        if !(new.tiered && new.requires_keys())
            && let Err(rule) = check_tiering(old.tiered, &old.into(), &new.into())
        {
            let key = rule.field.trim_start_matches("config.").replace('_', "-");
            let cause = format!("{key} {}", rule.message);
            return self.refuse(Exit::Failed, &["topics", name, &key], cause);
        }
        let (mut paths, mut details): (Vec<_>, Vec<_>) = differences(old, new).unzip();
        if old.requires_keys() != new.requires_keys() && old.retention_ms == new.retention_ms {
            // Otherwise a retention that was never set would change with its default.
            paths.push("retention_ms".to_owned());
        }
        let partitions = topic.partitions.filter(|it| *it != stored.partition_count);
        let replicas = topic.replicas.filter(|it| *it != stored.replication_factor);
        let now = stored.partition_count;
        if partitions.is_some_and(|it| it < now) {
            let cause = format!(
                "topic {name} has {now} partitions, and cannot lose any: write partitions: {now}"
            );
            return self.refuse(Exit::Failed, &["topics", name, "partitions"], cause);
        }
        if partitions.is_some() && (old.key_index || new.key_index) {
            let cause = format!(
                "with a key index, topic {name} cannot get more partitions: write partitions: {now}"
            );
            return self.refuse(Exit::Failed, &["topics", name, "partitions"], cause);
        }
        if let Some(count) = partitions {
            details.push(Detail::changed("partitions", now, count));
            let note = format!("with more partitions, keys of topic {name} may map to other ones");
            self.plan.notes.push(note);
        }
        details.extend(
            replicas.map(|it| Detail::changed("replication-factor", stored.replication_factor, it)),
        );
        if !details.is_empty() {
            let request = UpdateTopicRequest {
                name: name.clone(),
                // An empty mask would stand for all its fields.
                config: (!paths.is_empty()).then(|| new.into()),
                update_mask: Some(FieldMask { paths }),
                replication_factor: replicas.unwrap_or(0),
                partition_count: partitions.unwrap_or(0),
                topic_id: Some(stored.id),
            };
            self.step(
                Phase::UpdateTopics,
                Action::UpdateTopic(request, [old, new]),
                details,
            );
        }
    }

    fn note_tiering(&mut self, name: &str, topic: &Topic, new: Effective) {
        if new.tiered
            && !new.keep_until_settled
            && let (None, Some(age)) = (topic.config.retention_ms, new.retention_ms)
        {
            self.plan.notes.push(format!(
                "topic {name} still deletes records after {}, in both tiers: retention: forever keeps them",
                human(age)
            ));
        }
    }

    fn check_table(&mut self, name: &str, config: Effective) {
        let key = match (config.compact, config.key_index) {
            (true, _) => "compact",
            (false, true) => "key-index",
            (false, false) => return,
        };
        let cause = if name.ends_with(DEAD_LETTER_SUFFIX) {
            format!("a dead-letter topic cannot be a table: leave out {key}")
        } else if config.tiered {
            format!("{key} and tiered exclude each other: set one to false")
        } else if config.keep_until_settled {
            format!("{key} and keep-until-settled exclude each other: set one to false")
        } else {
            return;
        };
        self.refuse(Exit::Failed, &["topics", name, key], cause);
    }

    /// An absent key stands for its default, unless that would delete records sooner.
    fn without_surprises(&mut self, name: &str, old: Effective, given: TopicConfig) -> Effective {
        let (default, mut new) = (effective(name, given), effective(name, given));
        if is_waiting(old) && new.keep_until_settled {
            return new;
        }
        let length = |it: Effective| it.retention_ms.unwrap_or(i64::MAX);
        if given.retention_ms.is_none() && length(new) < length(old) {
            new.retention_ms = old.retention_ms;
        }
        new.keep_until_settled = given.keep_until_settled.unwrap_or(old.keep_until_settled);
        if new.compact && given.tombstone_retention_ms.is_none() {
            new.tombstone_retention_ms = new.tombstone_retention_ms.max(old.tombstone_retention_ms);
        }
        if new.compact && given.compact_after_ms.is_none() {
            new.compact_after_ms = old.compact_after_ms;
        }
        for (Setting { key, .. }, [kept, default]) in changes(new, default) {
            self.plan.notes.push(format!(
                "topic {name} keeps {key}: {kept}, since the default may delete records: write that into the file, or {key}: {default}"
            ));
        }
        if old.tiered && given.tiered.is_none() {
            new.tiered = true;
            if given.local_retention_ms.is_none() {
                new.local_retention_ms = old.local_retention_ms;
            }
            if given.local_retention_bytes.is_none() {
                new.local_retention_bytes = old.local_retention_bytes;
            }
            self.plan.notes.push(format!(
                "topic {name} keeps tiered: true and its local retention, since the disks may fill up otherwise: write that into the file, or tiered: false"
            ));
        }
        new
    }

    /// Returns whether the plan deletes it.
    fn prune_topic(&mut self, stored: &v1::Topic, filters: &mut Filters) -> bool {
        let (name, wanted, groups) = (&stored.name, self.wanted, &self.cluster.groups);
        let is_kept = |group: &str| {
            let is_out_of_reach = |it| !wanted.owns_group(group) || !is_declarable(it);
            wanted.groups.contains_key(group) || groups.get(group).is_some_and(is_out_of_reach)
        };
        let has_live_letters = name.strip_suffix(DEAD_LETTER_SUFFIX).is_some_and(is_kept);
        if !wanted.owns_topic(name)
            || is_internal_topic(name)
            || has_live_letters
            || !self.deletes(format!("topic {name}"))
        {
            return false;
        }
        let others = groups.iter().filter(|(reader, group)| {
            reads(group, name) && !wanted.groups.contains_key(*reader) && is_kept(reader)
        });
        let others = Vec::from_iter(others.map(|it| it.0.clone()));
        if !others.is_empty() {
            self.plan.notes.push(format!(
                "--prune deletes topic {name}, which these consumer groups outside the file read: {}",
                some_of(&others)
            ));
        }
        for (reader, group) in &wanted.groups {
            if group.topics.names.contains(name) {
                let cause = format!(
                    "--prune would delete topic {name}, which consumer group {reader} reads: add it to topics, or take it out here"
                );
                self.refuse(Exit::Failed, &["groups", reader, "topics"], cause);
            }
        }
        // A prefix may select it, and the broker refuses a filter that does not fit.
        let phase = match filters.new_ones_fit(name, self.cluster.schemas.get(name)) {
            true => Phase::DeleteTopics,
            false => Phase::BeforeGroups,
        };
        self.step(
            phase,
            Action::DeleteTopic(name.clone(), stored.id),
            Vec::new(),
        );
        true
    }
}

//! The steps for schemas. They go before or after those of the consumer groups, so that each filter fits its topics at every moment.

use std::{collections::HashMap, slice};

use kelda_cel::{CompileError, Filter, Harm, SchemaChange};
use kelda_proto::v1::{self, ConsumerGroup, GroupTopics, SchemaConfig, UpdateSchemaRequest};
use kelda_schema::{
    Schema, diff,
    evolution::{self, Leniency},
    revert::with_additions,
};

use super::{Action, Detail, Phase, Planner, some_of};
use crate::{
    commands::{
        apply::model::{Cluster, Typed, reads},
        schema::{rules, to_wire, warnings},
    },
    failure::Exit,
};

/// The plan shows so many changed declarations of a schema.
const CHANGES_SHOWN_MAX: usize = 20;

/// The topics and the filter of a consumer group.
pub(super) struct Filtered {
    pub(super) group: ConsumerGroup,
    /// Whether a step sets either. Then the broker checks the filter against all its topics.
    is_touched: bool,
}

/// The consumer groups that have a filter, before and after their steps.
#[derive(Default)]
pub(super) struct Filters {
    pub(super) before: Vec<Filtered>,
    pub(super) after: Vec<Filtered>,
    /// The schemas that topics get, where the file has one.
    pub(super) schemas: HashMap<String, Schema>,
    verdicts: Verdicts,
}

/// A filter may read a thousand topics of one schema, and takes milliseconds to compile.
#[derive(Default)]
struct Verdicts(HashMap<(String, Option<Address>), Verdict>);

type Verdict = (Option<Schema>, Option<CompileError>);

/// Of a descriptor set, with the name of the message.
type Address = (usize, String);

impl Filtered {
    pub(super) fn of(group: &ConsumerGroup) -> Self {
        Self {
            group: group.clone(),
            is_touched: false,
        }
    }

    pub(super) fn touched(name: &str, topics: &GroupTopics, filter: String) -> Self {
        let group = ConsumerGroup {
            name: name.to_owned(),
            topics: Some(topics.clone()),
            filter,
            ..Default::default()
        };
        Self {
            group,
            is_touched: true,
        }
    }
}

impl Verdicts {
    fn misfit(&mut self, it: &Filtered, schema: Option<&Schema>) -> Option<CompileError> {
        // The entry keeps its schema alive, so no other one gets that address.
        let address = |it: &Schema| {
            (
                it.descriptor_set().as_ptr().addr(),
                it.message_name().to_owned(),
            )
        };
        let entry = self.0.entry((it.group.filter.clone(), schema.map(address)));
        let compile = || {
            (
                schema.cloned(),
                Filter::compile(&it.group.filter, schema).err(),
            )
        };
        entry.or_insert_with(compile).1.clone()
    }

    fn fits(&mut self, it: &Filtered, schema: Option<&Schema>) -> bool {
        self.misfit(it, schema).is_none()
    }
}

impl Filters {
    /// Whether the schema can change while the consumer groups have their old filters.
    fn can_precede(&self, topic: &str, from: Option<&Schema>, to: &Schema) -> bool {
        keep_their_meaning(&self.before, topic, from, to)
    }

    /// Whether the consumer groups can get their new filters first, and the schema can change after that.
    fn can_follow(&mut self, topic: &str, from: Option<&Schema>, to: &Schema) -> bool {
        self.new_ones_fit(topic, from) && keep_their_meaning(&self.after, topic, from, to)
    }

    /// Whether the broker takes the new filters while `topic` has this schema.
    pub(super) fn new_ones_fit(&mut self, topic: &str, schema: Option<&Schema>) -> bool {
        let mut readers = self
            .after
            .iter()
            .filter(|it| it.is_touched && reads(&it.group, topic));
        readers.all(|it| self.verdicts.fits(it, schema))
    }

    /// When to create a topic. The broker checks a filter without topics as one for JSON, which not every filter is.
    pub(super) fn phase_of_new(
        &mut self,
        topic: &str,
        schema: Option<&Schema>,
        needs_groups: bool,
    ) -> Phase {
        let mut readers = self.before.iter().filter(|it| reads(&it.group, topic));
        let should_wait = needs_groups || !readers.all(|it| self.verdicts.fits(it, schema));
        match should_wait && self.new_ones_fit(topic, None) {
            true => Phase::AfterGroups,
            false => Phase::BeforeGroups,
        }
    }
}

/// A filter that is stalled already has no meaning to lose.
fn keep_their_meaning(all: &[Filtered], topic: &str, from: Option<&Schema>, to: &Schema) -> bool {
    let Some(change) = SchemaChange::between(from.cloned(), Some(to.clone())) else {
        return true;
    };
    let mut readers = all.iter().filter(|it| reads(&it.group, topic));
    !readers.any(|it| matches!(change.harm(&it.group.filter), Some(Harm::Breaks(_))))
}

/// Tells of each consumer group that its filter stalls, as after a forced change of a schema. The cluster MUST have all its schemas.
pub(in crate::commands::apply) fn stalls(cluster: &Cluster) -> Vec<String> {
    let (mut verdicts, mut found) = (Verdicts::default(), Vec::new());
    for group in cluster.groups.values().filter(|it| !it.filter.is_empty()) {
        let it = Filtered::of(group);
        let mut read = cluster.topics.keys().filter(|topic| reads(group, topic));
        let stall = read.find_map(|topic| {
            let error = verdicts.misfit(&it, cluster.schemas.get(topic))?;
            Some(stall_note(&group.name, topic, &error))
        });
        found.extend(stall);
    }
    found
}

fn stall_note(group: &str, topic: &str, error: &CompileError) -> String {
    let error = shown(error);
    format!(
        "consumer group {group} is stalled, since its filter does not fit topic {topic} ({error})"
    )
}

impl Planner<'_> {
    /// Refuses filters that would not fit the topics that are there in the end.
    pub(super) fn check_filters(&mut self, filters: &mut Filters, topics: &[&String]) {
        let cluster = self.cluster;
        for it in &filters.after {
            let name = &it.group.name;
            let mut read = topics
                .iter()
                .filter(|topic| reads(&it.group, topic))
                .peekable();
            if read.peek().is_none()
                && it.is_touched
                && let Some(error) = filters.verdicts.misfit(it, None)
            {
                let cause = format!(
                    "the filter of consumer group {name} is invalid: {}",
                    shown(&error)
                );
                self.refuse(Exit::Usage, &["groups", name, "filter"], cause);
            }
            let mut stall = None;
            for topic in read {
                let now = cluster.schemas.get(*topic);
                let next = filters.schemas.get(*topic).or(now);
                let is_new = !cluster.topics.contains_key(*topic);
                if !it.is_touched && !is_new && (next == now || !filters.verdicts.fits(it, now)) {
                    // Only for the file's consumer groups are all schemas read.
                    if stall.is_none() && self.wanted.groups.contains_key(name) {
                        let error = filters.verdicts.misfit(it, next);
                        stall = error.map(|error| stall_note(name, topic, &error));
                    }
                    continue;
                }
                if let Some(error) = filters.verdicts.misfit(it, next) {
                    self.report_misfit(it, topic, is_new, &error);
                    break;
                }
            }
            let note = stall.map(|it| format!("{it}: change the filter or the schema"));
            self.plan.notes.extend(note);
        }
    }

    fn report_misfit(&mut self, it: &Filtered, topic: &str, is_new: bool, error: &CompileError) {
        let (name, error) = (&it.group.name, shown(error));
        let misfit =
            format!("the filter of consumer group {name} would not fit topic {topic} ({error})");
        match self.wanted.groups.get(name) {
            Some(group) if it.is_touched || group.declared.filter().is_some() => {
                self.refuse(Exit::Usage, &["groups", name, "filter"], misfit);
            }
            Some(_) => {
                let advice = "its members have set that filter, so give it another in the file";
                self.refuse(
                    Exit::Incompatible,
                    &["groups", name],
                    format!("{misfit}: {advice}"),
                );
            }
            // Otherwise anybody's prefix could keep a team from creating its topics.
            None if is_new => self.plan.notes.push(misfit),
            None => {
                let advice = "change that filter first, or add the consumer group to the file";
                self.refuse(
                    Exit::Incompatible,
                    &["topics", topic, "schema"],
                    format!("{misfit}: {advice}"),
                );
            }
        }
    }

    pub(super) fn update_schema(
        &mut self,
        topic: &v1::Topic,
        typed: &Typed,
        filters: &mut Filters,
    ) {
        let (name, now) = (&topic.name, self.cluster.schemas.get(&topic.name));
        let revert = self.cluster.reverts.get(name).zip(now);
        let (next, kept) = match (revert, now) {
            (Some((version, now)), _) => (self.reverted(name, *version, &typed.schema, now), None),
            (None, Some(now)) if *now != typed.schema => warnings::carried(now, &typed.schema),
            (None, _) => (typed.schema.clone(), None),
        };
        self.plan.warnings.extend(kept.map(|it| (name.clone(), it)));
        let (mut phase, mut from) = (Phase::BeforeGroups, now.cloned());
        if !filters.can_precede(name, now, &next) {
            phase = Phase::AfterGroups;
            if !filters.can_follow(name, now, &next) {
                from = self.bridge(topic, typed, &next, filters).or(from);
            }
        }
        let (mut request, mut details) = version(topic, typed, from.as_ref(), &next);
        if let Some((number, _)) = revert.filter(|_| request.schema.is_some()) {
            (request.schema, request.revert_to_version) = (None, *number);
            details.insert(0, Detail::new("back to version", number));
        }
        details.extend(config_details(topic.schema.as_ref(), typed));
        if !details.is_empty() {
            request.config = Some(config(typed));
            let before = topic.schema.as_ref().map(v1::SchemaSummary::validation);
            let needs_consent = request.schema.is_some() || before != Some(typed.validation);
            if request.revert_to_version == 0 && !typed.unenforced.is_empty() {
                request.schema.get_or_insert_with(rules::consent);
            }
            self.report_unenforced(name, typed, needs_consent);
            self.step(phase, Action::UpdateSchema(request), details);
            self.warn(topic, &next, typed);
        }
        filters.schemas.insert(name.clone(), next);
    }

    fn warn(&mut self, topic: &v1::Topic, next: &Schema, typed: &Typed) {
        let (Some(now), Some(summary)) = (self.cluster.schemas.get(&topic.name), &topic.schema)
        else {
            return;
        };
        let wanted = Leniency {
            allows_unknown: typed.allows_unknown,
            only_counts: typed.validation == v1::ValidationMode::Count,
        };
        let found = warnings::between(now, next, [warnings::leniency(summary), wanted]);
        let found = found.into_iter().map(|it| (topic.name.clone(), it));
        self.plan.warnings.extend(found);
    }

    pub(super) fn report_unenforced(&mut self, topic: &str, typed: &Typed, needs_consent: bool) {
        if let Some(refusal) = typed.refusal.clone().filter(|_| needs_consent) {
            return self.refuse(Exit::Usage, &["topics", topic, "schema"], refusal);
        }
        let lines = typed.unenforced.iter();
        let notes = lines.map(|it| format!("topic {topic}: {it}"));
        self.plan.notes.extend(notes);
    }

    /// The schema after a revert, which keeps the additions of later versions.
    fn reverted(&mut self, topic: &str, version: i32, earlier: &Schema, now: &Schema) -> Schema {
        // Release 0.3 stored no files for an `Any`, and a revert to such a version brings none.
        let is_bare = now.without_supplied_files().is_ok_and(|it| it == *now);
        let bare = earlier.without_supplied_files().ok().filter(|_| is_bare);
        let earlier = bare.as_ref().unwrap_or(earlier);
        let next = with_additions(earlier, now).unwrap_or_else(|_| earlier.clone());
        let kept = Vec::from_iter(diff::between(earlier, &next).into_iter().map(|it| it.name));
        if !kept.is_empty() {
            self.plan.notes.push(format!(
                "topic {topic} follows version {version} of its schema, but records may need what later versions have added to {}: declare or reserve that in the next change",
                some_of(&kept)
            ));
        }
        if diff::between(now, &next).is_empty() {
            now.clone()
        } else {
            next
        }
    }

    /// Adds a step to a version with the fields of both schemas, and returns that.
    fn bridge(
        &mut self,
        topic: &v1::Topic,
        typed: &Typed,
        next: &Schema,
        filters: &mut Filters,
    ) -> Option<Schema> {
        let (name, now) = (&topic.name, self.cluster.schemas.get(&topic.name));
        // Other checks name these causes better.
        let is_breaking = now.is_some_and(|it| !evolution::check(it, next).is_empty());
        let is_revert = self.cluster.reverts.contains_key(name);
        let mut kept = filters
            .after
            .iter()
            .filter(|it| !it.is_touched && reads(&it.group, name));
        let stays_harmed = kept.any(|it| !keep_their_meaning(slice::from_ref(it), name, now, next));
        if (is_breaking && !is_revert) || stays_harmed || !filters.new_ones_fit(name, Some(next)) {
            return None;
        }
        let both = now
            .filter(|_| !is_revert)
            .and_then(|it| with_additions(it, next).ok());
        let both = both.filter(|it| {
            evolution::check(it, next).is_empty()
                && filters.can_precede(name, now, it)
                && filters.can_follow(name, Some(it), next)
        });
        let Some(both) = both else {
            let cause = format!(
                "no version of the schema fits both the old and the new filters of topic {name}: first apply filters that fit the old and the new schema"
            );
            self.refuse(Exit::Incompatible, &["topics", name, "schema"], cause);
            return None;
        };
        let (mut request, mut details) = version(topic, typed, now, &both);
        // It has the rules of the stored version, which the topic has already.
        if let Some(schema) = &mut request.schema {
            schema.allow_unenforced_rules = true;
        }
        details.insert(
            0,
            Detail::new("for now", "a version that fits the old and the new filters"),
        );
        self.step(Phase::BeforeGroups, Action::UpdateSchema(request), details);
        Some(both)
    }
}

/// The request that takes a topic from one schema to another, and the differences. Both are empty for the same schema.
fn version(
    topic: &v1::Topic,
    typed: &Typed,
    from: Option<&Schema>,
    to: &Schema,
) -> (UpdateSchemaRequest, Vec<Detail>) {
    let request = UpdateSchemaRequest {
        topic: topic.name.clone(),
        topic_id: Some(topic.id),
        schema: (from != Some(to)).then(|| to_wire(to, !typed.unenforced.is_empty())),
        ..Default::default()
    };
    if request.schema.is_none() {
        return (request, Vec::new());
    }
    let changes = from.map(|it| diff::between(it, to)).unwrap_or_default();
    let more = changes.len().saturating_sub(CHANGES_SHOWN_MAX);
    let mut details =
        Vec::from_iter(
            changes
                .into_iter()
                .take(CHANGES_SHOWN_MAX)
                .map(|it| Detail {
                    key: it.name,
                    from: it.before,
                    to: it.after,
                }),
        );
    details.extend((more > 0).then(|| Detail::new("further changes", more)));
    if details.is_empty() {
        details.push(Detail::new("schema", to.message_name()));
    }
    (request, details)
}

pub(super) fn config(typed: &Typed) -> SchemaConfig {
    SchemaConfig {
        validation: typed.validation.into(),
        allow_unknown_fields: Some(typed.allows_unknown),
    }
}

/// A first schema is compared with the defaults.
pub(super) fn config_details(now: Option<&v1::SchemaSummary>, typed: &Typed) -> Vec<Detail> {
    let validation = now.map_or(v1::ValidationMode::Enforce, v1::SchemaSummary::validation);
    let allows_unknown = now.is_some_and(|it| it.allow_unknown_fields);
    let mut details = Vec::new();
    if validation != typed.validation {
        details.push(Detail::changed("validation", validation, typed.validation));
    }
    if allows_unknown != typed.allows_unknown {
        details.push(Detail::changed(
            "allow-unknown-fields",
            allows_unknown,
            typed.allows_unknown,
        ));
    }
    details
}

/// The error has the line of the file in front, so that of the filter stays only where it has several.
fn shown(error: &CompileError) -> String {
    match error.line {
        1 => format!("character {}: {}", error.column, error.message),
        _ => error.to_string(),
    }
}

//! The steps for consumer groups.

use kelda_proto::v1::{
    ConsumerGroup, CreateGroupRequest, GroupMode, GroupTopics, UpdateGroupRequest,
};

use super::{
    Action, Detail, Phase, Planner,
    schemas::{Filtered, Filters},
};
use crate::{
    client::nearest,
    commands::apply::{
        file::values::mode_name,
        model::{Group, HIDDEN, Setting, Settings},
    },
    commands::group::{selects, shown_priorities},
    failure::Exit,
    parse::duration::human,
};

/// Whether a file can describe it. One that has only committed offsets cannot be created.
pub(in crate::commands::apply) fn is_declarable(group: &ConsumerGroup) -> bool {
    group.topics.is_some()
}

impl Planner<'_> {
    /// Returns the filters before and after these steps.
    pub(super) fn groups(&mut self) -> Filters {
        let (wanted, cluster) = (self.wanted, self.cluster);
        let mut filters = Filters::default();
        for (name, group) in &wanted.groups {
            self.note_unknown_topics(name, group);
            filters.after.push(match cluster.groups.get(name) {
                None => self.create_group(name, group),
                Some(stored) => self.update_group(stored, group),
            });
        }
        for (name, stored) in &cluster.groups {
            filters.before.push(Filtered::of(stored));
            if wanted.groups.contains_key(name) {
                continue;
            }
            if wanted.owns_group(name)
                && is_declarable(stored)
                && self.deletes(format!("consumer group {name}"))
            {
                self.step(
                    Phase::DeleteGroups,
                    Action::DeleteGroup(name.clone()),
                    Vec::new(),
                );
            } else {
                filters.after.push(Filtered::of(stored));
            }
        }
        for all in [&mut filters.before, &mut filters.after] {
            all.retain(|it| !["", HIDDEN].contains(&it.group.filter.as_str()));
        }
        filters
    }

    fn note_unknown_topics(&mut self, name: &str, group: &Group) {
        let ranked = group.priorities.topics.iter().map(|it| &it.topic);
        for topic in ranked.filter(|it| !selects(&group.topics, it)) {
            self.plan.notes.push(format!(
                "consumer group {name} has a priority for topic {topic}, which it does not read"
            ));
        }
        let (wanted, stored) = (&self.wanted.topics, &self.cluster.topics);
        for topic in &group.topics.names {
            if !wanted.contains_key(topic) && !stored.contains_key(topic) {
                let nearest = nearest::among(topic, wanted.keys().chain(stored.keys()));
                let hint = nearest.map(|it| format!(": did you mean {it}?"));
                self.plan.notes.push(format!(
                    "consumer group {name} reads topic {topic}, which is neither in the file nor in the cluster{}",
                    hint.unwrap_or_default()
                ));
            }
        }
    }

    fn create_group(&mut self, name: &str, group: &Group) -> Filtered {
        let mut first = group.initial.clone();
        first.0.extend(group.declared.0.clone());
        let mut details = vec![
            Detail::new("topics", shown(&group.topics)),
            Detail::new("mode", mode_name(group.mode)),
        ];
        details.extend(
            first
                .0
                .iter()
                .map(|(key, value)| Detail::new(key.key(), value)),
        );
        details.extend(
            group
                .skips_damaged
                .then(|| Detail::new("skip-damaged", true)),
        );
        let priorities = Some(group.priorities.clone()).filter(|it| !it.topics.is_empty());
        details.extend(
            priorities
                .iter()
                .map(|it| Detail::new("priorities", shown_priorities(it))),
        );
        let key_interval_ms = Some(group.key_interval_ms).filter(|it| *it > 0);
        details.extend(key_interval_ms.map(|it| Detail::new("key-interval", human(it.into()))));
        let request = CreateGroupRequest {
            group: name.to_owned(),
            topics: Some(group.topics.clone()),
            mode: group.mode.into(),
            start: group.start,
            config: (group.mode != GroupMode::Log).then(|| first.config()),
            filter: first.filter(),
            skip_damaged: group.skips_damaged,
            priorities,
            key_interval_ms,
            // The call of a killed run may still arrive.
            if_not_exists: true,
            validate_only: false,
        };
        self.step(Phase::CreateGroups, Action::CreateGroup(request), details);
        let initial = first
            .0
            .keys()
            .filter(|it| !group.declared.0.contains_key(it));
        self.undeclare(name, &Vec::from_iter(initial.copied()));
        Filtered::touched(name, &group.topics, first.filter().unwrap_or_default())
    }

    fn update_group(&mut self, stored: &ConsumerGroup, group: &Group) -> Filtered {
        let name = &stored.name;
        if let Some((key, cause)) = obstacle(stored, group) {
            self.refuse(Exit::Failed, &["groups", name, key], cause);
            return Filtered::of(stored);
        }
        let (changes, mut details, released) = changed_settings(stored, group);
        let mut topics = stored.topics.clone().unwrap_or_default();
        topics.names.sort_unstable();
        topics.names.dedup();
        let has_other_topics = topics != group.topics;
        if has_other_topics {
            details.insert(
                0,
                Detail::changed("topics", shown(&topics), shown(&group.topics)),
            );
        }
        let skip_damaged = Some(group.skips_damaged).filter(|it| *it != stored.skip_damaged);
        details.extend(skip_damaged.map(|it| Detail::changed("skip-damaged", !it, it)));
        let old = stored.priorities.clone().unwrap_or_default();
        let priorities = Some(group.priorities.clone()).filter(|it| *it != old);
        details.extend(
            priorities.iter().map(|it| {
                Detail::changed("priorities", shown_priorities(&old), shown_priorities(it))
            }),
        );
        let old = stored.key_interval_ms();
        let key_interval_ms = Some(group.key_interval_ms).filter(|it| *it != old);
        details.extend(
            key_interval_ms
                .map(|it| Detail::changed("key-interval", human(old.into()), human(it.into()))),
        );
        if !details.is_empty() {
            let request = UpdateGroupRequest {
                group: name.clone(),
                topics: has_other_topics.then(|| group.topics.clone()),
                config: Some(changes.config()).filter(|it| *it != Default::default()),
                skip_damaged,
                priorities,
                key_interval_ms,
                filter: changes.filter(),
                ..Default::default()
            };
            self.step(Phase::UpdateGroups, Action::UpdateGroup(request), details);
        }
        self.undeclare(name, &released);
        match changes.filter() {
            None if !has_other_topics => Filtered::of(stored),
            filter => {
                let filter = filter.unwrap_or_else(|| stored.filter.clone());
                let mut after = Filtered::touched(name, &group.topics, filter);
                if !has_other_topics {
                    after
                        .group
                        .added_prefixes
                        .clone_from(&stored.added_prefixes);
                }
                after
            }
        }
    }

    /// A call of its own, since every call declares the values that it sets.
    fn undeclare(&mut self, name: &str, settings: &[Setting]) {
        if !settings.is_empty() {
            let request = UpdateGroupRequest {
                group: name.to_owned(),
                undeclare: settings.iter().map(|it| it.field().to_owned()).collect(),
                ..Default::default()
            };
            let keys = Vec::from_iter(settings.iter().map(|it| it.key())).join(", ");
            let details = vec![Detail::new("left to its members", keys)];
            self.step(Phase::Undeclare, Action::UpdateGroup(request), details);
        }
    }
}

fn obstacle(stored: &ConsumerGroup, group: &Group) -> Option<(&'static str, String)> {
    let (name, mode) = (&stored.name, mode_name(stored.mode()));
    if stored.mode() != group.mode {
        let advice = format!("write mode: {mode}, or use another name");
        Some((
            "mode",
            format!("consumer group {name} has the mode {mode}, which cannot change: {advice}"),
        ))
    } else if stored.filter == HIDDEN {
        let advice = "ask an administrator for describe on them";
        Some((
            "",
            format!("consumer group {name} has topics that you may not see: {advice}"),
        ))
    } else {
        None
    }
}

/// The values to set, the same for people, and the settings that are to be declared no longer.
fn changed_settings(
    stored: &ConsumerGroup,
    group: &Group,
) -> (Settings, Vec<Detail>, Vec<Setting>) {
    let (mut changes, mut details, mut released) = (Settings::default(), Vec::new(), Vec::new());
    for (setting, now) in Settings::of(stored).0 {
        let is_declared = setting.is_declared_in(stored);
        let next = match group.declared.0.get(&setting) {
            Some(value) if *value == now && !is_declared => {
                details.push(Detail::changed(
                    setting.key(),
                    format!("{now} (not declared)"),
                    value,
                ));
                changes.0.insert(setting, now);
                continue;
            }
            Some(value) => value.clone(),
            None if is_declared => {
                released.push(setting);
                let initial = group.initial.0.get(&setting).cloned();
                initial.unwrap_or_else(|| setting.default_value())
            }
            None => continue,
        };
        if next != now {
            details.push(Detail::changed(setting.key(), &now, &next));
            changes.0.insert(setting, next);
        }
    }
    (changes, details, released)
}

fn shown(topics: &GroupTopics) -> String {
    let prefix = (!topics.prefix.is_empty()).then(|| format!("{}*", topics.prefix));
    let all = Vec::from_iter(topics.names.iter().cloned().chain(prefix));
    if all.is_empty() {
        "none".to_owned()
    } else {
        all.join(", ")
    }
}

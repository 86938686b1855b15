//! The steps for schedules.

use std::collections::BTreeSet;

use kelda_proto::v1::{PutScheduleRequest, Schedule};
use serde_json::{Value, json};

use super::{Action, Detail, Phase, Planner, some_of};
use crate::{commands::apply::file::spec, failure::Exit, printable::printable};

impl Planner<'_> {
    /// A schedule needs its topic, and goes with it.
    pub(super) fn schedules(&mut self, topics: &BTreeSet<String>) {
        let (wanted, stored) = (self.wanted, &self.cluster.schedules);
        let Some(given) = &wanted.schedules else {
            return;
        };
        let mut hidden = Vec::new();
        for (id @ (topic, name), put) in given {
            if !topics.contains(topic) {
                let cause = format!(
                    "the topic of the schedule {topic}/{name} would not exist: add it to topics, or create it first"
                );
                self.refuse(Exit::Failed, &["schedules", topic], cause);
                continue;
            }
            let mut old = stored.get(id).cloned();
            let config = old.as_mut().and_then(|it| it.config.as_mut());
            if let (Some(old), Some(new)) = (config.filter(|it| it.record.is_none()), &put.config) {
                hidden.push(format!("{topic}/{name}"));
                old.record.clone_from(&new.record);
            }
            if old
                .as_ref()
                .is_none_or(|it| it.config != put.config || put.paused == Some(!it.paused))
            {
                let action = Action::PutSchedule {
                    request: Box::new(put.clone()),
                    is_new: old.is_none(),
                };
                self.step(
                    Phase::Schedules,
                    action,
                    details(&old.unwrap_or_default(), put),
                );
            }
        }
        if !hidden.is_empty() {
            self.plan.notes.push(format!(
                "the jobs of these schedules are not compared, since you may not see them: {}",
                some_of(&hidden)
            ));
        }
        for (topic, name) in stored.keys().filter(|it| !given.contains_key(*it)) {
            if topics.contains(topic)
                && wanted.owns(topic)
                && self.deletes(format!("schedule {topic}/{name}"))
            {
                let action = Action::DeleteSchedule(topic.clone(), name.clone());
                self.step(Phase::Schedules, action, Vec::new());
            }
        }
    }
}

fn details(old: &Schedule, put: &PutScheduleRequest) -> Vec<Detail> {
    let from = json!(spec::Schedule::of(old.config.as_ref(), old.paused));
    let to = json!(spec::Schedule::of(
        put.config.as_ref(),
        put.paused.unwrap_or(old.paused)
    ));
    let shown = |value: &Value| match value {
        Value::String(text) => printable(text).into_owned(),
        other => other.to_string(),
    };
    let both = [&from, &to].into_iter().filter_map(Value::as_object);
    let keys = BTreeSet::from_iter(both.flat_map(serde_json::Map::keys));
    let changed = keys.into_iter().filter(|key| from.get(key) != to.get(key));
    changed
        .map(|key| Detail {
            key: key.clone(),
            from: from.get(key).map(shown),
            to: to.get(key).map(shown),
        })
        .collect()
}

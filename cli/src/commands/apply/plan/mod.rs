//! Works out the steps that make a cluster match a file. It makes no call, and keeps nothing between runs: after any of its steps,
//! the next plan has the rest.

mod access;
mod groups;
mod limits;
mod schedules;
mod schemas;
#[cfg(test)]
mod tests;
mod topics;

use std::fmt::Display;

use kelda_proto::v1::{
    CreateGroupRequest, CreateTopicRequest, PutScheduleRequest, UpdateGroupRequest,
    UpdateSchemaRequest, UpdateTopicRequest,
};
use kelda_server::{
    machine::topic_config::Effective,
    types::{
        access::Permission,
        quota::{Key, Quota},
    },
};
use serde::Serialize;

pub(super) use self::{access::rate, groups::is_declarable, schemas::stalls};
use super::model::{Cluster, Problem, Wanted};
use crate::{
    commands::schema::warnings::Warning,
    failure::{Exit, Failure},
};

/// A note lists so many names.
const NAMES_SHOWN_MAX: usize = 10;

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// In the order of their phases.
    pub(super) steps: Vec<Step>,
    /// Differences that stay.
    pub(super) notes: Vec<String>,
    /// About changes of schemas, each with its topic.
    pub(super) warnings: Vec<(String, Warning)>,
    pub(super) problems: Vec<Problem>,
}

/// The steps of one phase may run at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Grant,
    /// The topics and schemas that the new filters need.
    BeforeGroups,
    /// Before any consumer group lets go of a topic, so that its records stay.
    CreateGroups,
    UpdateGroups,
    Undeclare,
    DeleteGroups,
    /// The topics and schemas that the old filters would not fit, and topics that need their consumer groups first.
    AfterGroups,
    UpdateTopics,
    DeleteTopics,
    /// After the queues, which must not miss the first job.
    Schedules,
    /// Late, since a quota may slow this very run.
    Quotas,
    Revoke,
}

#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) phase: Phase,
    pub(super) action: Action,
    pub(super) details: Vec<Detail>,
}

/// One call.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a plan lives for one command")]
pub(super) enum Action {
    Grant(String, Vec<Permission>),
    Revoke(String, Vec<Permission>),
    CreateTopic(CreateTopicRequest),
    /// With the configuration before and after.
    UpdateTopic(UpdateTopicRequest, [Effective; 2]),
    /// With its id.
    DeleteTopic(String, u64),
    UpdateSchema(UpdateSchemaRequest),
    CreateGroup(CreateGroupRequest),
    UpdateGroup(UpdateGroupRequest),
    DeleteGroup(String),
    PutSchedule {
        request: Box<PutScheduleRequest>,
        is_new: bool,
    },
    /// Its topic and name.
    DeleteSchedule(String, String),
    SetQuota(Quota),
    DeleteQuota(Key),
}

/// A key whose value a step changes.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Detail {
    pub(super) key: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

struct Planner<'a> {
    wanted: &'a Wanted,
    cluster: &'a Cluster,
    prunes: bool,
    plan: Plan,
    /// The things that `--prune` would delete.
    leftovers: Vec<String>,
}

pub(super) fn plan(wanted: &Wanted, cluster: &Cluster, prunes: bool) -> Plan {
    let mut planner = Planner {
        wanted,
        cluster,
        prunes,
        plan: Plan::default(),
        leftovers: Vec::new(),
    };
    let mut filters = planner.groups();
    let topics = planner.topics(&mut filters);
    planner.schedules(&topics);
    planner.grants();
    planner.quotas(&topics);
    planner.check_limits(&topics);
    let mut plan = planner.plan;
    if !planner.leftovers.is_empty() {
        let names = some_of(&planner.leftovers);
        plan.notes.push(format!(
            "the file lacks these, and kelda apply --prune would delete them: {names}"
        ));
    }
    plan.steps.sort_by_key(|it| it.phase);
    plan
}

impl Planner<'_> {
    fn step(&mut self, phase: Phase, action: Action, details: Vec<Detail>) {
        self.plan.steps.push(Step {
            phase,
            action,
            details,
        });
    }

    fn refuse(&mut self, exit: Exit, path: &[&str], cause: String) {
        let problem = Problem::new(path, Failure::new(exit, cause));
        self.plan.problems.push(problem);
    }

    /// Whether to delete something below the file's prefix that the file lacks.
    fn deletes(&mut self, thing: String) -> bool {
        if !self.prunes {
            self.leftovers.push(thing);
        }
        self.prunes
    }
}

fn some_of(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMES_SHOWN_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_SHOWN_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

impl Detail {
    fn new(key: &str, to: impl Display) -> Self {
        Self {
            key: key.to_owned(),
            from: None,
            to: Some(to.to_string()),
        }
    }

    fn changed(key: &str, from: impl Display, to: impl Display) -> Self {
        Self {
            from: Some(from.to_string()),
            ..Self::new(key, to)
        }
    }

    fn removed(key: &str, from: impl Display) -> Self {
        Self {
            key: key.to_owned(),
            from: Some(from.to_string()),
            to: None,
        }
    }
}

impl Action {
    /// Its verb, the kind of thing that it changes, and the name of that.
    pub(super) fn words(&self) -> (&'static str, &'static str, String) {
        match self {
            Self::Grant(name, _) => ("create", "grants", name.clone()),
            Self::Revoke(name, _) => ("delete", "grants", name.clone()),
            Self::CreateTopic(it) => ("create", "topic", it.name.clone()),
            Self::UpdateTopic(it, _) => ("update", "topic", it.name.clone()),
            Self::DeleteTopic(name, _) => ("delete", "topic", name.clone()),
            Self::UpdateSchema(it) => ("update", "schema", it.topic.clone()),
            Self::CreateGroup(it) => ("create", "consumer_group", it.group.clone()),
            Self::UpdateGroup(it) => ("update", "consumer_group", it.group.clone()),
            Self::DeleteGroup(name) => ("delete", "consumer_group", name.clone()),
            Self::PutSchedule { request, is_new } => {
                let verb = if *is_new { "create" } else { "update" };
                (
                    verb,
                    "schedule",
                    format!("{}/{}", request.topic, request.name),
                )
            }
            Self::DeleteSchedule(topic, name) => ("delete", "schedule", format!("{topic}/{name}")),
            Self::SetQuota(it) => ("update", "quota", it.key.subject.to_string()),
            Self::DeleteQuota(key) => ("delete", "quota", key.subject.to_string()),
        }
    }

    pub(super) fn title(&self) -> String {
        match self.words() {
            (verb, kind @ ("grants" | "schema" | "quota"), name) => {
                format!("{verb} {kind} of {name}")
            }
            (verb, kind, name) => format!("{verb} {} {name}", kind.replace('_', " ")),
        }
    }

    /// A refusal of this step, at the key that asks for it.
    pub(super) fn problem(&self, failure: Failure) -> Problem {
        let (verb, kind, name) = self.words();
        let (topic, schedule) = name.split_once('/').unwrap_or_default();
        let path: &[&str] = match (verb, kind) {
            ("delete", _) => &["prefix"],
            (_, "topic") => &["topics", &name],
            (_, "schema") => &["topics", &name, "schema"],
            (_, "consumer_group") => &["groups", &name],
            (_, "schedule") => &["schedules", topic, schedule],
            (_, "grants") => &["grants", &name],
            _ => &["quotas", &name],
        };
        Problem::new(path, failure.context(format!("cannot {}", self.title())))
    }
}

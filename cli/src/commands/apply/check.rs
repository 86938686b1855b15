//! Asks the broker whether each step would be taken. No call here changes anything.

use kelda_client::Error;
use kelda_proto::v1::{
    CreateGroupRequest, CreateTopicRequest, ErrorReason, PutScheduleRequest, TopicConfig,
    UpdateGroupRequest, UpdateSchemaRequest, UpdateTopicRequest,
};
use kelda_server::types::access::{Operation, Permission, Resource};

use super::{
    backlog,
    losses::{self, Consents},
    model::{Cluster, Problem, reads},
    plan::{Action, Phase, Step},
    remote::{Remote, each},
};
use crate::{
    failure::{Exit, Failure},
    output::counted,
};

/// The broker names so many consumer groups that depend on a schema.
const DEPENDENTS_MAX: usize = 100;

/// Why a step cannot be taken.
pub(super) enum Objection {
    /// Another caller could take it.
    Denied(Failure),
    Refused(Failure),
}

pub(super) struct Checker<'a> {
    pub(super) remote: &'a Remote,
    pub(super) cluster: &'a Cluster,
    pub(super) steps: &'a [Step],
    pub(super) consents: &'a Consents,
}

impl From<Error> for Objection {
    fn from(error: Error) -> Self {
        match error.reason() {
            Some(ErrorReason::PermissionDenied) => Self::Denied(error.into()),
            _ => Self::Refused(error.into()),
        }
    }
}

impl Checker<'_> {
    /// The steps that the broker would refuse, and those that only this caller may not take.
    pub(super) async fn run(&self) -> Result<[Vec<Problem>; 2], Failure> {
        let (mut refused, mut denied) = (Vec::new(), Vec::new());
        let check = async |step: &Step| match self.check(step).await {
            // Each further step would wait for its timeout.
            Err(Objection::Refused(failure)) if failure.exit() == Exit::Unreachable => Err(failure),
            outcome => Ok(outcome.err()),
        };
        for (step, objection) in self.steps.iter().zip(each(self.steps, &check).await?) {
            match objection {
                Some(Objection::Refused(failure)) => refused.push(step.action.problem(failure)),
                Some(Objection::Denied(failure)) => denied.push(step.action.problem(failure)),
                None => {}
            }
        }
        Ok([refused, denied])
    }

    /// The checks that need only describe come first, so that a dry run with few rights makes them too.
    async fn check(&self, step: &Step) -> Result<(), Objection> {
        let client = &self.remote.client;
        Box::pin(losses::check(
            client,
            &step.action,
            self.steps,
            self.consents,
        ))
        .await?;
        if let Action::UpdateSchema(request) = &step.action {
            Box::pin(self.check_schema(request, step.phase)).await?;
            Box::pin(self.check_backlog(request, step.phase)).await?;
        }
        let permission = managed(&step.action).map(|it| Permission::new(Operation::Manage, it));
        if let Some(permission) = permission
            && let Some(failure) = self.remote.refusal(&permission).await?
        {
            return Err(Objection::Denied(failure));
        }
        match &step.action {
            Action::CreateTopic(request) => Box::pin(self.try_topic(request.clone())).await,
            Action::UpdateTopic(request, [old, new]) => {
                Box::pin(self.check_placement(request, new.tiered && !old.tiered)).await
            }
            Action::CreateGroup(request) => Box::pin(self.try_group(request.clone())).await,
            Action::UpdateGroup(request) if step.phase != Phase::Undeclare => {
                Box::pin(self.check_group(request)).await
            }
            Action::PutSchedule { request, .. } => Box::pin(self.try_schedule(request)).await,
            Action::DeleteSchedule(topic, name) => Box::pin(self.check_creator(topic, name)).await,
            _ => Ok(()),
        }
    }

    async fn try_topic(&self, mut request: CreateTopicRequest) -> Result<(), Objection> {
        (request.validate_only, request.if_not_exists) = (true, false);
        match self.remote.client.topics().create(request).await {
            // The broker looks at the name last.
            Err(error) if error.reason() != Some(ErrorReason::TopicExists) => Err(error.into()),
            _ => Ok(()),
        }
    }

    async fn try_schedule(&self, request: &PutScheduleRequest) -> Result<(), Objection> {
        let trial = PutScheduleRequest {
            validate_only: true,
            ..request.clone()
        };
        // The broker checks the job against the topic as it is now.
        let may_pass = |error: &Error| {
            self.steps
                .iter()
                .any(|step| match (&step.action, error.reason()) {
                    (Action::UpdateSchema(it), Some(ErrorReason::InvalidRecord)) => {
                        it.topic == request.topic
                    }
                    (
                        Action::UpdateTopic(it, _),
                        Some(ErrorReason::RecordTooLarge | ErrorReason::KeyRequired),
                    ) => it.name == request.topic,
                    _ => false,
                })
        };
        match self.remote.client.schedules().put(trial).await {
            Err(error) if !may_pass(&error) => Err(error.into()),
            _ => self.check_creator(&request.topic, &request.name).await,
        }
    }

    /// Only its creator may change a schedule without managing the topic.
    async fn check_creator(&self, topic: &str, name: &str) -> Result<(), Objection> {
        let Some(stored) = self
            .cluster
            .schedules
            .get(&(topic.to_owned(), name.to_owned()))
        else {
            return Ok(());
        };
        let (remote, topic) = (self.remote, Resource::Topic(topic));
        let creator = stored.creator.as_ref().map(|it| it.principal.clone());
        if creator == remote.principal().map(|it| it.to_string())
            && remote.may(Operation::Produce, topic).await?
        {
            return Ok(());
        }
        let refusal = remote
            .refusal(&Permission::new(Operation::Manage, topic))
            .await?;
        refusal.map_or(Ok(()), |it| Err(Objection::Denied(it)))
    }

    /// An update has no trial, but that of a new topic tells whether the nodes have room for the replicas, and a --tier.
    async fn check_placement(
        &self,
        request: &UpdateTopicRequest,
        needs_tier: bool,
    ) -> Result<(), Objection> {
        let Some(stored) = self.cluster.topics.get(&request.name) else {
            return Ok(());
        };
        let replication_factor = match (request.replication_factor, request.partition_count) {
            (0, 0) if needs_tier => 1,
            (0, 0) => return Ok(()),
            (0, _) => stored.replication_factor,
            (asked, _) => asked,
        };
        let trial = self.try_topic(CreateTopicRequest {
            name: request.name.clone(),
            partition_count: (request.partition_count - stored.partition_count).max(1),
            replication_factor,
            config: needs_tier.then(|| TopicConfig {
                tiered: Some(true),
                ..Default::default()
            }),
            ..Default::default()
        });
        match trial.await {
            // Creating a dead-letter topic needs more than changing it.
            Err(Objection::Denied(_)) => Ok(()),
            outcome => outcome,
        }
    }

    /// The plan has checked the filter against the schemas that will be there, which the broker does not have yet.
    async fn try_group(&self, mut request: CreateGroupRequest) -> Result<(), Objection> {
        (request.validate_only, request.filter) = (true, None);
        self.remote.client.groups().create(request).await?;
        Ok(())
    }

    async fn check_group(&self, request: &UpdateGroupRequest) -> Result<(), Objection> {
        let Some(stored) = self.cluster.groups.get(&request.group) else {
            return Ok(());
        };
        // An older node would ignore validate_only below, and make the change. This call fails while the cluster has one.
        let probe = self.try_group(CreateGroupRequest {
            group: request.group.clone(),
            topics: request.topics.clone().or_else(|| stored.topics.clone()),
            if_not_exists: true,
            ..Default::default()
        });
        let sets_filter =
            request.filter.is_some() || (request.topics.is_some() && !stored.filter.is_empty());
        match probe.await {
            // Only new topics or a new filter need consume on the topics.
            Err(Objection::Denied(_)) if !sets_filter && request.topics.is_none() => return Ok(()),
            outcome => outcome?,
        }
        let trial = UpdateGroupRequest {
            filter: sets_filter.then(String::new),
            validate_only: true,
            ..request.clone()
        };
        self.remote.client.groups().update(trial).await?;
        Ok(())
    }

    async fn check_backlog(
        &self,
        request: &UpdateSchemaRequest,
        phase: Phase,
    ) -> Result<(), Objection> {
        let earlier = &self.steps[..self.steps.partition_point(|it| it.phase < phase)];
        let names =
            backlog::misreaders(&self.remote.client, self.cluster, request, earlier).await?;
        if names.is_empty() {
            return Ok(());
        }
        let message = format!(
            "the filter of consumer group {} would read the topic's earlier records as protobuf: apply the file without this schema, and add it when those records are processed",
            names.join(", ")
        );
        let failure = Failure::new(Exit::Incompatible, message);
        Err(Objection::Refused(failure))
    }

    /// Checks compatibility, and the filters that the plan could not see.
    async fn check_schema(
        &self,
        request: &UpdateSchemaRequest,
        phase: Phase,
    ) -> Result<(), Objection> {
        let trial = UpdateSchemaRequest {
            validate_only: true,
            force: true,
            ..request.clone()
        };
        let dependents = self.remote.client.schemas().update(trial).await?.dependents;
        let dependents = dependents.unwrap_or_default();
        let moved = Vec::from_iter(self.steps.iter().filter_map(|step| {
            let name = match &step.action {
                Action::UpdateGroup(it) if it.filter.is_some() || it.topics.is_some() => &it.group,
                Action::DeleteGroup(name) => name,
                _ => return None,
            };
            let group = self.cluster.groups.get(name)?;
            (step.phase < phase && !group.filter.is_empty() && reads(group, &request.topic))
                .then_some(name)
        }));
        let (listed, stalled): (Vec<_>, Vec<_>) = dependents
            .groups
            .iter()
            .partition(|it| moved.contains(&&it.group));
        // A full list counts the rest among the others.
        let unlisted = if dependents.groups.len() >= DEPENDENTS_MAX {
            moved.len() - listed.len()
        } else {
            0
        };
        let others = (dependents.other_count as usize).saturating_sub(unlisted);
        let mut names = Vec::from_iter(stalled.into_iter().map(|it| match it.cause.as_str() {
            "" => format!("consumer group {}", it.group),
            cause => format!("consumer group {} ({cause})", it.group),
        }));
        names.extend(
            (others > 0)
                .then(|| format!("{} that you may not see", counted(others, "consumer group"))),
        );
        let failure = match (names.is_empty(), dependents.incomplete) {
            (true, false) => return Ok(()),
            (true, true) => {
                Failure::failed("a coordinator has not said which filters depend on it: try again")
            }
            (false, _) => {
                let advice = "change those filters first, or force it with kelda schema update";
                Failure::new(
                    Exit::Incompatible,
                    format!(
                        "it would break the filter of {}: {advice}",
                        names.join(", ")
                    ),
                )
            }
        };
        Err(Objection::Refused(failure))
    }
}

/// The thing that a step must be allowed to manage. A creation has a trial that tells, and only an administrator has read the grants.
fn managed(action: &Action) -> Option<Resource<'_>> {
    match action {
        Action::UpdateTopic(UpdateTopicRequest { name, .. }, _)
        | Action::DeleteTopic(name, _)
        | Action::UpdateSchema(UpdateSchemaRequest { topic: name, .. }) => {
            Some(Resource::Topic(name))
        }
        Action::UpdateGroup(UpdateGroupRequest { group, .. }) | Action::DeleteGroup(group) => {
            Some(Resource::ConsumerGroup(group))
        }
        Action::SetQuota(_) | Action::DeleteQuota(_) => Some(Resource::Cluster),
        Action::CreateTopic(_)
        | Action::CreateGroup(_)
        | Action::PutSchedule { .. }
        | Action::DeleteSchedule(..)
        | Action::Grant(..)
        | Action::Revoke(..) => None,
    }
}

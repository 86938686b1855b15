//! Takes the steps of a plan.

use std::cell::Cell;

use futures::{StreamExt as _, stream};
use kelda_client::{Client, Error};
use kelda_proto::v1::{self, DeleteTopicRequest, ErrorReason};
use kelda_server::types::access::Permission;

use super::{
    check::Objection,
    losses::{self, Consents},
    model::Problem,
    plan::{Action, Step},
    remote::CALLS_MAX,
};
use crate::{
    commands::{
        schema::warnings,
        topic::{silent, table},
    },
    failure::Failure,
};

/// Takes phase after phase, and reports the number of each step that is done. After a failure, no further step begins.
pub(super) async fn execute(
    client: &Client,
    steps: &[Step],
    consents: &Consents,
    mut done: impl FnMut(usize),
) -> Vec<Problem> {
    let (mut problems, has_failed) = (Vec::new(), &Cell::new(false));
    let numbered = Vec::from_iter(steps.iter().enumerate());
    for phase in numbered.chunk_by(|a, b| a.1.phase == b.1.phase) {
        let calls = stream::iter(phase).map(|&(number, step)| {
            Box::pin(async move {
                if has_failed.get() {
                    return None;
                }
                let outcome = take(client, &step.action, steps, consents).await;
                has_failed.set(has_failed.get() || outcome.is_err());
                Some(
                    outcome
                        .map(|()| number)
                        .map_err(|it| step.action.problem(it)),
                )
            })
        });
        let mut calls = calls.buffered(CALLS_MAX);
        while let Some(outcome) = calls.next().await {
            match outcome {
                Some(Ok(number)) => done(number),
                Some(Err(problem)) => problems.push(problem),
                None => {}
            }
        }
    }
    problems
}

async fn take(
    client: &Client,
    action: &Action,
    steps: &[Step],
    consents: &Consents,
) -> Result<(), Failure> {
    // Records may have come since the check.
    if matches!(action, Action::DeleteTopic(..) | Action::DeleteGroup(_))
        && let Err(Objection::Denied(failure) | Objection::Refused(failure)) =
            Box::pin(losses::check(client, action, steps, consents)).await
    {
        return Err(failure);
    }
    Ok(Box::pin(call(client, action)).await?)
}

async fn call(client: &Client, action: &Action) -> Result<(), Error> {
    match action.clone() {
        Action::Grant(principal, permissions) => {
            client
                .auth()
                .add_grants(grants(&principal, &permissions))
                .await?;
        }
        Action::Revoke(principal, permissions) => {
            client
                .auth()
                .remove_grants(grants(&principal, &permissions))
                .await?;
        }
        Action::CreateTopic(request) => {
            let sent = request.schema.clone();
            let topic = client.topics().create(request).await?;
            let current = topic.schema.as_ref();
            warnings::of_dropped_files(client, &topic.name, sent.as_ref(), current).await;
            silent::warn_after_create(&topic.name, &topic.stale_nodes);
        }
        Action::UpdateTopic(request, [old, new]) => {
            let topic = client.topics().update(request).await?;
            if new.key_index && !old.key_index {
                table::check_new_index(client, &topic).await;
            }
        }
        Action::DeleteTopic(name, id) => {
            // Only with its id: a topic that has taken the name since the check has no consent.
            let topic_id = Some(id);
            let mut request = tonic::Request::new(DeleteTopicRequest { name, topic_id });
            request.set_timeout(client.options().call_timeout);
            let deleted = client.topic_service().delete_topic(request).await;
            match deleted.map_err(Error::from) {
                Err(error) if error.reason() != Some(ErrorReason::UnknownTopic) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Action::UpdateSchema(request) => {
            let current = client.schemas().update(request.clone()).await?.current;
            let sent = request.schema.as_ref();
            warnings::of_dropped_files(client, &request.topic, sent, current.as_ref()).await;
        }
        Action::CreateGroup(request) => drop(client.groups().create(request).await?),
        Action::UpdateGroup(request) => drop(client.groups().update(request).await?),
        Action::DeleteGroup(name) => client.groups().delete(&name).await?,
        Action::PutSchedule { request, .. } => drop(client.schedules().put(*request).await?),
        Action::DeleteSchedule(topic, name) => client.schedules().delete(&topic, &name).await?,
        Action::SetQuota(quota) => client.cluster().set_quota((&quota).into()).await?,
        Action::DeleteQuota(key) => client.cluster().delete_quota((&key).into()).await?,
    }
    Ok(())
}

fn grants(principal: &str, permissions: &[Permission]) -> Vec<v1::Grant> {
    let grant = |permission: &Permission| v1::Grant {
        principal: principal.to_owned(),
        permission: Some(permission.into()),
    };
    permissions.iter().map(grant).collect()
}

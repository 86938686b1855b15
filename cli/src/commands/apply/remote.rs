//! Reads a cluster, with the rights of the caller.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_client::{Client, Error};
use kelda_proto::v1::{
    self, AuthMode, CheckPermissionRequest, ListOffsetsRequest, StartPosition, UpdateSchemaRequest,
};
use kelda_schema::Schema;
use kelda_server::types::{
    access::{Grant, Operation, Permission, Principal, Resource},
    quota::{Key, Quota},
};
use tonic::Code;

use super::model::{Cluster, Grants, Problem, ScheduleId, Wanted, reads};
use crate::{
    commands::{
        group::selects,
        schema::{NEWEST, fetch, from_wire, to_wire},
    },
    failure::Failure,
};

/// Calls at a time. More would only wait at the broker, while their timeouts run.
pub(super) const CALLS_MAX: usize = 16;

/// A connection, and who it is for.
pub(super) struct Remote {
    pub(super) client: Client,
    caller: v1::WhoAmIResponse,
}

/// Makes a call for each item, some at a time, and returns the results in order. The first error ends all.
pub(super) async fn each<I, T, E, F: Future<Output = Result<T, E>>>(
    items: impl IntoIterator<Item = I>,
    mut call: impl FnMut(I) -> F,
) -> Result<Vec<T>, E> {
    let calls = stream::iter(items).map(|it| Box::pin(call(it)));
    calls.buffered(CALLS_MAX).try_collect().await
}

impl Remote {
    pub(super) async fn new(client: Client) -> Result<Self, Failure> {
        let caller = match client.auth().who_am_i().await {
            Err(error) if error.code() == Code::Unimplemented => v1::WhoAmIResponse::default(),
            caller => caller?,
        };
        Ok(Self { client, caller })
    }

    pub(super) fn has_access_control(&self) -> bool {
        matches!(self.caller.mode(), AuthMode::Enforce | AuthMode::Report)
    }

    /// Why the broker would refuse a call that needs this permission, if it would.
    pub(super) async fn refusal(&self, permission: &Permission) -> Result<Option<Failure>, Error> {
        let is_enforced = self.caller.mode() == AuthMode::Enforce
            || (self.has_access_control() && permission.operation == Operation::Admin);
        let Some(principal) = self.principal().filter(|_| is_enforced) else {
            return Ok(None);
        };
        let request = CheckPermissionRequest {
            permission: Some(permission.into()),
            ..Default::default()
        };
        let is_allowed = self.client.auth().check_permission(request).await?.allowed;
        Ok((!is_allowed).then(|| {
            let command = permission.command_for(&principal);
            Failure::failed(format!(
                "{principal} lacks {permission}: ask an administrator to run `{command}`"
            ))
        }))
    }

    pub(super) async fn may(
        &self,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Result<bool, Error> {
        Ok(self
            .refusal(&Permission::new(operation, resource))
            .await?
            .is_none())
    }

    /// The caller, unless it needs no grants.
    pub(super) fn principal(&self) -> Option<Principal> {
        let principal = Principal::parse(&self.caller.principal).ok();
        principal.filter(|it| !it.is_bootstrap_admin())
    }

    /// Lists come from the node's own catalog, which may lag. A node catches up before it refuses a topic id that it has not heard of.
    async fn catch_up(&self, hint: &str) -> Result<(), Error> {
        let mut topic = if hint.is_empty() { "kelda" } else { hint }.to_owned();
        // A refusal would reach the audit log.
        let may = self.may(Operation::Describe, Resource::Topic(&topic));
        if !may.await.unwrap_or(false) {
            let Some(first) = self.client.topics().list("").await?.into_iter().next() else {
                return Ok(());
            };
            topic = first.name;
        }
        let request = ListOffsetsRequest {
            topic,
            topic_id: Some(u64::MAX),
            position: Some(StartPosition::latest()),
            ..Default::default()
        };
        // No topic has that id. If the catalog has no leader until the timeout, the node's own is all there is.
        let _ = self.client.topics().list_offsets_with(request).await;
        Ok(())
    }

    /// The topics and consumer groups whose names begin so, without the schemas. The caller can probably describe the topic `hint`.
    pub(super) async fn list(&self, prefix: &str, hint: &str) -> Result<Cluster, Failure> {
        Box::pin(self.catch_up(hint)).await?;
        let topics = self.client.topics().list(prefix).await?;
        let groups = self.client.groups().list_with_damage(prefix).await?;
        if !groups.damaged_partitions.is_empty() {
            let message = "some consumer groups are missing, since a partition of __groups is damaged: see kelda group list";
            return Err(Failure::failed(message));
        }
        Ok(Cluster {
            topics: topics.into_iter().map(|it| (it.name.clone(), it)).collect(),
            groups: groups
                .groups
                .into_iter()
                .map(|it| (it.name.clone(), it))
                .collect(),
            ..Cluster::default()
        })
    }

    /// All that a plan for this file needs. The problems are parts that the caller may not read.
    pub(super) async fn read(&self, wanted: &Wanted) -> Result<(Cluster, Vec<Problem>), Failure> {
        let hint = wanted.topics.keys().chain(&wanted.prefixes).next();
        let mut cluster = self.list("", hint.map_or("", String::as_str)).await?;
        let problems = self.unreadable(wanted, &cluster).await?;
        if !problems.is_empty() {
            return Ok((cluster, problems));
        }
        let has_typed = |name: &str| wanted.topics.get(name).is_some_and(|it| it.typed.is_some());
        let is_read = |topic: &str| {
            let mut groups = wanted.groups.iter();
            groups.any(|(name, it)| {
                selects(&it.topics, topic)
                    || cluster.groups.get(name).is_some_and(|it| reads(it, topic))
            })
        };
        let typed = cluster.topics.values().filter(|it| it.schema.is_some());
        let needed = typed
            .map(|it| &it.name)
            .filter(|it| has_typed(it) || is_read(it));
        let schemas = self.schemas(needed).await?.into_iter();
        cluster.schemas = schemas.map(|(name, it)| (name, it.1)).collect();
        cluster.reverts = self.reverts(wanted, &cluster).await?;
        if wanted.quotas.is_some() {
            cluster.quotas = self.quotas().await?;
        }
        if wanted.schedules.is_some() {
            cluster.schedules = self.schedules().await?;
        }
        let Some(given) = wanted.grants.as_ref().filter(|_| self.has_access_control()) else {
            return Ok((cluster, problems));
        };
        (cluster.grants, cluster.caller) = (Some(self.grants().await?), self.identities());
        let problems = self.find_principals(given, &mut cluster).await;
        Ok((cluster, problems))
    }

    /// Lists leave out what the caller may not describe, and a plan would take that for missing.
    async fn unreadable(
        &self,
        wanted: &Wanted,
        cluster: &Cluster,
    ) -> Result<Vec<Problem>, Failure> {
        let describe = |resource| Permission::new(Operation::Describe, resource);
        let mut needed = Vec::new();
        for name in wanted
            .topics
            .keys()
            .filter(|it| !cluster.topics.contains_key(*it))
        {
            needed.push((vec!["topics", name], describe(Resource::Topic(name))));
        }
        for (name, group) in &wanted.groups {
            if !cluster.groups.contains_key(name) {
                needed.push((
                    vec!["groups", name],
                    describe(Resource::ConsumerGroup(name)),
                ));
            }
            for topic in group
                .topics
                .names
                .iter()
                .filter(|it| !cluster.topics.contains_key(*it))
            {
                needed.push((
                    vec!["groups", name, "topics"],
                    describe(Resource::Topic(topic)),
                ));
            }
            if !group.topics.prefix.is_empty() {
                let prefix = Resource::TopicPrefix(&group.topics.prefix);
                needed.push((vec!["groups", name, "topic-prefix"], describe(prefix)));
            }
        }
        for (topic, _) in wanted.schedules.iter().flat_map(BTreeMap::keys) {
            if !cluster.topics.contains_key(topic) {
                needed.push((vec!["schedules", topic], describe(Resource::Topic(topic))));
            }
        }
        if wanted.grants.is_some() {
            needed.push((
                vec!["grants"],
                Permission::new(Operation::Admin, Resource::Cluster),
            ));
        }
        if wanted.quotas.is_some() {
            needed.push((vec!["quotas"], describe(Resource::Cluster)));
        }
        let refusals = each(&needed, |(_, permission)| self.refusal(permission)).await?;
        let mut problems = Vec::new();
        for ((path, _), refusal) in needed.iter().zip(refusals) {
            let refusal = match path.as_slice() {
                [section] => refusal.map(|it| it.or_advise(&format!("leave out {section}"))),
                _ => refusal,
            };
            problems.extend(refusal.map(|it| Problem::new(path, it)));
        }
        Ok(problems)
    }

    /// The versions in force, by topic. Equal schemas share their memory.
    pub(super) async fn schemas(
        &self,
        topics: impl Iterator<Item = &String>,
    ) -> Result<BTreeMap<String, (v1::SchemaVersion, Schema)>, Failure> {
        let topics = Vec::from_iter(topics);
        let responses = each(&topics, |it| fetch(&self.client, it, NEWEST)).await?;
        let (mut all, mut loaded) = (BTreeMap::new(), HashMap::<(Bytes, String), Schema>::new());
        for (name, response) in topics.into_iter().zip(responses) {
            let mut version = response.version.clone().unwrap_or_default();
            let stored = version.schema.take().unwrap_or_default();
            let key = (stored.descriptor_set, stored.message_name);
            if !loaded.contains_key(&key) {
                loaded.insert(key.clone(), from_wire(&response)?);
            }
            all.insert(name.clone(), (version, loaded[&key].clone()));
        }
        Ok(all)
    }

    async fn reverts(
        &self,
        wanted: &Wanted,
        cluster: &Cluster,
    ) -> Result<BTreeMap<String, i32>, Error> {
        let changed = wanted.topics.iter().filter_map(|(name, topic)| {
            let (given, version) = (
                &topic.typed.as_ref()?.schema,
                cluster.topics.get(name)?.schema.as_ref()?.version,
            );
            (version > 1 && cluster.schemas.get(name) != Some(given)).then_some((name, given))
        });
        let ask = |(name, given): (&String, &Schema)| {
            let request = UpdateSchemaRequest {
                topic: name.clone(),
                schema: Some(to_wire(given, true)),
                validate_only: true,
                list_incompatibilities: true,
                force: true,
                ..Default::default()
            };
            async move {
                let name = request.topic.clone();
                match self.client.schemas().update(request).await {
                    Ok(response) => Ok((name, response.earlier_version)),
                    Err(error) if error.retryable() => Err(error),
                    // The check of the plan reports a refusal with its line.
                    Err(_) => Ok((name, 0)),
                }
            }
        };
        let earlier = each(changed, ask).await?.into_iter();
        Ok(earlier.filter(|it| it.1 != 0).collect())
    }

    /// Adds the full names of the file's principals.
    async fn find_principals(&self, given: &Grants, cluster: &mut Cluster) -> Vec<Problem> {
        let mut problems = Vec::new();
        for typed in given.keys() {
            let full = match Principal::parse(typed) {
                Ok(it) if !it.as_str().starts_with("oidc") => Some(it.to_string()),
                // It may leave out the OIDC issuer, or spell it otherwise than the node. Without a grant so far, its full name
                // does not matter.
                _ => match self.client.auth().list_grants(typed).await {
                    Ok(grants) => grants.into_iter().next().map(|it| it.principal),
                    Err(error) => {
                        problems.push(Problem::new(&["grants", typed], error.into()));
                        None
                    }
                },
            };
            cluster
                .principals
                .extend(full.map(|it| (typed.clone(), it)));
        }
        problems
    }

    fn identities(&self) -> Vec<String> {
        let Some(principal) = self.principal() else {
            return Vec::new();
        };
        let own = [principal.to_string(), Principal::ANONYMOUS.to_owned()];
        own.into_iter().chain(self.caller.groups.clone()).collect()
    }

    pub(super) async fn grants(&self) -> Result<Grants, Failure> {
        let mut all = Grants::new();
        for grant in self.client.auth().list_grants("").await? {
            let grant = Grant::try_from(&grant).map_err(|_| unknown("grant"))?;
            all.entry(grant.principal.to_string())
                .or_default()
                .insert(grant.permission);
        }
        Ok(all)
    }

    pub(super) async fn schedules(&self) -> Result<BTreeMap<ScheduleId, v1::Schedule>, Error> {
        let mut all = BTreeMap::new();
        let listed = match self.client.schedules().list("").await {
            Err(error) if error.code() == Code::Unimplemented => Vec::new(),
            listed => listed?,
        };
        for mut schedule in listed {
            if let Some(record) = schedule.config.as_mut().and_then(|it| it.record.as_mut()) {
                record.headers.sort_by(|a, b| a.key.cmp(&b.key));
            }
            all.insert((schedule.topic.clone(), schedule.name.clone()), schedule);
        }
        Ok(all)
    }

    /// Those of a node's `--quotas` are no part of the cluster.
    pub(super) async fn quotas(&self) -> Result<BTreeMap<Key, i64>, Failure> {
        let listed = self.client.cluster().quotas().await?;
        let stored = listed.into_iter().filter(|it| !it.from_configuration);
        let quotas = stored
            .filter_map(|it| it.quota)
            .map(|it| Quota::try_from(&it));
        let pairs = quotas.map(|it| it.map(|it| (it.key, it.per_second)));
        pairs
            .collect::<Result<_, _>>()
            .map_err(|_| unknown("quota"))
    }
}

fn unknown(thing: &str) -> Failure {
    Failure::failed(format!(
        "the broker has a {thing} that this version does not know: upgrade kelda"
    ))
}

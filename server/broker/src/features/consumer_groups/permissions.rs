//! The permissions on topics that calls of a consumer group need.
//!
//! A caller's topics are checked before the coordinator hears of it, so a refused caller changes nothing. A consumer group may
//! gain topics later, so each assignment and lease is checked again. `coordinator/consumers.rs` checks what a queue does by itself.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use kelda_admission::auth::Mode;
use kelda_proto::{
    internal::v1::GroupConsumer,
    v1::{DescribeGroupRequest, GroupMode, GroupTopics, ImportGroupRequest},
};
use kelda_types::access::{AUDIT_TOPIC, Operation, Principal, Resource, TokenId};

use super::{ConsumerGroupCaller, dead_letters::topic_name};
use crate::{Error, may};

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    /// Requires that the caller may consume these topics; with `None`, all that the consumer group has now.
    pub(super) async fn require_topics(&self, topics: Option<&GroupTopics>) -> Result<(), Error> {
        let Some(topics) = topics else {
            return self.require_on_all_topics(Operation::Consume).await;
        };
        self.require_named(topics.names.iter().collect()).await?;
        self.require_prefix(&topics.prefix).await
    }

    /// Requires that the caller may consume topics that it has named.
    pub(super) async fn require_named(&self, topics: BTreeSet<&String>) -> Result<(), Error> {
        for topic in topics {
            self.proof.and::<may::Consume>(topic).await?;
        }
        Ok(())
    }

    /// The same for commits and settles. A stream remembers what it has required, and a member could make up names without end.
    pub(super) async fn require_submitted(
        &self,
        mut topics: BTreeSet<&String>,
    ) -> Result<(), Error> {
        if self.member.is_some() {
            topics.retain(|it| {
                !self
                    .proof
                    .authorizer()
                    .allows(Operation::Consume, Resource::Topic(it))
            });
        }
        self.require_named(topics).await
    }

    /// Requires that the caller may consume topics that the coordinator has chosen for it.
    pub(super) async fn require_offered(&self, topics: BTreeSet<&String>) -> Result<(), Error> {
        for topic in topics {
            self.proof
                .require_unnamed(Operation::Consume, Resource::Topic(topic))
                .await?;
        }
        Ok(())
    }

    async fn require_prefix(&self, prefix: &str) -> Result<(), Error> {
        for resource in selected_by(prefix) {
            self.proof
                .authorizer()
                .require(Operation::Consume, resource)
                .await?;
        }
        Ok(())
    }

    /// Requires an operation on the topics and prefixes that the consumer group has now, if it exists.
    pub(super) async fn require_on_all_topics(&self, operation: Operation) -> Result<(), Error> {
        let (names, prefixes) = self.topics_to_check(operation).await?;
        for resource in resources(&names, &prefixes) {
            self.proof.require_unnamed(operation, resource).await?;
        }
        Ok(())
    }

    /// Whether the caller may describe all of them.
    pub(super) async fn sees_all_topics(&self) -> Result<bool, Error> {
        let (names, prefixes) = self.topics_to_check(Operation::Describe).await?;
        let visible = self.proof.visibility();
        Ok(resources(&names, &prefixes)
            .into_iter()
            .all(|it| visible.has(it)))
    }

    /// The names and the prefixes of the consumer group; none if the caller has the permission on every topic.
    async fn topics_to_check(
        &self,
        operation: Operation,
    ) -> Result<(Vec<String>, Vec<String>), Error> {
        let allows = |resource| self.proof.authorizer().allows(operation, resource);
        let allows_all = allows(Resource::TopicPrefix("")) && allows(Resource::Topic(AUDIT_TOPIC));
        if allows_all || !self.gateway.topic.exists(false).await? {
            return Ok(Default::default());
        }
        let group = self.summary().await?;
        let (exists, mut prefixes) = (group.mode() != GroupMode::Unspecified, group.added_prefixes);
        let mut names = Vec::new();
        if let Some(topics) = group.topics {
            names = topics.names;
            prefixes.push(topics.prefix);
        } else if exists {
            // It has only offsets, and a list does not name their topics.
            let described = self.call(&DescribeGroupRequest::default()).boxed().await?;
            let partitions = described.partitions.into_iter();
            names.extend(partitions.filter_map(|it| Some(it.position?.topic)));
            names.dedup();
        }
        Ok((names, prefixes))
    }

    /// The caller, so that the coordinator can check its grants.
    pub(super) fn consumer(&self) -> Option<GroupConsumer> {
        let authorizer = self.proof.authorizer();
        (authorizer.mode() == Mode::Enforce).then(|| {
            let groups = authorizer.identity().into_iter().flat_map(|it| &it.groups);
            let principal = authorizer.principal();
            let token_id = authorizer.token_id();
            GroupConsumer {
                principal: principal
                    .map_or(Principal::ANONYMOUS, Principal::as_str)
                    .to_owned(),
                groups: groups.map(Principal::to_string).collect(),
                token_id: token_id.and_then(|it| Some(it.parse::<TokenId>().ok()?.0)),
                expire_time_ms: authorizer.expire_time_ms(),
            }
        })
    }

    /// Requires that the caller may consume every topic that an import can give the consumer group.
    pub(super) async fn require_imported(&self, request: &ImportGroupRequest) -> Result<(), Error> {
        let Some(page) = &request.page else {
            return Ok(());
        };
        self.proof.check_covers(&page.group)?;
        let topics = page.topics.clone().unwrap_or_default();
        let mut names: BTreeSet<_> = page.partitions.iter().map(|it| &it.topic).collect();
        names.extend(&topics.names);
        if names.remove(&request.renamed_from) {
            names.insert(&request.renamed_to);
        }
        self.require_named(names).await?;
        for prefix in page.added_prefixes.iter().chain([&topics.prefix]) {
            self.require_prefix(prefix).await?;
        }
        // The filter would apply to the topics that the consumer group has already, too.
        if !page.filter.is_empty() {
            self.require_on_all_topics(Operation::Consume).await?;
        }
        // Workers would get such a dead letter as a record of the topic that the page names.
        let has_letters = page
            .partitions
            .iter()
            .flat_map(|it| &it.records)
            .any(|it| it.letter_offset.is_some());
        if has_letters {
            self.require_on_dead_letters::<may::Consume>().await?;
        }
        Ok(())
    }

    /// Requires a permission on the dead-letter topic.
    pub(super) async fn require_on_dead_letters<Q: may::OnName>(&self) -> Result<(), Error> {
        self.proof
            .and::<Q>(&topic_name(self.group()))
            .await
            .map(drop)
    }
}

fn resources<'a>(names: &'a [String], prefixes: &'a [String]) -> Vec<Resource<'a>> {
    let selected = prefixes.iter().flat_map(|it| selected_by(it));
    selected
        .chain(names.iter().map(|it| Resource::Topic(it)))
        .collect()
}

/// A consumer group's prefix may select the audit log, which no grant for a prefix covers.
fn selected_by(prefix: &str) -> Vec<Resource<'_>> {
    match prefix {
        "" => Vec::new(),
        _ if AUDIT_TOPIC.starts_with(prefix) => {
            vec![Resource::TopicPrefix(prefix), Resource::Topic(AUDIT_TOPIC)]
        }
        _ => vec![Resource::TopicPrefix(prefix)],
    }
}

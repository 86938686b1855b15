//! Finds the topics that a Metadata request names, and creates missing ones with `--kafka-auto-create`.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::future::join_all;
use kelda_broker::{Error, Proof, Visibility, may};
use kelda_kafka::{
    ErrorCode, Uuid,
    messages::{MetadataRequestTopic, MetadataResponseTopic},
};
use kelda_machine::catalog::Topic;
use kelda_proto::v1::TopicConfig;
use kelda_types::access::AUDIT_TOPIC;
use tokio::task::coop::consume_budget;

use super::Ids;
use crate::{
    Call,
    topics::{CHANGES_AT_ONCE, Lookup, is_hidden},
};

/// Consumers of a pattern skip these. Metadata never creates them, since an empty topic would mislead monitoring tools.
pub(super) const INTERNAL: [&str; 3] = ["__consumer_offsets", "__transaction_state", AUDIT_TOPIC];

struct Search<'a> {
    call: &'a Call,
    lookup: Lookup<'a>,
    found: Vec<Arc<Topic>>,
    failed: Vec<MetadataResponseTopic>,
    to_create: Vec<Proof<may::Create>>,
}

/// Returns the topics that exist, and the responses for the others. Each comes once, however often it was named.
pub(super) async fn find(
    call: &Call,
    asked: Vec<MetadataRequestTopic>,
    allows_creation: bool,
) -> (Vec<Arc<Topic>>, Vec<MetadataResponseTopic>) {
    let mut search = Search {
        call,
        lookup: Lookup::new(call),
        found: Vec::new(),
        failed: Vec::new(),
        to_create: Vec::new(),
    };
    let creates = allows_creation && call.port.config.auto_create;
    let (mut names, mut ids) = (HashSet::new(), HashSet::new());
    for topic in &asked {
        consume_budget().await;
        let name = topic.name.as_deref().unwrap_or_default();
        // Java sends an empty name with an id.
        if name.is_empty() && topic.topic_id != Uuid::default() {
            ids.insert(topic.topic_id);
        } else if names.insert(name)
            && let Err(code) = search.by_name(name, creates).await
        {
            search.fail(name, code);
        }
    }
    if !ids.is_empty() {
        search.by_ids(ids).await;
    }
    let proofs = std::mem::take(&mut search.to_create);
    let creating = join_all(proofs.iter().map(|it| create(call, it)));
    for (outcome, proof) in creating.await.into_iter().zip(&proofs) {
        match outcome {
            Ok(topic) => search.found.push(topic),
            Err(code) => search.fail(proof.name(), code),
        }
    }
    (search.found, search.failed)
}

/// Waits for the new topic, since some clients give up after a few retries.
async fn create(call: &Call, proof: &Proof<may::Create>) -> Result<Arc<Topic>, ErrorCode> {
    let (admin, name) = (call.port.broker.topics(), proof.name());
    let audited = call
        .authorizer
        .audit_change(format!("topic={name:?} auto_create=true"));
    let audited = audited.map_err(|it| {
        call.refuse(ErrorCode::LEADER_NOT_AVAILABLE, it.message())
            .code
    })?;
    let created = admin
        .create_topic(proof, 0, 0, TopicConfig::default(), false)
        .await;
    audited.end(created.as_ref().err().map(Error::reason));
    match (admin.served(&proof.visibility(), name), created) {
        (Some(topic), _) if topic.is_open() => Ok(topic),
        (_, Ok(_) | Err(Error::TopicExists { .. })) => Err(ErrorCode::LEADER_NOT_AVAILABLE),
        (_, Err(error)) => Err(call.failed(error).code),
    }
}

impl Search<'_> {
    async fn by_name(&mut self, name: &str, creates: bool) -> Result<(), ErrorCode> {
        self.prove::<may::Describe>(name).await?;
        match self.lookup.find(name).await {
            Ok(topic) if topic.is_open() => self.found.push(topic),
            Ok(topic) if topic.unopened => return Err(ErrorCode::LEADER_NOT_AVAILABLE),
            Ok(_) => {
                return Err(self
                    .call
                    .failed(Error::TopicRestoring { topic: name.into() })
                    .code);
            }
            Err(Error::UnknownTopic { .. })
                if creates && !is_hidden(name) && !INTERNAL.contains(&name) =>
            {
                let proof = self.prove(name).await?;
                if self.to_create.len() == CHANGES_AT_ONCE {
                    // The client asks again.
                    return Err(ErrorCode::LEADER_NOT_AVAILABLE);
                }
                self.to_create.push(proof);
            }
            Err(error) => return Err(self.call.failed(error).code),
        }
        Ok(())
    }

    async fn prove<P: may::OnName>(&self, name: &str) -> Result<Proof<P>, ErrorCode> {
        let proof = Proof::for_name(&self.call.authorizer, name).await;
        proof.map_err(|it| self.call.failed(it).code)
    }

    /// Ids can be guessed, so a topic that the caller may not see counts as unknown.
    async fn by_ids(&mut self, asked: HashSet<Uuid>) {
        let error_code = match self.lookup.catch_up().await {
            Ok(()) => ErrorCode::UNKNOWN_TOPIC_ID,
            Err(error) => self.call.failed(error).code,
        };
        let (ids, visible) = (Ids::of(self.call), Visibility::of(&self.call.authorizer));
        let all = self.call.port.broker.topics().all_served(&visible);
        let mut all: HashMap<_, _> = all.into_iter().map(|it| (ids.topic(it.id), it)).collect();
        for topic_id in asked {
            match all.remove(&topic_id) {
                Some(topic) => self.found.push(topic),
                None => self.failed.push(MetadataResponseTopic {
                    error_code,
                    topic_id,
                    ..Default::default()
                }),
            }
        }
    }

    fn fail(&mut self, name: &str, error_code: ErrorCode) {
        self.failed.push(MetadataResponseTopic {
            error_code,
            name: Some(name.to_owned()),
            ..Default::default()
        });
    }
}

//! CreateTopics.

use kelda_broker::{Error, Proof};
use kelda_kafka::{
    ErrorCode, Uuid,
    messages::{
        CreateTopicsRequest, CreateTopicsRequestTopic, CreateTopicsResponse,
        CreateTopicsResponseConfig, CreateTopicsResponseTopic,
    },
};
use kelda_machine::{catalog::REPLICAS_MAX, topic_config::validate_name};
use kelda_proto::v1::{self, TopicConfig};
use kelda_types::TopicId;

use super::{
    Change, Changes, apply_all,
    changes::distinct,
    is_hidden,
    partitions::{check_count, refuse_assignment},
};
use crate::{
    Call, Failure,
    configs::{self, Edit},
    metadata::{Ids, wait_to_list},
};

pub(crate) async fn create_topics(
    call: &Call,
    request: CreateTopicsRequest,
) -> Result<CreateTopicsResponse, Failure> {
    configs::check_listed(call, request.topics.len())?;
    wait_to_list(call, request.topics.len() * configs::listed()).await;
    let outcomes = apply_all(call, &request.topics, request.validate_only).await;
    let topics = request
        .topics
        .into_iter()
        .zip(outcomes)
        .map(|(asked, outcome)| {
            outcome.unwrap_or_else(|failure| CreateTopicsResponseTopic {
                name: asked.name,
                error_code: failure.code,
                error_message: Some(failure.message),
                ..Default::default()
            })
        });
    Ok(CreateTopicsResponse {
        topics: distinct(topics, |it| &it.name),
        ..Default::default()
    })
}

impl Change for CreateTopicsRequestTopic {
    type Done = CreateTopicsResponseTopic;

    fn topic(&self) -> &str {
        &self.name
    }

    fn detail(&self) -> String {
        let (partitions, replicas) = (self.num_partitions, self.replication_factor);
        let settings = configs::audited(&edits(self));
        format!(" partition_count={partitions} replication_factor={replicas}{settings}")
    }

    async fn apply(&self, changes: &Changes<'_>) -> Result<Self::Done, Failure> {
        let call = changes.call;
        let failed = |error| call.failed(error);
        let proof = Proof::for_name(&call.authorizer, &self.name)
            .await
            .map_err(failed)?;
        check_name(changes, &self.name).await?;
        let config =
            configs::edited(&TopicConfig::default(), &edits(self)).map_err(|it| it.report(call))?;
        if !self.assignments.is_empty() {
            return Err(match (self.num_partitions, self.replication_factor) {
                (-1, -1) => refuse_assignment(call),
                _ => call.refuse(
                    ErrorCode::INVALID_REQUEST,
                    "the topic has both counts and a replica assignment: leave out the assignment",
                ),
            });
        }
        let partitions = if self.num_partitions == -1 {
            1
        } else {
            self.num_partitions
        };
        check_count(call, partitions, 0)?;
        let replicas = replicas(call, self.replication_factor)?;
        let admin = call.port.broker.topics();
        match admin
            .create_topic(&proof, partitions, replicas, config, changes.validate_only)
            .await
        {
            Ok(topic) => Ok(created(call, topic, &config)),
            Err(error @ Error::NotEnoughNodes { .. }) if self.replication_factor % 2 == 0 => {
                let message = format!(
                    "Kelda rounds {} replicas up to an odd number, and {error}",
                    self.replication_factor
                );
                Err(call.refuse(ErrorCode::INVALID_REPLICATION_FACTOR, message))
            }
            Err(error) => Err(failed(error)),
        }
    }
}

/// A program that creates its topics at each start must hear that they exist, whatever else it asks for.
async fn check_name(changes: &Changes<'_>, name: &str) -> Result<(), Failure> {
    let (call, topic) = (changes.call, name.to_owned());
    if validate_name(name).is_err() {
        return Err(call.failed(Error::InvalidTopicName { topic }));
    }
    if is_hidden(name) {
        let message = format!("the name {name} belongs to the broker: choose another");
        return Err(call.refuse(ErrorCode::INVALID_TOPIC_EXCEPTION, message));
    }
    match changes.lookup.current(name).await {
        Ok(it) if !it.unopened => Err(call.failed(Error::TopicExists { topic })),
        // The broker waits for a topic that another call is creating.
        Ok(_) | Err(Error::UnknownTopic { .. }) => Ok(()),
        Err(error) => Err(call.failed(error)),
    }
}

fn edits(topic: &CreateTopicsRequestTopic) -> Vec<Edit<'_>> {
    topic
        .configs
        .iter()
        .map(|it| Edit::set(&it.name, it.value.as_deref()))
        .collect()
}

/// An even number is rounded up: two replicas in Kafka outlast one failure, and a Raft group needs three for that.
fn replicas(call: &Call, asked: i16) -> Result<i32, Failure> {
    let most = REPLICAS_MAX as i32;
    match i32::from(asked) {
        // The broker's default.
        -1 => Ok(0),
        asked @ 1.. if call.port.config.caps_replicas => {
            let nodes = call
                .port
                .broker
                .catalog()
                .view()
                .nodes()
                .count()
                .clamp(1, REPLICAS_MAX) as i32;
            Ok(asked.min(nodes - 1) | 1)
        }
        asked if (1..=most).contains(&asked) => Ok(asked | 1),
        _ => {
            let message = format!(
                "the topic cannot have {asked} replicas: ask for 1 to {most}, or -1 for the default"
            );
            Err(call.refuse(ErrorCode::INVALID_REPLICATION_FACTOR, message))
        }
    }
}

fn created(call: &Call, topic: v1::Topic, config: &TopicConfig) -> CreateTopicsResponseTopic {
    let configs = configs::of_topic(config, topic.replication_factor.unsigned_abs());
    let configs = configs.into_iter().map(|it| CreateTopicsResponseConfig {
        name: it.name,
        value: it.value,
        config_source: it.config_source,
        ..Default::default()
    });
    CreateTopicsResponseTopic {
        topic_id: match topic.id {
            // It was only validated.
            0 => Uuid::default(),
            id => Ids::of(call).topic(TopicId(id)),
        },
        num_partitions: topic.partition_count,
        replication_factor: i16::try_from(topic.replication_factor).unwrap_or(-1),
        configs: Some(configs.collect()),
        name: topic.name,
        ..Default::default()
    }
}

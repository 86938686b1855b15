//! Managing topics, with calls that are repeated.

use kelda_proto::v1::{
    AddPartitionsRequest, AddPartitionsResponse, CompactTopicRequest, CompactTopicResponse,
    CreateTopicRequest, CreateTopicResponse, DeleteRecordsRequest, DeleteTopicRequest,
    DescribeTableRequest, DescribeTableResponse, ErrorReason, GetTopicRequest, ListOffsetsRequest,
    ListOffsetsResponse, ListTopicsRequest, PartitionOffset, PartitionTrim, StartPosition, Topic,
    TopicConfig, UpdateSchemaRequest, UpdateTopicRequest, VerifyTierRequest, VerifyTierResponse,
};

use crate::client::{Called, Client, table_service, topic_service};
use crate::error::{Error, NEW_TABLE_SETTINGS, NEW_TIER_SETTINGS, TABLE_SETTINGS, TIER_SETTINGS};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Manages topics. Calls are repeated as [`crate::Options::retry`] says; when an attempt that seemed to fail took
/// effect after all, that counts as success.
#[derive(Clone)]
pub struct Topics {
    client: Client,
}

impl Topics {
    pub(crate) fn new(client: Client) -> Self {
        Topics { client }
    }

    /// Creates a topic and returns it with its partitions. After [`Error::Unsupported`], it exists without its schema, or
    /// without compaction, key index and tiering. With `if_not_exists`, it returns a topic that exists as it is.
    pub async fn create(&self, request: CreateTopicRequest) -> Result<Topic, Error> {
        given(self.create_with(request).await?.topic)
    }

    /// As [`Topics::create`], with the whole response, which says whether the topic existed.
    pub async fn create_with(
        &self,
        request: CreateTopicRequest,
    ) -> Result<CreateTopicResponse, Error> {
        let called = self
            .client
            .call(|channel| {
                let request = self.client.request(request.clone());
                async move { topic_service(channel).create_topic(request).await }
            })
            .await;
        let exists = |error: &Error| error.reason() == Some(ErrorReason::TopicExists);
        let (topic, existed) = match called.result {
            Ok(response) => match given(response.topic)? {
                Topic { schema: None, .. } if request.schema.is_some() && !response.existed => {
                    return Err(Error::Unsupported { feature: "schema" });
                }
                topic => match ignored(&topic, request.config).filter(|_| !response.existed) {
                    Some([feature, _]) if request.validate_only => {
                        return Err(Error::Unsupported { feature });
                    }
                    Some([_, feature]) => return Err(Error::Unsupported { feature }),
                    None => (topic, response.existed),
                },
            },
            // An older node ignores the field.
            Err(error) if request.if_not_exists && exists(&error) => {
                (self.get(&request.name).await?, true)
            }
            Err(error) if called.unsure && exists(&error) => {
                let topic = self.get(&request.name).await?;
                let wanted = (request.partition_count.max(1), request.replication_factor);
                let ours = topic.partition_count == wanted.0
                    && (wanted.1 == 0 || topic.replication_factor == wanted.1)
                    && has(topic.config.unwrap_or_default(), request.config);
                if !(ours && self.has_schema(&topic, request).await?) {
                    return Err(error);
                }
                (topic, false)
            }
            Err(error) => return Err(error),
        };
        let topic = Some(topic);
        Ok(CreateTopicResponse { topic, existed })
    }

    /// Whether a topic has the schema that was asked for. Only the broker knows its canonical form.
    async fn has_schema(&self, topic: &Topic, asked: CreateTopicRequest) -> Result<bool, Error> {
        if topic.schema.is_none() || asked.schema.is_none() {
            return Ok(topic.schema.is_none() && asked.schema.is_none());
        }
        let check = UpdateSchemaRequest {
            topic: asked.name,
            schema: asked.schema,
            config: asked.schema_config,
            validate_only: true,
            ..Default::default()
        };
        // Seldom needed, and large for every create to carry along.
        match Box::pin(self.client.schemas().update(check)).await {
            Err(error) if error.retryable() => Err(error),
            checked => Ok(checked.is_ok_and(|it| it.current == topic.schema)),
        }
    }

    /// Returns a topic with its partitions.
    pub async fn get(&self, name: &str) -> Result<Topic, Error> {
        let called = self.client.call(|channel| {
            let name = name.to_owned();
            let request = self.client.request(GetTopicRequest {
                name,
                ..Default::default()
            });
            async move { topic_service(channel).get_topic(request).await }
        });
        given(called.await.result?.topic)
    }

    /// Lists all topics whose names start with `prefix`, in ascending order of name and without their partitions.
    pub async fn list(&self, prefix: &str) -> Result<Vec<Topic>, Error> {
        let mut topics = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = ListTopicsRequest {
                prefix: prefix.to_owned(),
                page_size: 0,
                page_token,
            };
            let called = self.client.call(|channel| {
                let request = self.client.request(request.clone());
                async move { topic_service(channel).list_topics(request).await }
            });
            let page = called.await.result?;
            topics.extend(page.topics);
            page_token = page.next_page_token;
            if page_token.is_empty() {
                return Ok(topics);
            }
        }
    }

    /// Changes a topic and returns it, with its partitions if the request has a `partition_count`.
    /// [`Error::Unsupported`] if the node is too old for compaction, the key index or tiering.
    pub async fn update(&self, request: UpdateTopicRequest) -> Result<Topic, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { topic_service(channel).update_topic(request).await }
        });
        let topic = given(called.await.result.map_err(explain_unknown_path)?.topic)?;
        let has_mask = request.update_mask.is_some_and(|it| !it.paths.is_empty());
        if let Some([feature, _]) = ignored(&topic, request.config).filter(|_| !has_mask) {
            return Err(Error::Unsupported { feature });
        }
        Ok(topic)
    }

    /// Asks for a pass of compaction, and does not wait for it. [`Topics::describe_table`] shows its progress.
    pub async fn compact(
        &self,
        request: CompactTopicRequest,
    ) -> Result<CompactTopicResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { table_service(channel).compact_topic(request).await }
        });
        called.await.result
    }

    /// Compares some objects of a tiered partition with the store. Call it again while the answer has a `next_offset`.
    pub async fn verify_tier(
        &self,
        request: VerifyTierRequest,
    ) -> Result<VerifyTierResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { topic_service(channel).verify_tier(request).await }
        });
        called.await.result
    }

    /// Returns the state of compaction and of the key index in each partition.
    pub async fn describe_table(
        &self,
        request: DescribeTableRequest,
    ) -> Result<DescribeTableResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { table_service(channel).describe_table(request).await }
        });
        called.await.result
    }

    /// Deletes a topic and all its records.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        let Called { result, unsure } = self
            .client
            .call(|channel| {
                let name = name.to_owned();
                let request = self.client.request(DeleteTopicRequest {
                    name,
                    ..Default::default()
                });
                async move { topic_service(channel).delete_topic(request).await }
            })
            .await;
        match result {
            Err(error) if unsure && error.reason() == Some(ErrorReason::UnknownTopic) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Raises the number of partitions to `partition_count` and returns the topic with its partitions.
    pub async fn add_partitions(&self, name: &str, partition_count: u32) -> Result<Topic, Error> {
        let request = AddPartitionsRequest {
            name: name.to_owned(),
            partition_count: i32::try_from(partition_count).unwrap_or(i32::MAX),
            ..Default::default()
        };
        let mut called = self.grow(&request).await;
        let is_refused = |error: &Error| error.reason() == Some(ErrorReason::InvalidField);
        if called.unsure && called.result.as_ref().is_err_and(is_refused) {
            // An earlier attempt took effect during the last one. The next one only waits for the leaders.
            called = self.grow(&request).await;
        }
        given(called.result?.topic)
    }

    async fn grow(&self, request: &AddPartitionsRequest) -> Called<AddPartitionsResponse> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { topic_service(channel).add_partitions(request).await }
        });
        called.await
    }

    /// Finds the offset of `position` in each of `partitions`; none: all.
    pub async fn list_offsets(
        &self,
        topic: &str,
        partitions: &[u32],
        position: StartPosition,
    ) -> Result<Vec<PartitionOffset>, Error> {
        let request = ListOffsetsRequest {
            topic: topic.to_owned(),
            partitions: partitions.iter().map(|p| wire_partition(*p)).collect(),
            position: Some(position),
            ..Default::default()
        };
        Ok(self.list_offsets_with(request).await?.offsets)
    }

    /// As [`Topics::list_offsets`], with the whole messages, which have the id of the topic.
    pub async fn list_offsets_with(
        &self,
        request: ListOffsetsRequest,
    ) -> Result<ListOffsetsResponse, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { topic_service(channel).list_offsets(request).await }
        });
        called.await.result
    }

    /// Deletes the oldest records of partitions and returns where each now starts.
    pub async fn delete_records(
        &self,
        topic: &str,
        partitions: Vec<PartitionTrim>,
    ) -> Result<Vec<PartitionOffset>, Error> {
        let request = DeleteRecordsRequest {
            topic: topic.to_owned(),
            partitions,
            ..Default::default()
        };
        self.delete_records_with(request).await
    }

    /// As [`Topics::delete_records`], with the whole request, which can demand a topic id.
    pub async fn delete_records_with(
        &self,
        request: DeleteRecordsRequest,
    ) -> Result<Vec<PartitionOffset>, Error> {
        let called = self.client.call(|channel| {
            let request = self.client.request(request.clone());
            async move { topic_service(channel).delete_records(request).await }
        });
        Ok(called.await.result?.offsets)
    }
}

/// Whether a configuration says all that was asked for.
fn has(mut config: TopicConfig, asked: Option<TopicConfig>) -> bool {
    let asked = asked.unwrap_or_default();
    // The broker leaves the default window out.
    let default_ms = kelda_proto::limits::IDEMPOTENCY_WINDOW_MS as i32;
    config.idempotency_window_ms.get_or_insert(default_ms);
    let with_asked = TopicConfig {
        retention_ms: asked.retention_ms.or(config.retention_ms),
        retention_bytes: asked.retention_bytes.or(config.retention_bytes),
        record_bytes_max: asked.record_bytes_max.or(config.record_bytes_max),
        batch_bytes_max: asked.batch_bytes_max.or(config.batch_bytes_max),
        keep_until_settled: asked.keep_until_settled.or(config.keep_until_settled),
        idempotency_window_ms: asked.idempotency_window_ms.or(config.idempotency_window_ms),
        ..config
    };
    config == with_asked && newer_settings(config) == newer_settings(asked)
}

/// The names of a feature in [`Error::Unsupported`]: after an update, and after a create.
type Feature = [&'static str; 2];

/// The settings that older nodes lack, by their paths. As in a response, a default is absent.
fn newer_settings(it: TopicConfig) -> [(&'static str, Option<i64>, Feature); 8] {
    let table = [TABLE_SETTINGS, NEW_TABLE_SETTINGS];
    let tier = [TIER_SETTINGS, NEW_TIER_SETTINGS];
    let settings = [
        ("compact", it.compact.map(i64::from), 0, table),
        ("key_index", it.key_index.map(i64::from), 0, table),
        (
            "tombstone_retention_ms",
            it.tombstone_retention_ms,
            DAY_MS,
            table,
        ),
        ("compact_after_ms", it.compact_after_ms, 0, table),
        ("compact_within_ms", it.compact_within_ms, 7 * DAY_MS, table),
        ("tiered", it.tiered.map(i64::from), 0, tier),
        ("local_retention_ms", it.local_retention_ms, HOUR_MS, tier),
        ("local_retention_bytes", it.local_retention_bytes, -1, tier),
    ];
    settings
        .map(|(path, value, default, feature)| (path, value.filter(|it| *it != default), feature))
}

/// An older node ignores the fields that it does not know.
fn ignored(topic: &Topic, asked: Option<TopicConfig>) -> Option<Feature> {
    let [asked, stored] = [asked, topic.config].map(|it| newer_settings(it.unwrap_or_default()));
    let mut both = asked.into_iter().zip(stored);
    both.find_map(|(asked, stored)| (asked.1.is_some() && stored.1.is_none()).then_some(asked.2))
}

/// An older node refuses their paths in a mask. Only its message tells that from an invalid value, and a release never changes.
fn explain_unknown_path(error: Error) -> Error {
    let message = error.to_string();
    let mut settings = newer_settings(TopicConfig::default()).into_iter();
    match settings.find(|(path, ..)| message.contains(&format!("\"{path}\" is not one of"))) {
        Some((.., [feature, _])) if error.reason() == Some(ErrorReason::InvalidField) => {
            Error::Unsupported { feature }
        }
        _ => error,
    }
}

fn given(topic: Option<Topic>) -> Result<Topic, Error> {
    topic.ok_or(Error::Protocol {
        detail: "an answer lacks its topic",
    })
}

/// A partition's number in messages. No topic has partitions that do not fit: the broker refuses the largest.
pub(crate) fn wire_partition(partition: u32) -> i32 {
    i32::try_from(partition).unwrap_or(i32::MAX)
}

//! `kelda.v1.TopicService`.

use std::{collections::BTreeSet, sync::Arc};

use kelda_admission::Client;
use kelda_broker::{
    ConsumerGroups, Error, Proof, Reader, SchemaAdmin, TopicAdmin, Visibility, may,
};
use kelda_consensus::CatalogGroup;
use kelda_proto::{
    batch::crc32c,
    v1::{
        AddPartitionsRequest, AddPartitionsResponse, CreateTopicResponse, DeleteRecordsRequest,
        DeleteRecordsResponse, DeleteTopicRequest, DeleteTopicResponse, GetTopicRequest,
        GetTopicResponse, ListOffsetsRequest, ListOffsetsResponse, ListTopicsRequest,
        ListTopicsResponse, PartitionTrim, UpdateTopicResponse, partition_trim,
    },
};
use kelda_types::{PartitionNumber, TopicId, access::Resource};
use tonic::Status;

use super::{
    answers::List,
    convert::{self, Checks},
    methods::*,
    proofs::visibility,
    status::{of_old_request, status},
};

/// Most topics in a page.
pub(super) const PAGE_SIZE_MAX: i32 = 1000;

/// Manages topics.
pub(super) struct Topics {
    pub(super) topics: Arc<TopicAdmin>,
    pub(super) schemas: Arc<SchemaAdmin>,
    pub(super) consumer_groups: Arc<ConsumerGroups>,
    pub(super) reader: Reader,
    pub(super) catalog: CatalogGroup,
}

/// Each partition with the offset to delete before; without one, all records.
pub(super) fn trims(
    partitions: &[PartitionTrim],
) -> Result<Vec<(PartitionNumber, Option<i64>)>, Error> {
    let mut checks = Checks::default();
    check_unique(&mut checks, partitions.iter().map(|p| p.partition));
    if partitions.is_empty() {
        checks.fail("partitions", "must name at least one partition");
    }
    let mut trims = Vec::with_capacity(partitions.len());
    for (index, trim) in partitions.iter().enumerate() {
        let before = match trim.records {
            Some(partition_trim::Records::BeforeOffset(offset)) => Some(offset),
            Some(partition_trim::Records::All(true)) => None,
            Some(partition_trim::Records::All(false)) | None => {
                let field = format!("partitions[{index}]");
                checks.fail(field, "must have before_offset, or all set to true");
                None
            }
        };
        trims.push((PartitionNumber(trim.partition), before));
    }
    checks.done()?;
    Ok(trims)
}

/// Which partitions of a request are named twice.
pub(super) fn check_unique(checks: &mut Checks, partitions: impl Iterator<Item = i32>) {
    let mut seen = BTreeSet::new();
    for (index, partition) in partitions.enumerate() {
        if !seen.insert(partition) {
            checks.fail(format!("partitions[{index}]"), "must be named only once");
        }
    }
}

/// What a client sends to go on behind a topic: its name behind a checksum, so that nobody takes any name for a token.
pub(super) fn page_token(name: &str) -> String {
    format!("{:08x}{name}", crc32c(name.as_bytes()))
}

/// The name in a token that was made here; empty for the first page.
pub(super) fn name_in(token: &str) -> Option<&str> {
    if token.is_empty() {
        return Some("");
    }
    token.get(8..).filter(|name| page_token(name) == token)
}

/// Topics of a page at most; none if that was asked for wrongly.
fn page_size(asked: i32) -> usize {
    convert::size(match asked {
        0 => PAGE_SIZE_MAX,
        size => size.min(PAGE_SIZE_MAX),
    })
}

/// The name of a topic that a request must give.
fn given(name: &str) -> Result<&str, Status> {
    if name.is_empty() {
        return Err(status(&Error::invalid("name", "must be given")));
    }
    Ok(name)
}

/// Refuses a list of partitions that no topic has room for. Before the answer waits for room, or the list would wait with it.
fn few(partitions: usize) -> Result<(), Status> {
    let few = Checks::default().few("partitions", partitions);
    few.map_err(|error| status(&error))
}

impl Topics {
    /// How many partitions a topic has; none if there is no such topic.
    fn partition_count(&self, topic: &str) -> usize {
        let catalog = self.catalog.view();
        catalog.topic(topic).map_or(0, |it| it.partitions.len())
    }

    async fn offsets(
        reader: &Reader,
        proof: &Proof<may::Describe>,
        request: ListOffsetsRequest,
    ) -> Result<ListOffsetsResponse, Error> {
        let mut checks = Checks::default();
        check_unique(&mut checks, request.partitions.iter().copied());
        let start = checks.take(convert::start(request.position));
        checks.done()?;
        let topic_id = request.topic_id.map(TopicId);
        let partitions = request.partitions.into_iter().map(PartitionNumber);
        let partitions: Vec<_> = partitions.collect();
        let found = reader.list_offsets(proof, topic_id, &partitions, start);
        let (topic_id, offsets) = found.await?;
        Ok(ListOffsetsResponse {
            offsets,
            topic_id: topic_id.0,
        })
    }

    async fn trimmed(
        &self,
        proof: &Proof<may::Manage>,
        request: DeleteRecordsRequest,
    ) -> Result<DeleteRecordsResponse, Error> {
        let trims = trims(&request.partitions)?;
        let topic_id = request.topic_id.map(TopicId);
        self.consumer_groups
            .prepare_trim(proof, topic_id, &trims)
            .await;
        let trimmed = self.topics.delete_records(proof, topic_id, &trims);
        let (topic_id, offsets, deletions) = trimmed.await?;
        self.consumer_groups.count_losses(&deletions).await;
        Ok(DeleteRecordsResponse {
            offsets,
            topic_id: topic_id.0,
        })
    }

    fn listed(
        &self,
        visible: &Visibility,
        request: &ListTopicsRequest,
    ) -> Result<ListTopicsResponse, Error> {
        if request.page_size < 0 {
            return Err(Error::invalid("page_size", "must not be negative"));
        }
        let after = name_in(&request.page_token).ok_or_else(|| {
            let advice = "must be the next_page_token of the previous page, or empty";
            Error::invalid("page_token", advice)
        })?;
        let size = page_size(request.page_size);
        let (topics, next) = self
            .topics
            .list_topics(visible, &request.prefix, after, size);
        Ok(ListTopicsResponse {
            topics,
            next_page_token: next.as_deref().map_or_else(String::new, page_token),
        })
    }
}

impl TopicService for Topics {
    async fn create_topic(&self, (proof, request): Call<CreateTopic>) -> Reply<CreateTopic> {
        // Before anything is done: whoever has no time to wait for the answer has changed nothing.
        let mut partitions = convert::size(request.get_ref().partition_count);
        if request.get_ref().if_not_exists {
            partitions = partitions.max(self.partition_count(proof.name()));
        }
        let list = List::of(&request, partitions).await;
        let client = Client::of(request.extensions());
        let if_not_exists = request.get_ref().if_not_exists;
        let created = self
            .schemas
            .create_topic(&proof, request.into_inner(), &client);
        let (topic, existed) = match created.await {
            Err(refusal) if if_not_exists => (self.topics.existing(&proof, refusal).await, true),
            created => (created, false),
        };
        list.made(topic.map(|topic| CreateTopicResponse {
            topic: Some(topic),
            existed,
        }))
    }

    async fn get_topic(&self, (proof, request): Call<GetTopic>) -> Reply<GetTopic> {
        let GetTopicRequest { name, topic_id } = request.get_ref();
        let name = given(name)?;
        let list = List::of(&request, self.partition_count(name)).await;
        let topic = self.topics.get_topic(&proof, topic_id.map(TopicId)).await;
        list.made(topic.map(|topic| GetTopicResponse { topic: Some(topic) }))
    }

    async fn list_topics(&self, ((), request): Call<ListTopics>) -> Reply<ListTopics> {
        let asked = [Resource::TopicPrefix(&request.get_ref().prefix)];
        let visible = visibility(&request, &asked).await?;
        let topics = self.catalog.view().topic_count();
        let size = page_size(request.get_ref().page_size);
        let list = List::of(&request, topics.min(size)).await;
        list.made(self.listed(&visible, request.get_ref()))
    }

    async fn update_topic(&self, (proof, request): Call<UpdateTopic>) -> Reply<UpdateTopic> {
        given(&request.get_ref().name)?;
        // Without a number of partitions it answers without them.
        let partitions = convert::size(request.get_ref().partition_count);
        let list = List::of(&request, partitions).await;
        let updated = self.topics.update_topic(&proof, request.into_inner()).await;
        list.made(updated.map(|topic| UpdateTopicResponse { topic: Some(topic) }))
    }

    async fn delete_topic(&self, (proof, request): Call<DeleteTopic>) -> Reply<DeleteTopic> {
        let DeleteTopicRequest { name, topic_id } = request.get_ref();
        let topic_id = topic_id.map(TopicId);
        given(name)?;
        let deleted = self.topics.delete_topic(&proof, topic_id).await;
        respond(deleted.map(|()| DeleteTopicResponse {}))
    }

    async fn add_partitions(&self, (proof, request): Call<AddPartitions>) -> Reply<AddPartitions> {
        let partitions = convert::size(request.get_ref().partition_count);
        let list = List::of(&request, partitions).await;
        let AddPartitionsRequest {
            name,
            partition_count,
            topic_id,
        } = request.into_inner();
        given(&name)?;
        let topic_id = topic_id.map(TopicId);
        let grown = self
            .topics
            .add_partitions(&proof, topic_id, partition_count);
        let grown = grown.await;
        list.made(grown.map(|topic| AddPartitionsResponse { topic: Some(topic) }))
    }

    async fn list_offsets(&self, (proof, request): Call<ListOffsets>) -> Reply<ListOffsets> {
        let asked = request.get_ref();
        few(asked.partitions.len())?;
        let partitions = match asked.partitions.len() {
            0 => self.partition_count(&asked.topic),
            named => named,
        };
        let list = List::of(&request, partitions).await;
        let reader = self.reader.for_client(Client::of(request.extensions()));
        list.made(Self::offsets(&reader, &proof, request.into_inner()).await)
    }

    async fn delete_records(&self, (proof, request): Call<DeleteRecords>) -> Reply<DeleteRecords> {
        let partitions = request.get_ref().partitions.len();
        few(partitions)?;
        let list = List::of(&request, partitions).await;
        // The first release said "all" with -1, and wrote no field for 0.
        let is_old = |trim: &PartitionTrim| {
            matches!(
                trim.records,
                None | Some(partition_trim::Records::BeforeOffset(-1))
            )
        };
        let may_be_old = request.get_ref().partitions.iter().any(is_old);
        match self.trimmed(&proof, request.into_inner()).await {
            Err(error) if may_be_old => Err(of_old_request(&error)),
            trimmed => list.made(trimmed),
        }
    }

    async fn verify_tier(&self, (proof, request): Call<VerifyTier>) -> Reply<VerifyTier> {
        let client = Client::of(request.extensions());
        respond(
            self.topics
                .verify_tier(&proof, &client, request.into_inner())
                .await,
        )
    }
}

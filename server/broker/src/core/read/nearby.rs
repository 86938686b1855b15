//! Reads for consumer groups. Committed records are the same on every replica, so those that this node has do not cross the network
//! again. Only a deletion reaches a follower a moment later than its leader. A compacted topic is read from its leader:
//! a follower that is behind may still have a value whose tombstone is gone.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::internal::v1::{
    ReadRequest, ReadResponse,
    read_request::{Fetch, Question},
};

use super::{PartitionReader, Reader, pages::Page, remote::read_batches};
use crate::{Error, ReadBatch, partition::Partition};

impl PartitionReader {
    /// Committed batches from the one that holds an offset: about `bytes_max` of them, but at least one if there is one.
    pub async fn read_nearby(
        &self,
        offset: i64,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Error> {
        let fetching = self
            .reader
            .fetch_nearby(&self.topic.name, self.id(), offset, bytes_max);
        read_batches(fetching.await?)
    }

    /// The page that holds an offset. It does not wait for the store: see [`PartitionReader::load`].
    pub async fn page(&self, offset: i64) -> Result<Arc<Page>, Error> {
        self.reader
            .page_at_hand(&self.topic.name, self.id(), offset)
            .await
    }

    pub(super) fn id(&self) -> PartitionId {
        PartitionId {
            topic: self.topic.id,
            number: self.number,
        }
    }
}

impl Reader {
    pub(super) async fn fetch_nearby(
        &self,
        topic: &str,
        id: PartitionId,
        offset: i64,
        bytes_max: usize,
    ) -> Result<ReadResponse, Error> {
        let fetch = || {
            Question::Fetch(Fetch {
                offset,
                bytes_max: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            })
        };
        // If the replica here lacks the records, or cannot read them, the leader decides.
        // Only the leader reads from the store, so that a run is loaded once.
        if let Some(partition) = self.replica_in_touch(topic, id)
            && let Ok(read) = self
                .read_from(&partition, &request(topic, id, fetch()))
                .await
            && !read.batches.is_empty()
        {
            return Ok(read);
        }
        self.ask_log(topic, id, fetch()).boxed().await
    }

    fn replica_in_touch(&self, topic: &str, id: PartitionId) -> Option<Arc<Partition>> {
        let directory = self.path.lookup.directory();
        let handle = directory.topic_of(topic, Some(id.topic)).ok()?;
        let partition = handle
            .partition(id.number)
            .ok()
            .filter(|_| !handle.config.compact)?;
        partition.raft_group.leader_in_touch()?;
        handle
            .is_replica(id.number, self.path.raft_groups.node())
            .then(|| Arc::clone(partition))
    }

    /// Asks the leader of a partition that another node may have named before this one has heard of it.
    pub(crate) async fn ask_log(
        &self,
        topic: &str,
        id: PartitionId,
        question: Question,
    ) -> Result<ReadResponse, Error> {
        self.path.lookup.find_topic(topic, Some(id.topic)).await?;
        self.read_at_leader(&request(topic, id, question)).await
    }
}

fn request(topic: &str, id: PartitionId, question: Question) -> ReadRequest {
    ReadRequest {
        topic: topic.to_owned(),
        topic_id: id.topic.0,
        partition: id.number.0,
        question: Some(question),
    }
}

//! Deletes the oldest records of partitions, wherever they are led.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_consensus::peers::{CallError, PeerClient};
use kelda_machine::catalog::Topic;
use kelda_proto::{
    internal::v1::{Deletion, TrimRequest, TrimResponse},
    v1,
};
use kelda_types::{Offset, PartitionNumber, TopicId};

use super::TopicAdmin;
use crate::{
    Bounds, Error, Proof,
    contract::offset,
    log::Log,
    may,
    partition::Partition,
    read::{
        offsets::partition_offset,
        remote::{LEADERS_AT_ONCE, read_error},
    },
    route::LeaderCall,
};

impl TopicAdmin {
    /// Deletes records below an offset in each of some partitions; without one, all that are there now. The records are
    /// out of sight when this returns; their space is freed in the background. Answers with the topic's id, the new
    /// offsets, and what the consumer groups must be told.
    pub async fn delete_records(
        &self,
        proof: &Proof<may::Manage>,
        topic_id: Option<TopicId>,
        trims: &[(PartitionNumber, Option<i64>)],
    ) -> Result<(TopicId, Vec<v1::PartitionOffset>, Vec<Deletion>), Error> {
        self.readiness.check()?;
        let found = self.lookup.find_in_any_state(proof.name(), topic_id);
        let topic = Arc::clone(&found.await?.topic);
        let mut deletions = self.check_trims(&topic, trims).await?;
        let trimming = trims.iter().copied().map(|(number, before)| {
            let topic = &topic;
            async move {
                let bounds = self.trim_at_leader(topic, number, before).await?;
                Ok::<_, Error>(partition_offset(number, bounds.log_start, bounds))
            }
        });
        // Each waits for its commit.
        let trimmed = stream::iter(trimming).buffered(LEADERS_AT_ONCE);
        let offsets: Vec<v1::PartitionOffset> = trimmed.try_collect().await?;
        for (deletion, trimmed) in deletions.iter_mut().zip(&offsets) {
            deletion.end_offset = trimmed.offset;
        }
        Ok((topic.id, offsets, deletions))
    }

    /// Checks every trim before the first is carried out, and says what each would delete now.
    pub(crate) async fn check_trims(
        &self,
        topic: &Topic,
        trims: &[(PartitionNumber, Option<i64>)],
    ) -> Result<Vec<Deletion>, Error> {
        let numbers: Vec<PartitionNumber> = trims.iter().map(|(number, _)| *number).collect();
        let own = Proof::own(&topic.name);
        let readers = self.reader.readers(&own, Some(topic.id), &numbers, false);
        let readers = readers.await?;
        let deletions = readers.iter().zip(trims).map(|(reader, (number, before))| {
            Ok(Deletion {
                topic: topic.name.clone(),
                topic_id: topic.id.0,
                partition: number.0,
                start_offset: reader.bounds().log_start.into(),
                end_offset: below(*before, reader.bounds())?.into(),
                ..Deletion::default()
            })
        });
        deletions.collect()
    }

    /// Takes records below an offset out of sight, wherever the partition is led.
    pub(crate) async fn trim_at_leader(
        &self,
        topic: &Topic,
        number: PartitionNumber,
        before_offset: Option<i64>,
    ) -> Result<Bounds, Error> {
        let request = TrimRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.0,
            partition: number.0,
            before_offset,
        };
        self.router.call_leader(&(), &request).await
    }

    /// Trims for another node, if this one leads the partition.
    pub async fn trim_here(&self, request: &TrimRequest) -> Result<TrimResponse, Error> {
        let partition = self
            .router
            .led_here(request.partition(), request.topic_id())
            .await?;
        let bounds = partition.log()?.trim_checked(request.before_offset).await?;
        Ok(TrimResponse {
            log_start_offset: bounds.log_start.into(),
            end_offset: bounds.end.into(),
            end_bytes: bounds.end_bytes,
            error: None,
        })
    }
}

impl LeaderCall for TrimRequest {
    type Response = Bounds;
    type Handler = ();

    fn partition(&self) -> (&str, PartitionNumber) {
        (&self.topic, PartitionNumber(self.partition))
    }

    fn topic_id(&self) -> Option<TopicId> {
        Some(TopicId(self.topic_id))
    }

    async fn local(&self, (): &(), partition: &Arc<Partition>) -> Result<Bounds, Error> {
        partition.log()?.trim_checked(self.before_offset).await
    }

    async fn remote(&self, mut client: PeerClient) -> Result<Result<Bounds, Error>, CallError> {
        let response = client.trim(self.clone()).await;
        let response = response
            .map_err(|status| CallError::from(&status))?
            .into_inner();
        Ok(match response.error {
            Some(error) => Err(read_error(&error)),
            None => Ok(Bounds {
                log_start: offset(response.log_start_offset),
                end: offset(response.end_offset),
                end_bytes: response.end_bytes,
                // Only readers need it.
                tombstone_horizon: Offset(0),
            }),
        })
    }
}

impl Log {
    /// Takes records below an offset that a client named out of sight, and answers what is left.
    async fn trim_checked(self: &Arc<Self>, before_offset: Option<i64>) -> Result<Bounds, Error> {
        self.trim(below(before_offset, self.bounds())?).await?;
        self.purge_soon();
        Ok(self.bounds())
    }
}

/// The offset that a trim means.
fn below(before: Option<i64>, bounds: Bounds) -> Result<Offset, Error> {
    let Bounds { log_start, end, .. } = bounds;
    let Some(before) = before else {
        return Ok(end);
    };
    match u64::try_from(before).map(Offset) {
        Ok(before) if before <= end => Ok(before),
        _ => Err(Error::OffsetOutOfRange {
            offset: before,
            log_start,
            end,
        }),
    }
}

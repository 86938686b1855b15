//! DeleteRecords.

use futures::{FutureExt as _, future::join_all};
use kelda_broker::{Proof, may};
use kelda_kafka::{
    ErrorCode,
    messages::{
        DeleteRecordsRequest, DeleteRecordsRequestPartition, DeleteRecordsRequestTopic,
        DeleteRecordsResponse, DeleteRecordsResponsePartition, DeleteRecordsResponseTopic,
    },
};
use kelda_proto::internal::v1::Deletion;
use kelda_types::{PartitionNumber, TopicId};

use super::{Change, Changes, apply_all};
use crate::{Call, Failure, configs::only_compacts};

/// The offset that stands for the end of the log.
const END: i64 = -1;
const PARTITIONS_AT_ONCE: usize = 32;
const PARTITIONS_AUDITED_MAX: usize = 16;

pub(crate) async fn delete_records(
    call: &Call,
    request: DeleteRecordsRequest,
) -> Result<DeleteRecordsResponse, Failure> {
    let outcomes = apply_all(call, &request.topics, false).await;
    let topics = request
        .topics
        .into_iter()
        .zip(outcomes)
        .map(|(asked, outcome)| {
            let starts = outcome.unwrap_or_else(|it| vec![Err(it.code); asked.partitions.len()]);
            let partitions = asked.partitions.iter().zip(starts).map(|(asked, start)| {
                DeleteRecordsResponsePartition {
                    partition_index: asked.partition_index,
                    low_watermark: start.unwrap_or(-1),
                    error_code: start.err().unwrap_or(ErrorCode::NONE),
                }
            });
            DeleteRecordsResponseTopic {
                partitions: partitions.collect(),
                name: asked.name,
            }
        });
    Ok(DeleteRecordsResponse {
        topics: topics.collect(),
        ..Default::default()
    })
}

impl Change for DeleteRecordsRequestTopic {
    /// The new start of each partition.
    type Done = Vec<Result<i64, ErrorCode>>;

    fn topic(&self) -> &str {
        &self.name
    }

    fn detail(&self) -> String {
        let shown = self.partitions.iter().take(PARTITIONS_AUDITED_MAX);
        let shown = Vec::from_iter(shown.map(|it| match it.offset {
            END => format!("{} all", it.partition_index),
            offset => format!("{} before {offset}", it.partition_index),
        }));
        format!(
            " partition_count={} partitions={:?}",
            self.partitions.len(),
            shown.join(", ")
        )
    }

    async fn apply(&self, changes: &Changes<'_>) -> Result<Self::Done, Failure> {
        let call = changes.call;
        let (proof, topic) = changes.managed(&self.name).await?;
        if only_compacts(&topic.config) {
            let message = format!(
                "topic {} has cleanup.policy=compact: add delete to the policy first",
                self.name
            );
            return Err(call.refuse(ErrorCode::POLICY_VIOLATION, message));
        }
        let (mut starts, mut deletions) = (Vec::new(), Vec::new());
        for some in self.partitions.chunks(PARTITIONS_AT_ONCE) {
            let trimming = join_all(
                some.iter()
                    .map(|it| trim(call, &proof, topic.id, it).boxed()),
            );
            for outcome in trimming.await {
                starts.push(outcome.map(|(start, deleted)| {
                    deletions.extend(deleted);
                    start
                }));
            }
        }
        call.port
            .broker
            .consumer_groups()
            .count_losses(&deletions)
            .await;
        Ok(starts)
    }
}

/// Trims one partition, since the broker refuses a whole list for one bad offset.
async fn trim(
    call: &Call,
    proof: &Proof<may::Manage>,
    topic: TopicId,
    asked: &DeleteRecordsRequestPartition,
) -> Result<(i64, Vec<Deletion>), ErrorCode> {
    let broker = &call.port.broker;
    let before = (asked.offset != END).then_some(asked.offset);
    let trims = [(PartitionNumber(asked.partition_index), before)];
    broker
        .consumer_groups()
        .prepare_trim(proof, Some(topic), &trims)
        .await;
    let trimmed = broker
        .topics()
        .delete_records(proof, Some(topic), &trims)
        .await;
    let (_, offsets, deletions) = trimmed.map_err(|it| call.failed(it).code)?;
    Ok((offsets.first().map_or(-1, |it| it.offset), deletions))
}

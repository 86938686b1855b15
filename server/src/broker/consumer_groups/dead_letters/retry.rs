//! Puts dead letters back into their queue, in the steps of a redrive. The coordinator takes and marks them in one commit.

use futures::FutureExt as _;
use kelda_proto::{
    internal::v1::{GroupRetry, RetriedLetter},
    v1::{
        OffsetRange, RedriveDeadLettersRequest, RetryDeadLettersRequest, RetryDeadLettersResponse,
    },
};
use prost::Message as _;

use super::{format::Letter, redrive::Recipient, store::Store};
use crate::{
    broker::{ConsumerGroupCaller, Error, consumer_groups::key_hash, may},
    machine::{catalog::Catalog, consumer_group::Refusal},
};

impl ConsumerGroupCaller<may::ManageGroup> {
    /// One step of a redrive to this consumer group alone. Checks the fields of the request.
    pub async fn retry_dead_letters(
        &self,
        request: RetryDeadLettersRequest,
    ) -> Result<RetryDeadLettersResponse, Error> {
        self.gateway.check_upgraded()?;
        let redrive = RedriveDeadLettersRequest {
            group: request.group,
            filter: request.filter,
            topic: String::new(),
            records_per_second: request.records_per_second,
            start_offset: request.start_offset,
            end_offset: request.end_offset,
            topic_id: request.topic_id,
        };
        let step = self.redrive(redrive, Recipient::Queue).boxed().await?;
        Ok(RetryDeadLettersResponse {
            retried_count: step.redriven_count,
            skipped_count: step.skipped_count,
            next_offset: step.next_offset,
            end_offset: step.end_offset,
            topic_id: step.topic_id,
        })
    }

    /// Returns how many of the first dead letters are back: at least one, if there are any.
    pub(super) async fn put_back(
        &self,
        store: &mut Store<'_, may::ManageGroup>,
        letters: &[Letter],
    ) -> Result<usize, Error> {
        if letters.is_empty() {
            return Ok(0);
        }
        let catalog = self.gateway.catalog.view();
        let retry = GroupRetry {
            topic_id: store.topic.id.0,
            letters: letters
                .iter()
                .map_while(|it| retried(it, &catalog))
                .collect(),
            log_start_offset: store.log.start,
        };
        if retry.letters.is_empty() {
            return Err(self.refused(Refusal::SourceGone));
        }
        store.redriven = self.call(&retry).await?;
        Ok(retry.letters.len())
    }
}

/// `None` if its topic is gone. A topic that is younger than the dead letter has another record at its offset.
fn retried(letter: &Letter, catalog: &Catalog) -> Option<RetriedLetter> {
    let (message, record) = (&letter.message, letter.message.record.as_ref()?);
    let topic = catalog
        .topic(&message.source_topic)
        .filter(|it| it.create_time_ms <= message.dead_time_ms)?;
    Some(RetriedLetter {
        range: Some(OffsetRange {
            start_offset: letter.first_offset,
            end_offset: message.offset + 1,
        }),
        topic_id: topic.id.0,
        partition: message.source_partition,
        offset: message.source_offset,
        key: record.key.as_deref().map(key_hash),
        size_bytes: record.encoded_len() as u32,
        due_ms: message.due_time_ms,
        predates_restore: topic
            .restore
            .is_some_and(|it| message.dead_time_ms < it.start_time_ms),
    })
}

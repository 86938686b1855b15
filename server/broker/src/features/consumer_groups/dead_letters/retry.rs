//! Puts dead letters back into their queue, in the steps of a redrive. The coordinator takes and marks them in one commit.

use std::time::{Duration, Instant};

use futures::FutureExt as _;
use kelda_machine::{catalog::Catalog, consumer_group::Refusal};
use kelda_proto::{
    internal::v1::{GroupRetry, RetriedLetter},
    v1::{
        DeadLetterReason, OffsetRange, RedriveDeadLettersRequest, RetryDeadLettersRequest,
        RetryDeadLettersResponse,
    },
};
use kelda_types::access::{Operation, Resource};
use prost::Message as _;

use super::{format::Letter, redrive::Recipient, store::Store};
use crate::{ConsumerGroupCaller, Error, consumer_groups::key_hash, may};

/// After so long a round applies the filter to no further dead letter.
const FILTER_TIME: Duration = Duration::from_millis(500);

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
        let Some(first) = letters.first() else {
            return Ok(0);
        };
        // Whoever may produce to the dead-letter topic can write any name there.
        let (operation, source) = needed_for(first);
        self.proof.authorizer().require(operation, source).await?;
        let is_allowed = |it: &&Letter| {
            let (operation, source) = needed_for(it);
            self.proof.authorizer().allows(operation, source)
        };
        let catalog = self.gateway.catalog.view();
        let mut retry = GroupRetry {
            topic_id: store.topic.id.0,
            letters: letters
                .iter()
                .take_while(is_allowed)
                .map_while(|it| retried(it, &catalog))
                .collect(),
            log_start_offset: store.log.start,
        };
        self.keep_own_offsets(letters, &mut retry.letters)
            .boxed()
            .await?;
        if retry.letters.is_empty() {
            return Err(self.refused(Refusal::SourceGone));
        }
        if let Err(error) = self.filter_again(letters, &mut retry.letters).boxed().await {
            return Err(self.redact_misfit(error, None).boxed().await);
        }
        store.redriven = self.call(&retry).await?;
        let offsets = letters[..retry.letters.len()].iter();
        let offsets = offsets.map(|it| it.message.offset);
        Ok(offsets
            .take_while(|it| store.pending_from(*it) > *it)
            .count())
    }

    /// Members must not get records that no filter has matched. It may leave all but the first of `retried` to the next round.
    async fn filter_again(
        &self,
        letters: &[Letter],
        retried: &mut Vec<RetriedLetter>,
    ) -> Result<(), Error> {
        let has_failed = |it: &Letter| it.message.reason() == DeadLetterReason::FilterFailed;
        if !letters.iter().any(has_failed) {
            return Ok(());
        }
        let (filter, started) = (self.summary().await?.filter, Instant::now());
        for (index, letter) in letters[..retried.len()].iter().enumerate() {
            if has_failed(letter) && !filter.is_empty() {
                match self.reader.judge_letter(&filter, &letter.message).await? {
                    Ok(matches) => retried[index].is_unmatched = !matches,
                    Err(cause) => retried[index].filter_failure = cause,
                }
            }
            if started.elapsed() >= FILTER_TIME {
                retried.truncate(index + 1);
                break;
            }
        }
        Ok(())
    }
}

/// A retry moves the queue in the topic of a dead letter, as a reset does. If the filter has failed, it applies that again.
fn needed_for(letter: &Letter) -> (Operation, Resource<'_>) {
    let operation = match letter.message.reason() {
        DeadLetterReason::FilterFailed => Operation::Consume,
        _ => Operation::Describe,
    };
    (operation, Resource::Topic(&letter.message.source_topic))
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
        ..RetriedLetter::default()
    })
}

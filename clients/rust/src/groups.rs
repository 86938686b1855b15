//! Managing consumer groups and their dead letters, with calls that are repeated.

use std::sync::PoisonError;

use kelda_proto::v1::{self, ErrorReason};
use tonic::Code;

use crate::client::{Called, Client, Repeat, group_service};
use crate::error::Error;
use crate::{log, overrides};

/// Calls a method of the service, and repeats it while that may help.
macro_rules! call {
    ($groups:ident.$method:ident($request:ident)) => {
        call!($groups.$method($request), Repeat::Always)
    };
    ($groups:ident.$method:ident($request:ident), $repeat:expr) => {
        $groups.client.call_with($repeat, |channel| {
            let request = $groups.client.request($request.clone());
            async move { group_service(channel).$method(request).await }
        })
    };
}

/// The calls of `GroupService`, repeated as [`crate::Options::retry`] says. To process records, see [`Client::member`].
#[derive(Clone)]
pub struct Groups {
    client: Client,
}

impl Groups {
    pub(crate) fn new(client: Client) -> Self {
        Groups { client }
    }

    /// Creates a consumer group without taking a record, and declares the values that the request names. After an unknown outcome,
    /// it is repeated only with `if_not_exists` or `validate_only`.
    pub async fn create(
        &self,
        request: v1::CreateGroupRequest,
    ) -> Result<v1::CreateGroupResponse, Error> {
        let repeat = if request.if_not_exists || request.validate_only {
            Repeat::Always
        } else {
            Repeat::IfRefused
        };
        call!(self.create_group(request), repeat).await.result
    }

    /// Lists all consumer groups whose names start with `prefix`, in ascending order of name. Those in a damaged
    /// partition of `__groups` are missing: see [`Groups::list_with_damage`].
    pub async fn list(&self, prefix: &str) -> Result<Vec<v1::ConsumerGroup>, Error> {
        Ok(self.list_with_damage(prefix).await?.groups)
    }

    /// As [`Groups::list`], with the partitions of `__groups` that could not be listed.
    pub async fn list_with_damage(&self, prefix: &str) -> Result<v1::ListGroupsResponse, Error> {
        let mut all = v1::ListGroupsResponse::default();
        let mut request = v1::ListGroupsRequest {
            prefix: prefix.to_owned(),
            ..Default::default()
        };
        loop {
            let page = call!(self.list_groups(request)).await.result?;
            all.groups.extend(page.groups);
            all.damaged_partitions.extend(page.damaged_partitions);
            if page.next_page_token.is_empty() {
                all.damaged_partitions.sort_unstable();
                all.damaged_partitions.dedup();
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Returns members, assignment and lag.
    pub async fn describe(&self, group: &str) -> Result<v1::DescribeGroupResponse, Error> {
        let request = v1::DescribeGroupRequest {
            group: group.to_owned(),
        };
        call!(self.describe_group(request)).await.result
    }

    /// Says what became of one record in a consumer group.
    pub async fn describe_record(
        &self,
        request: v1::DescribeRecordRequest,
    ) -> Result<v1::DescribeRecordResponse, Error> {
        call!(self.describe_record(request)).await.result
    }

    /// Says what each consumer group would lose by [`crate::Topics::delete_records`]. It changes nothing.
    pub async fn preview_trim(
        &self,
        request: v1::PreviewTrimRequest,
    ) -> Result<Vec<v1::GroupLoss>, Error> {
        Ok(call!(self.preview_trim(request)).await.result?.losses)
    }

    /// Changes topics, filter or configuration, pauses or resumes. It declares the values that it names, so that no member changes
    /// them, until `undeclare` names them. With `validate_only`, an older cluster gives the code `Unimplemented`.
    pub async fn update(
        &self,
        request: v1::UpdateGroupRequest,
    ) -> Result<v1::ConsumerGroup, Error> {
        if request.validate_only {
            Box::pin(self.check_validates(&request.group)).await?;
        }
        let response = call!(self.update_group(request)).await.result?;
        let group = response.group.ok_or(Error::Protocol {
            detail: "an answer lacks its consumer group",
        })?;
        if !request.filter().is_empty() && group.filter.is_empty() {
            return Err(Error::Unsupported { feature: "filter" });
        }
        let has_priorities = request.priorities.iter().any(|it| !it.topics.is_empty());
        if has_priorities && group.priorities.is_none() {
            return Err(Error::Unsupported {
                feature: "priorities",
            });
        }
        if request.key_interval_ms() > 0 && group.key_interval_ms.is_none() {
            return Err(Error::Unsupported {
                feature: "key_interval_ms",
            });
        }
        Ok(group)
    }

    /// A node without CreateGroup would ignore `validate_only`, and make the change.
    async fn check_validates(&self, group: &str) -> Result<(), Error> {
        let probe = v1::CreateGroupRequest {
            group: group.to_owned(),
            if_not_exists: true,
            validate_only: true,
            ..Default::default()
        };
        match self.create(probe).await {
            Err(error)
                if !matches!(error.code(), Code::InvalidArgument | Code::PermissionDenied) =>
            {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// Deletes a consumer group with its offsets, but not its dead letters.
    pub async fn delete(&self, group: &str) -> Result<(), Error> {
        let request = v1::DeleteGroupRequest {
            group: group.to_owned(),
        };
        let Called { result, unsure } = call!(self.delete_group(request)).await;
        match result {
            Err(error) if unsure && error.reason() == Some(ErrorReason::UnknownGroup) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Replaces a damaged partition of `__groups` by an empty one, which deletes its consumer groups.
    pub async fn reset_partition(&self, partition: i32) -> Result<(), Error> {
        let request = v1::ResetGroupsPartitionRequest {
            partition: Some(partition),
        };
        let called = call!(self.reset_groups_partition(request), Repeat::IfRefused);
        called.await.result.map(drop)
    }

    /// Stores offsets, all or none, for readers that assign partitions themselves.
    pub async fn commit_offsets(
        &self,
        group: &str,
        offsets: Vec<v1::GroupOffset>,
    ) -> Result<(), Error> {
        let request = v1::CommitOffsetsRequest {
            group: group.to_owned(),
            offsets,
        };
        call!(self.commit_offsets(request)).await.result.map(drop)
    }

    /// Returns the stored offsets of all topics.
    pub async fn fetch_offsets(&self, group: &str) -> Result<Vec<v1::GroupOffset>, Error> {
        let request = v1::FetchOffsetsRequest {
            group: group.to_owned(),
            ..Default::default()
        };
        Ok(call!(self.fetch_offsets(request)).await.result?.offsets)
    }

    /// Moves a consumer group to another position.
    pub async fn reset_offsets(
        &self,
        request: v1::ResetOffsetsRequest,
    ) -> Result<Vec<v1::OffsetReset>, Error> {
        Ok(call!(self.reset_offsets(request)).await.result?.resets)
    }

    /// Leases records of a queue. Keep `wait_ms_max` below [`crate::Options::request_timeout`]. It is not repeated after
    /// an unknown outcome, since each lease costs its records an attempt. It logs each of the response's `overrides` once.
    pub async fn receive(&self, request: v1::ReceiveRequest) -> Result<v1::ReceiveResponse, Error> {
        let response = call!(self.receive(request), Repeat::IfRefused)
            .await
            .result?;
        if !request.filter.is_empty() && !response.filtered {
            return Err(Error::Unsupported { feature: "filter" });
        }
        for setting in &response.overrides {
            let seen = self.client.parts.overrides.lock();
            let is_new = seen
                .unwrap_or_else(PoisonError::into_inner)
                .add(&request.group, setting);
            if is_new {
                log::warn(&overrides::warning(&request.group, setting));
            }
        }
        Ok(response)
    }

    /// Settles records that [`Groups::receive`] has leased.
    pub async fn settle(
        &self,
        group: &str,
        settlements: Vec<v1::Settlement>,
    ) -> Result<v1::GroupOutcome, Error> {
        let request = v1::SettleRequest {
            group: group.to_owned(),
            settlements,
        };
        let response = call!(self.settle(request)).await.result?;
        Ok(response.outcome.unwrap_or_default())
    }

    /// Keeps a scheduled record from being delivered to one consumer group.
    pub async fn cancel_scheduled(&self, request: v1::CancelScheduledRequest) -> Result<(), Error> {
        call!(self.cancel_scheduled(request)).await.result.map(drop)
    }

    /// Returns one page of dead letters, without their values and headers.
    pub async fn list_dead_letters(
        &self,
        request: v1::ListDeadLettersRequest,
    ) -> Result<v1::ListDeadLettersResponse, Error> {
        call!(self.list_dead_letters(request)).await.result
    }

    /// Returns the dead letter at an offset of the dead-letter topic.
    pub async fn peek_dead_letter(
        &self,
        group: &str,
        offset: i64,
    ) -> Result<v1::DeadLetter, Error> {
        let request = v1::PeekDeadLetterRequest {
            group: group.to_owned(),
            offset,
            topic_id: None,
        };
        self.peek_dead_letter_with(request).await
    }

    /// As [`Groups::peek_dead_letter`], with the whole request, which can demand a topic id.
    pub async fn peek_dead_letter_with(
        &self,
        request: v1::PeekDeadLetterRequest,
    ) -> Result<v1::DeadLetter, Error> {
        let response = call!(self.peek_dead_letter(request)).await.result?;
        response.dead_letter.ok_or(Error::Protocol {
            detail: "an answer lacks its dead letter",
        })
    }

    /// Puts dead letters back into their queue, where no other reader sees them. It takes all steps, and returns their sum, which
    /// lacks a step whose answer was lost.
    pub async fn retry_dead_letters(
        &self,
        mut request: v1::RetryDeadLettersRequest,
    ) -> Result<v1::RetryDeadLettersResponse, Error> {
        let mut sum = v1::RetryDeadLettersResponse::default();
        loop {
            let step = call!(self.retry_dead_letters(request)).await.result?;
            sum = v1::RetryDeadLettersResponse {
                retried_count: sum.retried_count.saturating_add(step.retried_count),
                skipped_count: sum.skipped_count.saturating_add(step.skipped_count),
                ..step
            };
            let Some(next_offset) = step.next_offset else {
                return Ok(sum);
            };
            request.start_offset = next_offset;
            request.end_offset = Some(step.end_offset);
            request.topic_id = Some(step.topic_id);
        }
    }

    /// Takes all steps of a redrive, and returns their sum. A step is not repeated after an unknown outcome, since that may
    /// produce some records twice.
    pub async fn redrive_dead_letters(
        &self,
        mut request: v1::RedriveDeadLettersRequest,
    ) -> Result<v1::RedriveDeadLettersResponse, Error> {
        let mut sum = v1::RedriveDeadLettersResponse::default();
        loop {
            let step = call!(self.redrive_dead_letters(request), Repeat::IfRefused);
            let step = step.await.result?;
            sum.redriven_count = sum.redriven_count.saturating_add(step.redriven_count);
            sum.skipped_count = sum.skipped_count.saturating_add(step.skipped_count);
            sum.end_offset = step.end_offset;
            sum.topic_id = step.topic_id;
            let Some(next_offset) = step.next_offset else {
                return Ok(sum);
            };
            request.start_offset = next_offset;
            request.end_offset = Some(step.end_offset);
            // An older broker tells no id.
            request.topic_id = (step.topic_id != 0).then_some(step.topic_id);
        }
    }

    /// Deletes the dead letters below `end_offset`, or all, and returns their number.
    pub async fn purge_dead_letters(
        &self,
        group: &str,
        end_offset: Option<i64>,
    ) -> Result<i64, Error> {
        let request = v1::PurgeDeadLettersRequest {
            group: group.to_owned(),
            end_offset,
            topic_id: None,
        };
        self.purge_dead_letters_with(request).await
    }

    /// As [`Groups::purge_dead_letters`], with the whole request, which can demand a topic id.
    pub async fn purge_dead_letters_with(
        &self,
        request: v1::PurgeDeadLettersRequest,
    ) -> Result<i64, Error> {
        let response = call!(self.purge_dead_letters(request)).await.result?;
        Ok(response.purged_count)
    }

    /// Purges one dead letter. Returns whether it was still there, which is false after a repeat of a call that took effect.
    pub async fn discard_dead_letter(
        &self,
        request: v1::DiscardDeadLetterRequest,
    ) -> Result<bool, Error> {
        let response = call!(self.discard_dead_letter(request)).await.result?;
        Ok(response.discarded)
    }
}

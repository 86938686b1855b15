//! The calls to one consumer group. A call that names topics first waits until this node knows them.

use futures::FutureExt as _;
use kelda_proto::{
    internal::v1::{
        GroupJoin, GroupLeave, GroupRecordsPage, GroupRetry, GroupSubmit, GroupSubmitted,
        GroupTake, GroupWatch, MemberStream, Redriven,
    },
    v1::{
        CancelScheduledRequest, CommitOffsetsRequest, DeleteGroupRequest, DescribeGroupRequest,
        DescribeRecordRequest, FetchOffsetsRequest, FetchOffsetsResponse, GroupMode,
        ListGroupRecordsResponse, ResetOffsetsRequest, UpdateGroupRequest,
    },
};

use super::running::Running;
use crate::{
    Error,
    consumer_groups::wire::{CoordinatorCall, Header},
};

/// A call to one consumer group.
pub(super) trait ConsumerGroupCall: CoordinatorCall {
    /// Carries the call out. It MUST return only after its changes are committed, and may be dropped at any point.
    fn apply(
        &self,
        running: &Running,
        header: Header<'_>,
    ) -> impl Future<Output = Result<Self::Response, Error>> + Send;
}

impl ConsumerGroupCall for GroupJoin {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.join(self, header.consumer).await
    }
}

impl ConsumerGroupCall for GroupWatch {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        let member = member(header)?;
        let _visit = running.with_state(|state, catalog| {
            let topics = state.group.topics_of(member).ok()?.cloned();
            running.add_consumer(state, catalog, header.consumer, topics.as_ref())
        });
        running.watch(member, *self, header.wait_max()).await
    }
}

impl ConsumerGroupCall for GroupTake {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        // It would be woken for each ready record, take none, and never wait.
        if self.credit.is_none_or(|it| it.records.min(it.bytes) <= 0) {
            return Err(Error::invalid("credit", "must be above 0"));
        }
        let mut overrides = Vec::new();
        if let Some(terms) = &self.terms {
            running.wait_for_catalog(header).await?;
            // Boxed, so that this call stays small while it waits for records.
            overrides = running.open(terms, GroupMode::Queue, None).boxed().await?;
        }
        let wait = header.wait_max();
        let mut taken = running
            .take(header.member, header.consumer, self, wait)
            .await?;
        taken.overrides = overrides;
        Ok(taken)
    }
}

impl ConsumerGroupCall for GroupSubmit {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        let (submitted, is_idle, _visit) = running.with_state(|state, catalog| {
            let visit = header
                .consumer
                .and_then(|it| running.add_consumer(state, catalog, Some(it), None));
            let outcomes = state.group.submit(header.member, self);
            let skips_damaged = state.group.skips_damaged();
            let is_idle = header
                .member
                .is_some_and(|it| state.takers.has_recent(it) && state.group.holds_nothing(it));
            (
                outcomes.map(|outcomes| GroupSubmitted {
                    outcomes,
                    skips_damaged,
                }),
                is_idle,
                visit,
            )
        });
        // Such a member waits for records, and their leases would wait behind a write of its acks alone.
        if is_idle {
            running.commit_with_next().await;
        } else {
            running.commit().await;
        }
        submitted.map_err(|refusal| running.refused(refusal))
    }
}

impl ConsumerGroupCall for GroupLeave {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        let member = member(header)?;
        running.change(|state, _| state.group.leave(member, *self));
        running.commit().await;
        Ok(())
    }
}

impl ConsumerGroupCall for DescribeGroupRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.describe(header.partition).await
    }
}

impl ConsumerGroupCall for UpdateGroupRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.update(self, header).await
    }
}

impl ConsumerGroupCall for DeleteGroupRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.delete().await
    }
}

impl ConsumerGroupCall for CommitOffsetsRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        let added_bytes = self.offsets.iter().map(|it| it.metadata.len()).sum();
        let _turn = running.shares.turn_to_add(added_bytes).await;
        running
            .call(|group, catalog| group.commit_offsets(&self.offsets, catalog))
            .await
    }
}

impl ConsumerGroupCall for FetchOffsetsRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        let offsets = running.call(|group, _| group.offsets(&self.topic)).await?;
        Ok(FetchOffsetsResponse { offsets })
    }
}

impl ConsumerGroupCall for ResetOffsetsRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.reset(self).await
    }
}

impl ConsumerGroupCall for CancelScheduledRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.cancel(self).await
    }
}

impl ConsumerGroupCall for Redriven {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.call(|group, _| group.add_redriven(self)).await
    }
}

impl ConsumerGroupCall for GroupRetry {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.retry(self.clone()).boxed().await
    }
}

impl ConsumerGroupCall for DescribeRecordRequest {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        running.describe_record(self).await
    }
}

impl ConsumerGroupCall for GroupRecordsPage {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        running.wait_for_catalog(header).await?;
        Ok(ListGroupRecordsResponse {
            records: running.call(|group, _| group.list_records(self)).await?,
            next_page_token: String::new(),
        })
    }
}

fn member(header: Header<'_>) -> Result<&MemberStream, Error> {
    header
        .member
        .ok_or_else(|| Error::invalid("member", "must be given"))
}

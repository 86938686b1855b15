//! The calls of operators, and of readers that assign partitions themselves.

use futures::future::try_join_all;
use kelda_proto::v1::{
    CancelScheduledRequest, CommitOffsetsRequest, ConsumerGroup, DeleteGroupRequest,
    DescribeGroupRequest, DescribeGroupResponse, DescribeRecordRequest, DescribeRecordResponse,
    FetchOffsetsRequest, FetchOffsetsResponse, ListGroupsRequest, ListGroupsResponse, RecordState,
    ResetOffsetsRequest, ResetOffsetsResponse, UpdateGroupRequest, UpdateGroupResponse,
};
use tokio::time::Instant;

use super::{ConsumerGroupCaller, ConsumerGroups, topic::PARTITIONS, wire::Header};
use crate::{broker::Error, types::TopicId};

impl ConsumerGroups {
    /// A page of consumer groups from all coordinators. Its tokens are plain names.
    pub async fn list(&self, list: &ListGroupsRequest) -> Result<ListGroupsResponse, Error> {
        self.readiness.check()?;
        if !self.topic.exists(false).await? {
            return Ok(ListGroupsResponse::default());
        }
        let asking = (0..PARTITIONS.cast_signed()).map(|partition| async move {
            match self.list_partition(partition, list).await {
                Err(error) if error.is_corrupt() => Ok(ListGroupsResponse {
                    damaged_partitions: vec![partition],
                    ..ListGroupsResponse::default()
                }),
                page => page,
            }
        });
        Ok(merge(try_join_all(asking).await?, list.page_size as usize))
    }

    /// The page of one coordinator.
    pub(super) async fn list_partition(
        &self,
        partition: i32,
        list: &ListGroupsRequest,
    ) -> Result<ListGroupsResponse, Error> {
        let header = Header {
            partition,
            ..Header::default()
        };
        self.call(header, list).await
    }
}

/// The page ends where the first of the coordinators' pages does: after that, names may be missing.
fn merge(pages: Vec<ListGroupsResponse>, size: usize) -> ListGroupsResponse {
    let tokens = pages.iter().map(|page| &page.next_page_token);
    let last = tokens.filter(|token| !token.is_empty()).min().cloned();
    let damaged = pages.iter().flat_map(|page| &page.damaged_partitions);
    let damaged_partitions = damaged.copied().collect();
    let mut groups: Vec<ConsumerGroup> = pages.into_iter().flat_map(|page| page.groups).collect();
    groups.retain(|group| last.as_ref().is_none_or(|last| group.name <= *last));
    groups.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let has_more = last.is_some() || groups.len() > size;
    groups.truncate(size);
    let next = groups
        .last()
        .filter(|_| has_more)
        .map(|group| group.name.clone());
    ListGroupsResponse {
        groups,
        next_page_token: next.unwrap_or_default(),
        damaged_partitions,
    }
}

impl ConsumerGroupCaller {
    /// Members, assignment and lag.
    pub async fn describe(&self) -> Result<DescribeGroupResponse, Error> {
        self.call(&DescribeGroupRequest::default()).await
    }

    /// Changes topics or configuration, pauses or resumes.
    pub async fn update(&self, change: UpdateGroupRequest) -> Result<UpdateGroupResponse, Error> {
        if change.skip_damaged.is_some() {
            self.gateway.check_upgraded()?;
        }
        self.call(&change).await
    }

    /// Deletes the consumer group.
    pub async fn delete(&self) -> Result<(), Error> {
        self.call(&DeleteGroupRequest::default()).await
    }

    /// Stores all offsets, or none.
    pub async fn commit_offsets(&self, commit: CommitOffsetsRequest) -> Result<(), Error> {
        let started = Instant::now();
        let all = (0..commit.offsets.len()).collect();
        match self
            .check_offsets(&commit.offsets, all, Instant::now())
            .await
            .into_iter()
            .next()
        {
            Some((_, error)) => Err(error),
            None => {
                self.call(&commit).await?;
                self.gateway
                    .metrics
                    .consumer_groups()
                    .committed(started.elapsed());
                Ok(())
            }
        }
    }

    /// The stored offsets.
    pub async fn fetch_offsets(
        &self,
        fetch: FetchOffsetsRequest,
    ) -> Result<FetchOffsetsResponse, Error> {
        self.call(&fetch).await
    }

    /// Moves the consumer group.
    pub async fn reset_offsets(
        &self,
        reset: ResetOffsetsRequest,
    ) -> Result<ResetOffsetsResponse, Error> {
        self.check_topic_id(&reset.topic, reset.topic_id).await?;
        self.call(&reset).await
    }

    /// Keeps a scheduled record from being delivered.
    pub async fn cancel_scheduled(&self, cancel: CancelScheduledRequest) -> Result<(), Error> {
        self.check_topic_id(&cancel.topic, cancel.topic_id).await?;
        self.call(&cancel).await
    }

    /// What became of a record.
    pub async fn describe_record(
        &self,
        record: DescribeRecordRequest,
    ) -> Result<DescribeRecordResponse, Error> {
        self.gateway.check_upgraded()?;
        self.check_topic_id(&record.topic, record.topic_id).await?;
        let mut described = self.call(&record).await?;
        if matches!(
            described.state(),
            RecordState::DeadLetter | RecordState::Passed
        ) && let Some(letter) = self.find_dead_letter(&record).await
        {
            described.set_state(RecordState::DeadLetter);
            (described.attempts, described.dead_letter) = (letter.attempts, Some(letter));
        }
        Ok(described)
    }

    /// Gives the error that names both ids. The coordinator checks again.
    async fn check_topic_id(&self, topic: &str, id: Option<u64>) -> Result<(), Error> {
        if id.is_some() {
            self.gateway
                .lookup
                .find_topic(topic, id.map(TopicId))
                .await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a name.
    fn page((names, next): (&str, &str)) -> ListGroupsResponse {
        let group = |name: char| ConsumerGroup {
            name: name.into(),
            ..Default::default()
        };
        ListGroupsResponse {
            groups: names.chars().map(group).collect(),
            next_page_token: next.to_owned(),
            ..Default::default()
        }
    }

    #[test]
    fn a_merged_page_is_sorted_and_passes_no_name_that_is_still_to_come() {
        for (pages, merged) in [
            ([("", ""), ("", "")], ("", "")),
            ([("b", ""), ("ac", "")], ("abc", "")),
            ([("bd", ""), ("ac", "")], ("abc", "c")),
            ([("b", "b"), ("ad", "")], ("ab", "b")),
            ([("ae", "e"), ("b", "b")], ("ab", "b")),
            ([("ace", "e"), ("bdf", "f")], ("abc", "c")),
        ] {
            assert_eq!(merge(pages.map(page).into(), 3), page(merged));
        }
    }
}

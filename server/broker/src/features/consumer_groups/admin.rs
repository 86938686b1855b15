//! The calls of operators, and of readers that assign partitions themselves.

use futures::future::try_join_all;
use kelda_proto::{
    internal::v1::GroupRecordsPage,
    v1::{
        CancelScheduledRequest, CommitOffsetsRequest, ConsumerGroup, DeleteGroupRequest,
        DescribeGroupRequest, DescribeGroupResponse, DescribeRecordRequest, DescribeRecordResponse,
        FetchOffsetsRequest, FetchOffsetsResponse, GroupRecord, ListGroupsRequest,
        ListGroupsResponse, RecordState, ResetOffsetsRequest, ResetOffsetsResponse,
        UpdateGroupRequest, UpdateGroupResponse,
    },
};
use kelda_types::{
    TopicId,
    access::{Operation, Resource},
};
use tokio::time::{Duration, Instant};

use super::{
    ConsumerGroupCaller, ConsumerGroups, PARTITIONS, dead_letters::topic_name,
    redact::redact_group, wire::Header,
};
use crate::{Error, Visibility, may};

/// Consumer groups that are looked at in one step, on the search for those that a caller may see.
const SEARCH_PAGE_SIZE: i32 = 1000;

impl ConsumerGroups {
    /// A page of the consumer groups that a caller may see. Its tokens are plain names.
    pub async fn list(
        &self,
        visible: &Visibility,
        list: &ListGroupsRequest,
    ) -> Result<ListGroupsResponse, Error> {
        let mut page = if visible.has(Resource::ConsumerGroupPrefix(&list.prefix)) {
            self.list_all(list).await?
        } else {
            self.list_visible(visible, list).await?
        };
        for group in &mut page.groups {
            redact_group(visible, group, false);
        }
        Ok(page)
    }

    /// Searches on to the first visible consumer group after the page, so that the token tells nothing of hidden ones.
    async fn list_visible(
        &self,
        visible: &Visibility,
        list: &ListGroupsRequest,
    ) -> Result<ListGroupsResponse, Error> {
        let mut search = ListGroupsRequest {
            page_size: SEARCH_PAGE_SIZE,
            ..list.clone()
        };
        let mut page = ListGroupsResponse::default();
        loop {
            let mut found = self.list_all(&search).await?;
            found.groups.retain(|it| visible.has_group(&it.name));
            page.damaged_partitions = found.damaged_partitions;
            // A page takes from one step only, which bounds its bytes.
            if page.groups.is_empty() {
                let size = found.groups.len().min(list.page_size as usize);
                page.groups.extend(found.groups.drain(..size));
            }
            if let Some(last) = page.groups.last()
                && !found.groups.is_empty()
            {
                page.next_page_token.clone_from(&last.name);
                return Ok(page);
            }
            if found.next_page_token.is_empty() {
                return Ok(page);
            }
            search.page_token = found.next_page_token;
        }
    }

    /// A page from all coordinators.
    async fn list_all(&self, list: &ListGroupsRequest) -> Result<ListGroupsResponse, Error> {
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

impl ConsumerGroupCaller<may::ConsumeGroup> {
    /// Stores all offsets, or none.
    pub async fn commit_offsets(&self, commit: CommitOffsetsRequest) -> Result<(), Error> {
        self.require_named(commit.offsets.iter().map(|it| &it.topic).collect())
            .await?;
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
                let caller = self.consumer();
                self.call_once(&commit, Duration::ZERO, caller.as_ref())
                    .await?;
                self.gateway
                    .metrics
                    .consumer_groups()
                    .committed(started.elapsed());
                Ok(())
            }
        }
    }
}

impl ConsumerGroupCaller<may::ManageGroup> {
    /// Changes topics or configuration, pauses or resumes.
    pub async fn update(&self, change: UpdateGroupRequest) -> Result<UpdateGroupResponse, Error> {
        if change.topics.is_some() {
            // A consumer group can hold up the retention of its topics, and copies their records into dead letters.
            self.require_topics(change.topics.as_ref()).await?;
            // The new topics replace the old ones, also those that the caller was not shown.
            self.require_on_all_topics(Operation::Describe).await?;
        }
        if let Some(filter) = &change.filter {
            // The counts of a filter tell what the records hold.
            self.require_on_all_topics(Operation::Consume).await?;
            self.reader.admit_filter(filter).await?;
        }
        if change.skip_damaged.is_some() {
            self.gateway.check_upgraded()?;
        }
        if change.priorities.is_some() {
            // They replace those of topics that the caller was not shown.
            self.require_on_all_topics(Operation::Describe).await?;
        }
        if change.validate_only || change.priorities.is_some() || change.key_interval_ms.is_some() {
            self.check_declaring().await?;
        }
        let chooses = (change.topics.is_some() || change.filter.is_some()) && !change.validate_only;
        let caller = self.consumer().filter(|_| chooses);
        let mut updated = self
            .call_once(&change, Duration::ZERO, caller.as_ref())
            .await?;
        if let Some(group) = &mut updated.group {
            redact_group(&self.proof.visibility(), group, change.filter.is_some());
        }
        Ok(updated)
    }

    /// Deletes the consumer group.
    pub async fn delete(&self) -> Result<(), Error> {
        self.call(&DeleteGroupRequest::default()).await
    }

    /// Moves the consumer group.
    pub async fn reset_offsets(
        &self,
        reset: ResetOffsetsRequest,
    ) -> Result<ResetOffsetsResponse, Error> {
        if !reset.previewed.is_empty() {
            // An older coordinator would ignore them.
            self.gateway.check_upgraded()?;
        }
        if reset.topic.is_empty() {
            self.require_on_all_topics(Operation::Describe).await?;
        } else {
            self.check_topic(&reset.topic, reset.topic_id).await?;
        }
        let (mut done, visible) = (self.call(&reset).await?, self.proof.visibility());
        done.resets.retain(|it| visible.has_topic(&it.topic));
        Ok(done)
    }

    /// Keeps a scheduled record from being delivered.
    pub async fn cancel_scheduled(&self, cancel: CancelScheduledRequest) -> Result<(), Error> {
        self.check_topic(&cancel.topic, cancel.topic_id).await?;
        self.call(&cancel).await
    }
}

impl ConsumerGroupCaller<may::DescribeGroup> {
    /// Members, assignment and lag.
    pub async fn describe(&self) -> Result<DescribeGroupResponse, Error> {
        let mut described = self.call(&DescribeGroupRequest::default()).await?;
        self.redact_description(&mut described).await;
        Ok(described)
    }

    /// The stored offsets.
    pub async fn fetch_offsets(
        &self,
        fetch: FetchOffsetsRequest,
    ) -> Result<FetchOffsetsResponse, Error> {
        // An empty answer would make a reader start over.
        if !fetch.topic.is_empty() {
            self.check_topic(&fetch.topic, None).await?;
        }
        let (mut fetched, visible) = (self.call(&fetch).await?, self.proof.visibility());
        fetched.offsets.retain(|it| visible.has_topic(&it.topic));
        Ok(fetched)
    }

    /// The first records from a place on, of the topics that the caller may see. Only the last page is short.
    pub async fn list_records(
        &self,
        mut page: GroupRecordsPage,
    ) -> Result<Vec<GroupRecord>, Error> {
        self.gateway.check_upgraded()?;
        let (visible, size, mut listed) = (self.proof.visibility(), page.size as usize, Vec::new());
        while listed.len() < size {
            let found = self.call(&page).await?.records;
            let next = found.last().filter(|_| found.len() >= size).map(|last| {
                if visible.has_topic(&last.topic) {
                    (last.topic_id, last.partition, last.end_offset)
                } else {
                    (last.topic_id.saturating_add(1), 0, 0)
                }
            });
            listed.extend(found.into_iter().filter(|it| visible.has_topic(&it.topic)));
            let Some(next) = next else { break };
            (page.topic_id, page.partition, page.offset) = next;
        }
        listed.truncate(size);
        Ok(listed)
    }

    /// What became of a record.
    pub async fn describe_record(
        &self,
        record: DescribeRecordRequest,
    ) -> Result<DescribeRecordResponse, Error> {
        self.gateway.check_upgraded()?;
        self.check_topic(&record.topic, record.topic_id).await?;
        let mut described = self.call(&record).await?;
        // Whether the filter matches a record tells what the record holds.
        let source = Resource::Topic(&record.topic);
        if matches!(described.state(), RecordState::Done | RecordState::Filtered)
            && !self.proof.authorizer().allows(Operation::Consume, source)
            && (described.state() == RecordState::Filtered
                || !self.summary().await?.filter.is_empty())
        {
            described.set_state(RecordState::Passed);
        }
        if matches!(
            described.state(),
            RecordState::DeadLetter | RecordState::Passed
        ) && let Some(letter) = self.find_dead_letter(&record).await
        {
            described.set_state(RecordState::DeadLetter);
            described.attempts = letter.attempts;
            // It has the key of the record.
            let letters = topic_name(self.group());
            let may_read = self
                .proof
                .authorizer()
                .allows(Operation::Consume, Resource::Topic(&letters));
            described.dead_letter = may_read.then_some(letter);
        }
        Ok(described)
    }
}

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    /// The settings of the consumer group, not redacted; empty ones if it does not exist.
    pub(super) async fn summary(&self) -> Result<ConsumerGroup, Error> {
        // Unlike a description, a list asks no leaders for the lag.
        let list = ListGroupsRequest {
            prefix: self.group().to_owned(),
            page_size: 1,
            page_token: String::new(),
        };
        let first = self.call(&list).await?.groups.pop();
        Ok(first
            .filter(|it| it.name == self.group())
            .unwrap_or_default())
    }

    /// Requires that the caller may see a topic. With an id, gives the error that names both ids; the coordinator checks again.
    async fn check_topic(&self, topic: &str, id: Option<u64>) -> Result<(), Error> {
        self.proof.and::<may::Describe>(topic).await?;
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

//! Finds the filters on a topic. It uses only calls that the coordinators of every release with filters know.

use std::ops::Range;

use kelda_machine::consumer_group::includes;
use kelda_proto::{
    partitioner::partition_for_key,
    v1::{
        ConsumerGroup, DescribeGroupRequest, ErrorReason, GroupMode, GroupPosition,
        ListGroupsRequest,
    },
};

use super::{ConsumerGroups, PARTITIONS, redact::redact_group, wire::Header};
use crate::{Error, Visibility};

/// A coordinator ends a page sooner if its consumer groups are large.
const PAGE_SIZE: i32 = 1000;

/// The filter of a consumer group.
pub(crate) struct GroupFilter {
    pub(crate) group: String,
    pub(crate) text: String,
    /// The filter as the caller may see it. `None`: the caller may not describe the consumer group.
    pub(crate) shown: Option<String>,
    /// It has only offsets, so only [`ConsumerGroups::positions_in`] tells whether it reads the topic.
    pub(crate) has_unknown_topics: bool,
    pub(crate) has_members: bool,
    pub(crate) is_queue: bool,
}

impl ConsumerGroups {
    /// The partitions of `__groups`; none before the first consumer group.
    pub(crate) async fn tables(&self) -> Result<Range<i32>, Error> {
        let exists = self.topic.exists(false).await?;
        Ok(0..if exists { PARTITIONS.cast_signed() } else { 0 })
    }

    /// The filters on a topic in one page of a table, and the token of the next page. Idle consumer groups stay unloaded.
    pub(crate) async fn filters_on(
        &self,
        topic: &str,
        visible: &Visibility,
        table: i32,
        page_token: String,
    ) -> Result<(Vec<GroupFilter>, String), Error> {
        let list = ListGroupsRequest {
            prefix: String::new(),
            page_size: PAGE_SIZE,
            page_token,
        };
        let page = self.list_partition(table, &list).await?;
        let groups = page.groups.into_iter();
        let filtered = groups.filter(|it| !it.filter.is_empty() && may_read(it, topic));
        let filters = filtered.map(|mut group| {
            let text = group.filter.clone();
            redact_group(visible, &mut group, false);
            GroupFilter {
                is_queue: matches!(group.mode(), GroupMode::Queue | GroupMode::QueueByKey),
                shown: visible.has_group(&group.name).then_some(group.filter),
                has_unknown_topics: group.topics.is_none(),
                has_members: group.member_count > 0,
                group: group.name,
                text,
            }
        });
        Ok((filters.collect(), page.next_page_token))
    }

    /// The positions of a consumer group in a topic; none if it has been deleted. This loads it.
    pub(crate) async fn positions_in(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<Vec<GroupPosition>, Error> {
        let header = Header {
            partition: partition_for_key(group.as_bytes(), PARTITIONS).cast_signed(),
            consumer_group: group,
            catalog_version: self.catalog.view().version(),
            ..Header::default()
        };
        let partitions = match self.call(header, &DescribeGroupRequest::default()).await {
            Err(error) if error.reason() == ErrorReason::UnknownGroup => Vec::new(),
            described => described?.partitions,
        };
        let positions = partitions.into_iter().filter_map(|it| it.position);
        Ok(positions.filter(|it| it.topic == topic).collect())
    }
}

/// A prefix selects no dead-letter topic, but those have no schemas either.
fn may_read(group: &ConsumerGroup, topic: &str) -> bool {
    let mut prefixes = group.added_prefixes.iter();
    includes(group.topics.as_ref(), topic) || prefixes.any(|it| topic.starts_with(it))
}

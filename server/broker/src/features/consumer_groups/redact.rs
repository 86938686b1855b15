//! Takes the topics that a caller may not see out of a coordinator's responses. With them go the consumer group's filter, which
//! names their fields, and its counts, which tell what their records hold.

use futures::FutureExt as _;
use kelda_proto::{
    internal::v1::GroupTerms,
    v1::{
        ConsumerGroup, DescribeGroupResponse, ErrorReason, GroupCounts, GroupThrottle, GroupTopics,
        SubscribeWelcome,
    },
};
use kelda_types::access::Resource;

use super::{ConsumerGroupCaller, dead_letters::topic_name};
use crate::{Error, Visibility, may, proof::HIDDEN_NAME};

const HIDDEN_THROTTLE: &str = "records are held back in a topic that you may not see";
/// The text of [`Error::InvalidFilter`] begins so, and goes on with parts of the filter.
const INVALID_FILTER: &str = "invalid filter: ";
const MISFIT: &str = "the filter of the consumer group does not fit these topics: change it, or use another consumer group";

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    pub(super) async fn redact_description(&self, described: &mut DescribeGroupResponse) {
        let visible = self.proof.visibility();
        let count = described.partitions.len();
        described
            .partitions
            .retain(|it| it.position.iter().all(|it| visible.has_topic(&it.topic)));
        let has_hidden = described.partitions.len() < count;
        if let Some(group) = &mut described.group {
            redact_group(&visible, group, !has_hidden);
        }
        for member in &mut described.members {
            let is_whole = redact_topics(&visible, &mut member.topics).unwrap_or(!has_hidden);
            if !is_whole {
                (member.partition_count, member.leased_records) = (0, 0);
            }
        }
        if let Some(counts) = described.counts.as_mut().filter(|_| has_hidden) {
            *counts = GroupCounts {
                rebalances: counts.rebalances,
                ..GroupCounts::default()
            };
        }
        described.has_hidden_topics = has_hidden;
        let hides_filter = described.group.iter().any(|it| it.filter == HIDDEN_NAME);
        let keeps_details = !has_hidden && !hides_filter;
        super::redact_stalls(&mut described.stalls, &visible, keeps_details);
        self.redact_throttles(&mut described.throttles).await;
    }

    /// Returns the filter of the consumer group, which the welcome may no longer have, and whether the member may not see it.
    /// `named` is that of the member's hello.
    pub async fn redact_welcome(
        &self,
        welcome: &mut SubscribeWelcome,
        named: &str,
    ) -> Result<(String, bool), Error> {
        let filter = welcome.filter.clone();
        let is_hidden = !filter.is_empty() && filter != named && !self.sees_all_topics().await?;
        if self.reader.is_same_filter(&filter, named).await? {
            // Released clients compare the texts.
            named.clone_into(&mut welcome.filter);
        } else if is_hidden {
            HIDDEN_NAME.clone_into(&mut welcome.filter);
        }
        self.redact_overrides(&mut welcome.overrides).await;
        Ok((filter, is_hidden))
    }

    /// Fits an error about the filter of the consumer group to what a member may see. That for a topic which does not fit the
    /// filter quotes it, also if the member has named another.
    pub(super) async fn redact_misfit(&self, error: Error, terms: Option<&GroupTerms>) -> Error {
        let named = terms.map_or("", |it| &it.filter);
        match error.reason() {
            ErrorReason::GroupMismatch => self.show_filters(error, named).await,
            ErrorReason::InvalidFilter if !self.may_quote_filter(named).await => {
                without_filter(error)
            }
            _ => error,
        }
    }

    /// Whether the caller may see the filter of the consumer group, or has named it.
    async fn may_quote_filter(&self, named: &str) -> bool {
        let is_known = |group: ConsumerGroup| group.filter.is_empty() || group.filter == named;
        self.sees_all_topics().await.unwrap_or(false) || self.summary().await.is_ok_and(is_known)
    }

    /// A throttle concerns the whole consumer group, and its message names a topic as `topic NAME`.
    pub(super) async fn redact_throttles(&self, throttles: &mut [GroupThrottle]) {
        for throttle in throttles.iter_mut() {
            if throttle.message.contains(INVALID_FILTER)
                && !self.sees_all_topics().boxed().await.unwrap_or(false)
            {
                hide_misfit(&mut throttle.message);
            }
        }
        let visible = self.proof.visibility();
        // Other words follow `topic`, too, and the topic of a partition may be deleted by now.
        let is_hidden = |before: &str, name: &str| {
            !visible.has_topic(name)
                && (before == "of" || self.gateway.catalog.has_topic(name))
                && name != topic_name(self.group())
        };
        for throttle in throttles {
            let words: Vec<_> = throttle.message.split([' ', ':', ',']).collect();
            if words
                .windows(3)
                .any(|it| it[1] == "topic" && is_hidden(it[0], it[2]))
            {
                *throttle = GroupThrottle {
                    reason: throttle.reason,
                    message: HIDDEN_THROTTLE.to_owned(),
                    ..GroupThrottle::default()
                };
            }
        }
    }
}

/// An error for a caller that may not see the filter of its consumer group.
pub fn without_filter(mut error: Error) -> Error {
    if error.reason() == ErrorReason::InvalidFilter {
        return Error::InvalidFilter {
            line: 1,
            column: 1,
            message: MISFIT.to_owned(),
        };
    }
    if let Error::FilterFailed { cause, .. } = &mut error {
        unquote_filter(cause);
    }
    error
}

/// Takes the parts of a filter out of the cause of its failure. Those of a failure on a record stand in quotes.
pub(super) fn unquote_filter(cause: &mut String) {
    hide_misfit(cause);
    if let Some(start) = cause.find(" '") {
        cause.truncate(start);
    }
}

fn hide_misfit(message: &mut String) {
    if let Some(start) = message.find(INVALID_FILTER) {
        message.replace_range(start.., MISFIT);
    }
}

/// `sees_offsets`: the caller is known to see the topics of a consumer group that has only offsets.
pub(super) fn redact_group(visible: &Visibility, group: &mut ConsumerGroup, sees_offsets: bool) {
    let is_whole = redact_topics(visible, &mut group.topics)
        .unwrap_or_else(|| sees_offsets || visible.has(Resource::TopicPrefix("")));
    if let Some(kafka) = &mut group.kafka {
        kafka.topics.retain(|it| visible.has_topic(it));
    }
    if let Some(priorities) = &mut group.priorities {
        priorities.topics.retain(|it| visible.has_topic(&it.topic));
    }
    let prefixes = group.added_prefixes.len();
    group
        .added_prefixes
        .retain(|it| visible.has(Resource::TopicPrefix(it)));
    if !group.filter.is_empty() && (!is_whole || group.added_prefixes.len() < prefixes) {
        HIDDEN_NAME.clone_into(&mut group.filter);
    }
}

/// Returns whether they are still whole, if there are any.
fn redact_topics(visible: &Visibility, topics: &mut Option<GroupTopics>) -> Option<bool> {
    let topics = topics.as_mut()?;
    let before = (topics.names.len(), topics.prefix.len());
    topics.names.retain(|it| visible.has_topic(it));
    if !visible.has(Resource::TopicPrefix(&topics.prefix)) {
        topics.prefix.clear();
    }
    Some(before == (topics.names.len(), topics.prefix.len()))
}

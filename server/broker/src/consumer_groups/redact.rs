//! Takes the topics that a caller may not see out of a coordinator's responses.

use kelda_proto::v1::{ConsumerGroup, DescribeGroupResponse, GroupThrottle, GroupTopics};
use kelda_types::access::Resource;

use super::{ConsumerGroupCaller, dead_letters::topic_name};
use crate::{Visibility, may};

const HIDDEN_THROTTLE: &str = "records are held back in a topic that you may not see";

impl<P: may::OnGroup> ConsumerGroupCaller<P> {
    pub(super) fn redact_description(&self, described: &mut DescribeGroupResponse) {
        let visible = self.proof.visibility();
        if let Some(group) = &mut described.group {
            redact_group(&visible, group);
        }
        for member in &mut described.members {
            redact_topics(&visible, &mut member.topics);
        }
        described
            .partitions
            .retain(|it| it.position.iter().all(|it| visible.has_topic(&it.topic)));
        self.redact_throttles(&mut described.throttles);
    }

    /// A throttle concerns the whole consumer group, and its message names a topic as `topic NAME`.
    pub(super) fn redact_throttles(&self, throttles: &mut [GroupThrottle]) {
        let visible = self.proof.visibility();
        let is_hidden = |name: &str| {
            !visible.has_topic(name)
                && self.gateway.catalog.has_topic(name)
                && name != topic_name(self.group())
        };
        for throttle in throttles {
            let words: Vec<_> = throttle.message.split([' ', ':', ',']).collect();
            if words
                .windows(2)
                .any(|it| it[0] == "topic" && is_hidden(it[1]))
            {
                (throttle.message, throttle.damage) = (HIDDEN_THROTTLE.to_owned(), None);
            }
        }
    }
}

pub(super) fn redact_group(visible: &Visibility, group: &mut ConsumerGroup) {
    redact_topics(visible, &mut group.topics);
    group
        .added_prefixes
        .retain(|it| visible.has(Resource::TopicPrefix(it)));
}

fn redact_topics(visible: &Visibility, topics: &mut Option<GroupTopics>) {
    let Some(topics) = topics else { return };
    topics.names.retain(|it| visible.has_topic(it));
    if !visible.has(Resource::TopicPrefix(&topics.prefix)) {
        topics.prefix.clear();
    }
}

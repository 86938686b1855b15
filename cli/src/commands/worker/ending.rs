//! When a worker that does not follow ends: no record is left, or all that are left wait for a stall.

use std::time::Duration;

use kelda_client::Client;
use kelda_proto::v1::{
    DescribeGroupResponse, GroupPartition, GroupTopics, StallReason, ThrottleReason, Topic,
};
use tokio::time::{Instant, sleep};

use crate::{commands::group::selects, failure::Failure};

/// Pause between two looks at the lag of the consumer group.
const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// The broker tries again each second, so a stall that this member's start has mended is gone after this.
const STALL_MIN: Duration = Duration::from_secs(2);

/// Waits until no record of `topics` is left for any member of the consumer group. None: all its topics. Fails if a stall keeps
/// it from getting there.
pub(super) async fn caught_up(
    client: &Client,
    group: &str,
    topics: Option<&GroupTopics>,
) -> Result<(), Failure> {
    let is_done = |partition: &GroupPartition| {
        // Without lag_ms, the lag may be too low.
        let position = partition.position.as_ref();
        position.is_some_and(|it| {
            let is_foreign = topics.is_some_and(|topics| !selects(topics, &it.topic));
            is_foreign || (it.lag_records == 0 && it.lag_ms.is_some())
        })
    };
    // Where it has stood in its stalled partitions, and since when. Producers may raise the lag meanwhile.
    let mut standing: Option<(Vec<i64>, Instant)> = None;
    loop {
        // A lasting error ends the member, too.
        if let Ok(mut described) = client.groups().describe(group).await {
            if described.partitions.iter().all(is_done) {
                let cause = left_out(client, &described, topics).await;
                return cause.map_or(Ok(()), |it| Err(failure(group, it)));
            }
            described.partitions.retain(|it| !is_done(it));
            let positions = described.partitions.iter().flat_map(|it| &it.position);
            let offsets = Vec::from_iter(positions.map(|it| it.offset));
            let cause = cause(&described);
            standing.take_if(|it| cause.is_none() || it.0 != offsets);
            if let Some(cause) = cause {
                let (_, since) = standing.get_or_insert((offsets, Instant::now()));
                if since.elapsed() >= patience(&described, client.options().call_timeout) {
                    return Err(failure(group, &cause));
                }
            }
        }
        sleep(LOOK_AGAIN).await;
    }
}

fn failure(group: &str, cause: &str) -> Failure {
    Failure::failed(format!("consumer group {group} is stalled: {cause}"))
}

/// A partition without a leader is an outage, which may end by itself.
fn patience(described: &DescribeGroupResponse, call_timeout: Duration) -> Duration {
    let mut reasons = described.partitions.iter().map(GroupPartition::stall);
    match reasons.any(|it| it == StallReason::Unavailable) {
        true => call_timeout.max(STALL_MIN),
        false => STALL_MIN,
    }
}

/// Why the partitions of a description deliver nothing, if each of them is stalled.
fn cause(described: &DescribeGroupResponse) -> Option<String> {
    if described.stalls.is_empty() {
        return reached_damage(described);
    }
    if described.partitions.iter().any(|it| it.stall == 0) {
        return None;
    }
    let first = described.partitions.first()?;
    let topic = &first.position.as_ref()?.topic;
    let mut stalls = described.stalls.iter();
    let stall =
        stalls.find(|it| it.reason == first.stall && (it.topic == *topic || it.topic.is_empty()));
    Some(stall.map_or_else(
        || format!("the records of topic {topic} wait: see kelda group describe"),
        |it| it.message.clone(),
    ))
}

/// What a broker of release 0.3, which names no stalls, says of damaged records once all before them in their partition are done.
fn reached_damage(described: &DescribeGroupResponse) -> Option<String> {
    described.throttles.iter().find_map(|throttle| {
        let damage = throttle.damage.as_ref()?;
        let mut positions = described.partitions.iter().flat_map(|it| &it.position);
        let position =
            positions.find(|it| it.topic == damage.topic && it.partition == damage.partition)?;
        (position.offset >= damage.from_offset).then(|| throttle.message.clone())
    })
}

/// Why the consumer group has no room for some partitions of `topics`. Those have no lag in its description.
async fn left_out<'a>(
    client: &Client,
    described: &'a DescribeGroupResponse,
    topics: Option<&GroupTopics>,
) -> Option<&'a str> {
    let mut throttles = described.throttles.iter();
    let throttle = throttles.find(|it| it.reason() == ThrottleReason::PartitionLimit)?;
    let Some(topics) = topics else {
        return Some(&throttle.message);
    };
    let prefixes = topics.names.iter().chain([&topics.prefix]);
    for prefix in prefixes.filter(|it| !it.is_empty()) {
        // If it cannot tell, it must not claim that all is done.
        let listed = client.topics().list(prefix).await.ok();
        if listed.is_none_or(|it| lacks_partitions(described, topics, &it)) {
            return Some(&throttle.message);
        }
    }
    None
}

/// Whether a description lacks a partition of a listed topic that `topics` selects.
fn lacks_partitions(
    described: &DescribeGroupResponse,
    topics: &GroupTopics,
    listed: &[Topic],
) -> bool {
    let mut own = listed.iter().filter(|it| selects(topics, &it.name));
    own.any(|topic| {
        let positions = described.partitions.iter().flat_map(|it| &it.position);
        let count = positions.filter(|it| it.topic == topic.name).count();
        count < topic.partition_count.unsigned_abs() as usize
    })
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::GroupPosition;

    use super::*;

    #[test]
    fn only_left_out_partitions_of_its_own_topics_concern_a_member() {
        let partition = |topic: &str| GroupPartition {
            position: Some(GroupPosition {
                topic: topic.to_owned(),
                ..GroupPosition::default()
            }),
            ..GroupPartition::default()
        };
        let described = DescribeGroupResponse {
            partitions: ["a", "a", "ab"].map(partition).into(),
            ..DescribeGroupResponse::default()
        };
        let listed = ["a", "ab", "c"].map(|name| Topic {
            name: name.to_owned(),
            partition_count: 2,
            ..Topic::default()
        });
        for (name, prefix, lacks) in [
            ("a", "", false),
            ("ab", "", true),
            ("c", "", true),
            ("a", "a", true),
            ("missing", "", false),
        ] {
            let topics = GroupTopics {
                names: vec![name.to_owned()],
                prefix: prefix.to_owned(),
            };
            assert_eq!(lacks_partitions(&described, &topics, &listed), lacks);
        }
    }
}

//! When `kelda consume --group` ends without `--follow`: no record is left, or all that are left wait for a stall.

use std::time::Duration;

use kelda_client::Client;
use kelda_proto::v1::{
    DescribeGroupResponse, GroupPartition, GroupTopics, StallReason, ThrottleReason,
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
            described.partitions.retain(|it| !is_done(it));
            if described.partitions.is_empty() {
                return left_out(&described).map_or(Ok(()), |it| Err(failure(group, it)));
            }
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

/// Partitions that the consumer group has no room for have no lag in its description.
fn left_out(described: &DescribeGroupResponse) -> Option<&str> {
    let mut throttles = described.throttles.iter();
    let throttle = throttles.find(|it| it.reason() == ThrottleReason::PartitionLimit)?;
    Some(&throttle.message)
}

//! The least use of consumer groups on the topic `orders`, for tests of their metrics.

use kelda_proto::v1::{self, group_service_client::GroupServiceClient};
use tonic::{Status, transport::Channel};

use super::wait::eventually;

const TOPIC: &str = "orders";

pub fn topics() -> Option<v1::GroupTopics> {
    Some(v1::GroupTopics {
        names: vec![TOPIC.to_owned()],
        prefix: String::new(),
    })
}

/// Stores offsets for the partitions from 0 on.
pub async fn commit(channel: &Channel, group: &str, offsets: &[i64]) -> Result<(), Status> {
    let offsets = (0..)
        .zip(offsets)
        .map(|(partition, offset)| v1::GroupOffset {
            topic: TOPIC.to_owned(),
            partition,
            offset: *offset,
            ..Default::default()
        });
    let request = v1::CommitOffsetsRequest {
        group: group.to_owned(),
        offsets: offsets.collect(),
    };
    GroupServiceClient::new(channel.clone())
        .commit_offsets(request)
        .await
        .map(drop)
}

/// Leases one record of a queue whose retries come at once, and whose first dead letter trips its breaker.
pub async fn receive(channel: &Channel, group: &str) -> v1::GroupRecords {
    let config = v1::QueueConfig {
        lease_ms: Some(3_600_000),
        retry_delay_ms: Some(0),
        breaker_percent: Some(0),
        ..Default::default()
    };
    let request = v1::ReceiveRequest {
        group: group.to_owned(),
        topics: topics(),
        config: Some(config),
        ..Default::default()
    };
    eventually("a record is leased", async || {
        let received = GroupServiceClient::new(channel.clone())
            .receive(request.clone())
            .await;
        received.expect("received").into_inner().leases.pop()
    })
    .await
}

pub async fn settle(
    channel: &Channel,
    group: &str,
    lease: &v1::GroupRecords,
    action: v1::SettleAction,
) {
    let settlement = v1::Settlement {
        topic: lease.topic.clone(),
        partition: lease.partition,
        lease_id: lease.lease_id,
        action: action.into(),
        ..Default::default()
    };
    let request = v1::SettleRequest {
        group: group.to_owned(),
        settlements: vec![settlement],
    };
    GroupServiceClient::new(channel.clone())
        .settle(request)
        .await
        .expect("settled");
}

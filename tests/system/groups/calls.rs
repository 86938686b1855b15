//! The unary calls about one consumer group, and the messages that most tests need.

use std::{fmt::Debug, ops::Range};

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, GroupMode, SettleAction, group_service_client::GroupServiceClient,
        produce_service_client::ProduceServiceClient,
    },
};
use tonic::{Status, transport::Channel};

use super::member::{HOUR_MS, Member, hello};
use support::{TestNode, assert_refused, record, wait::eventually};

pub(crate) const TOPIC: &str = "orders";
pub(crate) const GROUP: &str = "workers";

/// A consumer group, as one node serves it.
#[derive(Clone)]
pub(crate) struct Group {
    pub(crate) channel: Channel,
    pub(crate) name: String,
}

/// A node with `TOPIC`, whose partition 0 has so many records, and the calls about `GROUP`, which does not exist yet.
pub(crate) async fn start(partition_count: i32, record_count: usize) -> (TestNode, Group) {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, partition_count).await;
    if record_count > 0 {
        produce(&node.channel, TOPIC, 0, numbered(record_count)).await;
    }
    let group = Group::new(&node.channel, GROUP);
    (node, group)
}

impl Group {
    pub(crate) fn new(channel: &Channel, name: &str) -> Self {
        Self {
            channel: channel.clone(),
            name: name.to_owned(),
        }
    }

    pub(crate) fn service(&self) -> GroupServiceClient<Channel> {
        GroupServiceClient::new(self.channel.clone())
    }

    /// Creates it as a queue on `TOPIC`, and leases nothing.
    pub(crate) async fn create(&self, mode: GroupMode, config: v1::QueueConfig) {
        let hello = v1::SubscribeHello {
            group: self.name.clone(),
            config: Some(config),
            ..hello(mode)
        };
        Member::join(&self.channel, hello).await.leave().await;
    }

    /// A Receive with a short wait.
    pub(crate) fn asking(&self, records_max: i32) -> v1::ReceiveRequest {
        v1::ReceiveRequest {
            group: self.name.clone(),
            records_max,
            wait_ms_max: 200,
            ..Default::default()
        }
    }

    pub(crate) async fn receive(
        &self,
        request: v1::ReceiveRequest,
    ) -> Result<v1::ReceiveResponse, Status> {
        Ok(self.service().receive(request).await?.into_inner())
    }

    /// Receives until it has exactly so many records.
    pub(crate) async fn take(&self, count: i32) -> Vec<v1::GroupRecords> {
        let (mut leases, mut left) = (Vec::new(), count);
        while left > 0 {
            let request = v1::ReceiveRequest {
                wait_ms_max: 30_000,
                ..self.asking(left.min(1000))
            };
            let received = self.receive(request).await.expect("received");
            assert!(
                !received.leases.is_empty(),
                "{left} records are missing: {received:?}"
            );
            left -= offsets(&received.leases).len() as i32;
            leases.extend(received.leases);
        }
        assert_eq!(left, 0, "more than records_max");
        leases
    }

    /// The same for one record.
    pub(crate) async fn take_one(&self) -> v1::GroupRecords {
        self.take(1).await.remove(0)
    }

    /// Asserts that a Receive gets no record, and returns why any are held back.
    pub(crate) async fn nothing(&self) -> Vec<v1::ThrottleReason> {
        let received = self.receive(self.asking(10)).await.expect("received");
        assert_eq!(received.leases, []);
        received.throttles.iter().map(|it| it.reason()).collect()
    }

    pub(crate) async fn try_settle(
        &self,
        settlements: Vec<v1::Settlement>,
    ) -> Result<v1::GroupOutcome, Status> {
        let request = v1::SettleRequest {
            group: self.name.clone(),
            settlements,
        };
        let settled = self.service().settle(request).await?.into_inner();
        Ok(settled.outcome.expect("an outcome"))
    }

    /// Settles whole leases, and asserts that all their records are taken.
    pub(crate) async fn settle(&self, leases: &[v1::GroupRecords], action: SettleAction) {
        let outcome = self.try_settle(all(leases, action)).await.expect("settled");
        assert_eq!(outcome, taken(offsets(leases).len() as i64));
    }

    pub(crate) async fn try_describe(&self) -> Result<v1::DescribeGroupResponse, Status> {
        let request = v1::DescribeGroupRequest {
            group: self.name.clone(),
        };
        Ok(self.service().describe_group(request).await?.into_inner())
    }

    pub(crate) async fn describe(&self) -> v1::DescribeGroupResponse {
        self.try_describe().await.expect("described")
    }

    /// Waits until its description is as it should be.
    pub(crate) async fn until(
        &self,
        what: &str,
        is: impl Fn(&v1::DescribeGroupResponse) -> bool,
    ) -> v1::DescribeGroupResponse {
        eventually(what, async || self.try_describe().await.ok().filter(&is)).await
    }

    /// Waits until so many dead letters are written.
    pub(crate) async fn dead_letters(&self, count: i64) {
        self.until("dead letters are written", |it| {
            counts(it).dead_letters == count
        })
        .await;
    }

    pub(crate) async fn update(
        &self,
        change: impl FnOnce(&mut v1::UpdateGroupRequest),
    ) -> Result<v1::ConsumerGroup, Status> {
        let mut request = v1::UpdateGroupRequest {
            group: self.name.clone(),
            ..Default::default()
        };
        change(&mut request);
        let updated = self.service().update_group(request).await?.into_inner();
        Ok(updated.group.expect("a consumer group"))
    }

    pub(crate) async fn delete(&self) -> Result<(), Status> {
        let request = v1::DeleteGroupRequest {
            group: self.name.clone(),
        };
        self.service().delete_group(request).await.map(drop)
    }

    pub(crate) async fn commit(&self, offsets: Vec<v1::GroupOffset>) -> Result<(), Status> {
        let request = v1::CommitOffsetsRequest {
            group: self.name.clone(),
            offsets,
        };
        self.service().commit_offsets(request).await.map(drop)
    }

    /// The stored offsets of a topic, or of all.
    pub(crate) async fn fetch(&self, topic: &str) -> Result<Vec<v1::GroupOffset>, Status> {
        let request = v1::FetchOffsetsRequest {
            group: self.name.clone(),
            topic: topic.to_owned(),
        };
        let mut offsets = self
            .service()
            .fetch_offsets(request)
            .await?
            .into_inner()
            .offsets;
        offsets.sort_by_key(|it| (it.topic.clone(), it.partition));
        Ok(offsets)
    }

    /// Resets it to the earliest records, unless `change` says otherwise.
    pub(crate) async fn reset(
        &self,
        change: impl FnOnce(&mut v1::ResetOffsetsRequest),
    ) -> Result<Vec<v1::OffsetReset>, Status> {
        let earliest = v1::reset_offsets_request::Target::Position(v1::StartPosition::earliest());
        let mut request = v1::ResetOffsetsRequest {
            group: self.name.clone(),
            target: Some(earliest),
            ..Default::default()
        };
        change(&mut request);
        Ok(self
            .service()
            .reset_offsets(request)
            .await?
            .into_inner()
            .resets)
    }

    /// Cancels a record in partition 0 of `TOPIC`.
    pub(crate) async fn cancel(&self, offset: i64) -> Result<(), Status> {
        let request = v1::CancelScheduledRequest {
            topic_id: None,
            group: self.name.clone(),
            topic: TOPIC.to_owned(),
            partition: 0,
            offset,
        };
        self.service().cancel_scheduled(request).await.map(drop)
    }
}

/// No lease runs out, and retries come at once.
pub(crate) fn patient() -> v1::QueueConfig {
    v1::QueueConfig {
        lease_ms: Some(HOUR_MS),
        retry_delay_ms: Some(0),
        ..Default::default()
    }
}

pub(crate) fn named(names: &[&str]) -> Option<v1::GroupTopics> {
    Some(v1::GroupTopics {
        names: names.iter().map(ToString::to_string).collect(),
        prefix: String::new(),
    })
}

/// Records with the values 0, 1 and so on.
pub(crate) fn numbered(count: usize) -> Vec<v1::LogRecord> {
    (0..count).map(|at| record(&at.to_string())).collect()
}

/// A record whose value is its key.
pub(crate) fn keyed(key: &str) -> v1::LogRecord {
    v1::LogRecord {
        key: Some(key.to_owned().into()),
        ..record(key)
    }
}

pub(crate) async fn produce(
    channel: &Channel,
    topic: &str,
    partition: i32,
    records: Vec<v1::LogRecord>,
) {
    let request = v1::ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(partition),
        payload: payload::records(records),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(channel.clone());
    service.produce(request).await.expect("produced");
}

pub(crate) async fn delete_topic(node: &TestNode, name: &str) -> Result<(), Status> {
    let request = v1::DeleteTopicRequest {
        name: name.to_owned(),
        topic_id: None,
    };
    node.topics().delete_topic(request).await.map(drop)
}

/// Deletes the records of partition 0 below an offset.
pub(crate) async fn trim(node: &TestNode, topic: &str, offset: i64) -> Result<(), Status> {
    let request = v1::DeleteRecordsRequest {
        topic: topic.to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, offset)],
        topic_id: None,
    };
    node.topics().delete_records(request).await.map(drop)
}

/// Settles all that a lease holds.
pub(crate) fn whole(lease: &v1::GroupRecords, action: SettleAction) -> v1::Settlement {
    v1::Settlement {
        topic: lease.topic.clone(),
        partition: lease.partition,
        lease_id: lease.lease_id,
        action: action.into(),
        ..Default::default()
    }
}

pub(crate) fn all(leases: &[v1::GroupRecords], action: SettleAction) -> Vec<v1::Settlement> {
    leases.iter().map(|lease| whole(lease, action)).collect()
}

/// Settles some offsets under a lease.
pub(crate) fn part(
    lease: &v1::GroupRecords,
    offsets: Range<i64>,
    action: SettleAction,
) -> v1::Settlement {
    let range = v1::OffsetRange {
        start_offset: offsets.start,
        end_offset: offsets.end,
    };
    v1::Settlement {
        ranges: vec![range],
        ..whole(lease, action)
    }
}

/// Settles a lease with a delay, or extends it.
pub(crate) fn lasting(
    lease: &v1::GroupRecords,
    action: SettleAction,
    duration_ms: i32,
) -> v1::Settlement {
    v1::Settlement {
        duration_ms: Some(duration_ms.into()),
        ..whole(lease, action)
    }
}

/// An offset of `TOPIC`, as unary calls have it.
pub(crate) fn stored(partition: i32, offset: i64) -> v1::GroupOffset {
    v1::GroupOffset {
        topic: TOPIC.to_owned(),
        partition,
        offset,
        ..Default::default()
    }
}

/// An offset as its owner commits it.
pub(crate) fn owned(partition: &v1::AssignedPartition, offset: i64) -> v1::GroupOffset {
    v1::GroupOffset {
        topic: partition.topic.clone(),
        epoch: partition.epoch,
        ..stored(partition.partition, offset)
    }
}

pub(crate) fn offsets(messages: &[v1::GroupRecords]) -> Vec<i64> {
    deliveries(messages).iter().map(|it| it.0).collect()
}

/// Offset and delivery count of each record.
pub(crate) fn deliveries(messages: &[v1::GroupRecords]) -> Vec<(i64, i32)> {
    let records = messages.iter().flat_map(|it| &it.records);
    records.map(|it| (it.offset, it.delivery_count)).collect()
}

pub(crate) fn values(messages: &[v1::GroupRecords]) -> Vec<String> {
    let records = messages.iter().flat_map(|it| &it.records);
    let values = records.map(|it| it.record.as_ref().expect("a record").value());
    values
        .map(|it| String::from_utf8_lossy(it).into_owned())
        .collect()
}

pub(crate) fn counts(described: &v1::DescribeGroupResponse) -> v1::GroupCounts {
    described.counts.unwrap_or_default()
}

/// Offset, end and lag of the first partition.
pub(crate) fn position(described: &v1::DescribeGroupResponse) -> (i64, i64, i64) {
    let position = described.partitions[0]
        .position
        .as_ref()
        .expect("a position");
    (position.offset, position.end_offset, position.lag_records)
}

/// The outcome if so many are taken and none is refused.
pub(crate) fn taken(accepted_count: i64) -> v1::GroupOutcome {
    v1::GroupOutcome {
        accepted_count,
        ..Default::default()
    }
}

#[track_caller]
pub(crate) fn assert_outcome(
    outcome: &v1::GroupOutcome,
    accepted: i64,
    refused: &[i32],
    reason: ErrorReason,
) {
    let found = outcome.error.as_ref().map(ErrorReason::of);
    assert_eq!(
        (outcome.accepted_count, &outcome.refused_indexes[..], found),
        (accepted, refused, Some(reason))
    );
}

/// Asserts the reason, with the code and the metadata that the contract gives it.
#[track_caller]
pub(crate) fn assert_reason(status: &Status, reason: ErrorReason) {
    let meaning = reason.meaning();
    assert_eq!(status.code(), meaning.code, "{status:?}");
    let metadata = assert_refused(status, meaning.code, reason);
    if meaning.metadata == ["group"] {
        assert!(
            metadata.get("group").is_some_and(|it| !it.is_empty()),
            "{status:?}"
        );
    }
}

#[track_caller]
pub(crate) fn assert_fails<T: Debug>(answer: Result<T, Status>, reason: ErrorReason) {
    assert_reason(&answer.expect_err(reason.name()), reason);
}

//! A member of `GROUP` that makes one call at a time.

use bytes::Bytes;
use kelda_kafka::{
    ErrorCode,
    consumer::{Assignment, Subscription, TopicPartitions},
    messages::*,
};
use support::{
    TestNode,
    kafka::{self, Kafka},
    wait::soon,
};

pub(super) const GROUP: &str = "billing";
pub(super) const TOPIC: &str = "orders";
pub(super) const OK: ErrorCode = ErrorCode::NONE;

pub(super) struct Member {
    pub(super) kafka: Kafka,
    /// Its next join, with its ids.
    pub(super) join: JoinGroupRequest,
    pub(super) generation_id: i32,
}

/// A node whose `TOPIC` has two partitions, and a client that has not joined.
pub(super) async fn start() -> (TestNode, Member) {
    let (node, kafka) = kafka::node().await;
    node.create_topic(TOPIC, 2).await;
    (node, Member::new(kafka))
}

pub(super) fn assignment(partitions: &[i32]) -> Bytes {
    let topics = vec![TopicPartitions {
        name: TOPIC.to_owned(),
        partitions: partitions.to_vec(),
    }];
    Assignment {
        topics,
        user_data: None,
    }
    .encode(0)
    .unwrap()
}

impl Member {
    pub(super) fn new(kafka: Kafka) -> Self {
        let subscription = Subscription {
            topics: vec![TOPIC.to_owned()],
            ..Default::default()
        };
        let join = JoinGroupRequest {
            group_id: GROUP.to_owned(),
            session_timeout_ms: 600_000,
            rebalance_timeout_ms: 600_000,
            protocol_type: "consumer".to_owned(),
            protocols: vec![JoinGroupRequestProtocol {
                name: "range".to_owned(),
                metadata: subscription.encode(3).unwrap(),
            }],
            ..Default::default()
        };
        Self {
            kafka,
            join,
            generation_id: -1,
        }
    }

    pub(super) async fn of(node: &TestNode) -> Self {
        Self::new(Kafka::to(node).await)
    }

    pub(super) async fn join(&mut self) -> JoinGroupResponse {
        loop {
            let joined = self.kafka.call(self.join.clone()).await;
            self.join.member_id.clone_from(&joined.member_id);
            self.generation_id = joined.generation_id;
            if joined.error_code != ErrorCode::MEMBER_ID_REQUIRED {
                return joined;
            }
        }
    }

    pub(super) async fn sync(&mut self, assignments: &[(&str, Bytes)]) -> Bytes {
        let assignments = assignments.iter().map(|it| SyncGroupRequestAssignment {
            member_id: it.0.to_owned(),
            assignment: it.1.clone(),
        });
        let request = SyncGroupRequest {
            group_id: self.join.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.join.member_id.clone(),
            assignments: assignments.collect(),
            ..Default::default()
        };
        let synced = self.kafka.call(request).await;
        assert_eq!(synced.error_code, OK);
        synced.assignment
    }

    /// Joins as the only member, and takes partition 0.
    pub(super) async fn lead(&mut self) {
        let joined = self.join().await;
        assert_eq!((joined.error_code, joined.members.len()), (OK, 1));
        self.sync(&[(&joined.member_id, assignment(&[0]))]).await;
    }

    pub(super) async fn heartbeat(&mut self) -> ErrorCode {
        let request = HeartbeatRequest {
            group_id: self.join.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.join.member_id.clone(),
            group_instance_id: self.join.group_instance_id.clone(),
        };
        self.kafka.call(request).await.error_code
    }

    pub(super) async fn await_rebalance(&mut self) {
        let hearing = async { while self.heartbeat().await != ErrorCode::REBALANCE_IN_PROGRESS {} };
        soon("a rebalance begins", hearing).await;
    }

    pub(super) async fn leave(&mut self) {
        let request = LeaveGroupRequest {
            group_id: self.join.group_id.clone(),
            member_id: std::mem::take(&mut self.join.member_id),
            members: Vec::new(),
        };
        self.generation_id = -1;
        assert_eq!(self.kafka.call_in(1, request).await.error_code, OK);
    }

    /// Each offset has a topic, a partition, a value, and so many bytes of metadata.
    pub(super) fn committing(&self, offsets: &[(&str, i32, i64, usize)]) -> OffsetCommitRequest {
        let topics = offsets
            .iter()
            .map(
                |&(name, partition_index, committed_offset, bytes)| OffsetCommitRequestTopic {
                    name: name.to_owned(),
                    partitions: vec![OffsetCommitRequestPartition {
                        partition_index,
                        committed_offset,
                        committed_metadata: Some("m".repeat(bytes)),
                        ..Default::default()
                    }],
                },
            );
        OffsetCommitRequest {
            group_id: self.join.group_id.clone(),
            generation_id: self.generation_id,
            member_id: self.join.member_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        }
    }

    pub(super) async fn commit_all(
        &mut self,
        offsets: &[(&str, i32, i64, usize)],
    ) -> Vec<ErrorCode> {
        let topics = self.kafka.call(self.committing(offsets)).await.topics;
        topics
            .iter()
            .map(|it| it.partitions[0].error_code)
            .collect()
    }

    /// In partition 0 of `TOPIC`, as the next two.
    pub(super) async fn commit(&mut self, offset: i64) -> ErrorCode {
        self.commit_all(&[(TOPIC, 0, offset, 0)]).await[0]
    }

    pub(super) async fn committed(&mut self) -> Result<i64, ErrorCode> {
        let request = OffsetFetchRequest {
            group_id: self.join.group_id.clone(),
            topics: Some(vec![OffsetFetchRequestTopic {
                name: TOPIC.to_owned(),
                partition_indexes: vec![0],
            }]),
            ..Default::default()
        };
        // This version has no code for the whole request.
        let fetched = self.kafka.call_in(1, request).await.topics[0]
            .partitions
            .remove(0);
        (fetched.error_code == OK)
            .then_some(fetched.committed_offset)
            .ok_or(fetched.error_code)
    }

    pub(super) async fn delete_offset(&mut self) -> ErrorCode {
        let request = OffsetDeleteRequest {
            group_id: self.join.group_id.clone(),
            topics: vec![OffsetDeleteRequestTopic {
                name: TOPIC.to_owned(),
                partitions: vec![Default::default()],
            }],
        };
        let deleted = self.kafka.call(request).await;
        deleted
            .topics
            .first()
            .map_or(deleted.error_code, |it| it.partitions[0].error_code)
    }

    pub(super) async fn describe(&mut self) -> DescribeGroupsResponseGroup {
        let request = DescribeGroupsRequest {
            groups: vec![self.join.group_id.clone()],
            ..Default::default()
        };
        self.kafka.call(request).await.groups.remove(0)
    }

    pub(super) async fn delete_group(&mut self) -> ErrorCode {
        let groups = vec![self.join.group_id.clone()];
        self.kafka.call(DeleteGroupsRequest { groups }).await.groups[0].error_code
    }
}

//! A request of each API about a topic and a consumer group.

use kelda_kafka::{
    Api, Request,
    consumer::{Assignment, Subscription, TopicPartitions},
    messages::*,
};
use support::kafka::{fetch_request, produce_request};

use super::*;

const TOPIC_RESOURCE: i8 = 2;

/// A message with these fields, and defaults for any others.
macro_rules! message {
    ($type:ident $(, $field:ident: $value:expr)*) => {{
        #[allow(clippy::needless_update)]
        let message = $type { $($field: $value,)* ..Default::default() };
        message
    }};
}

// A table: one field a line would spread it over four screens.
#[rustfmt::skip]
pub(super) fn request(api: Api, topic: &str, group: &str) -> Request {
    let (name, group) = (topic.to_owned(), group.to_owned());
    let (member, setting, value) = ("stranger".to_owned(), "retention.ms".to_owned(), Some("3600000".to_owned()));
    match api {
        Api::ApiVersions => message!(ApiVersionsRequest, client_software_name: member, client_software_version: "1".to_owned()).into(),
        Api::SaslHandshake => message!(SaslHandshakeRequest, mechanism: sasl::PLAIN.to_owned()).into(),
        Api::SaslAuthenticate => SaslAuthenticateRequest::default().into(),
        Api::InitProducerId => InitProducerIdRequest::default().into(),
        Api::DescribeAcls => DescribeAclsRequest::default().into(),
        Api::DescribeCluster => DescribeClusterRequest::default().into(),
        Api::ListGroups => ListGroupsRequest::default().into(),

        Api::Produce => produce_request(topic, 0, batch(&["a"])).into(),
        Api::Fetch => fetch_request(topic, 0, 0).into(),
        Api::ListOffsets => message!(ListOffsetsRequest, replica_id: -1, topics: vec![message!(ListOffsetsRequestTopic,
            name: name, partitions: vec![message!(ListOffsetsRequestPartition, timestamp: -1)])]).into(),
        Api::Metadata => message!(MetadataRequest, topics: Some(vec![message!(MetadataRequestTopic, name: Some(name))])).into(),
        Api::CreateTopics => message!(CreateTopicsRequest, topics: vec![message!(CreateTopicsRequestTopic,
            name: name, num_partitions: 1, replication_factor: 1)]).into(),
        Api::DeleteTopics => message!(DeleteTopicsRequest, timeout_ms: 30_000, topic_names: vec![name]).into(),
        Api::CreatePartitions => message!(CreatePartitionsRequest, timeout_ms: 30_000,
            topics: vec![message!(CreatePartitionsRequestTopic, name: name, count: 2)]).into(),
        Api::DeleteRecords => message!(DeleteRecordsRequest, timeout_ms: 30_000, topics: vec![message!(DeleteRecordsRequestTopic,
            name: name, partitions: vec![message!(DeleteRecordsRequestPartition, offset: 1)])]).into(),
        Api::DescribeConfigs => message!(DescribeConfigsRequest, resources: vec![message!(DescribeConfigsRequestResource,
            resource_type: TOPIC_RESOURCE, resource_name: name)]).into(),
        Api::AlterConfigs => message!(AlterConfigsRequest, resources: vec![message!(AlterConfigsRequestResource,
            resource_type: TOPIC_RESOURCE, resource_name: name,
            configs: vec![message!(AlterConfigsRequestConfig, name: setting, value: value)])]).into(),
        Api::IncrementalAlterConfigs => message!(IncrementalAlterConfigsRequest,
            resources: vec![message!(IncrementalAlterConfigsRequestResource, resource_type: TOPIC_RESOURCE, resource_name: name,
            configs: vec![message!(IncrementalAlterConfigsRequestConfig, name: setting, value: value)])]).into(),

        Api::FindCoordinator => message!(FindCoordinatorRequest, key: group).into(),
        Api::JoinGroup => join_request(topic, &group).into(),
        Api::SyncGroup => message!(SyncGroupRequest, group_id: group, member_id: member).into(),
        Api::Heartbeat => message!(HeartbeatRequest, group_id: group, member_id: member).into(),
        Api::LeaveGroup => message!(LeaveGroupRequest, group_id: group,
            members: vec![message!(LeaveGroupRequestMember, member_id: member)]).into(),
        Api::OffsetCommit => message!(OffsetCommitRequest, group_id: group, topics: vec![message!(OffsetCommitRequestTopic,
            name: name, partitions: vec![message!(OffsetCommitRequestPartition, committed_offset: 1)])]).into(),
        Api::OffsetFetch => message!(OffsetFetchRequest, group_id: group,
            topics: Some(vec![message!(OffsetFetchRequestTopic, name: name, partition_indexes: vec![0])])).into(),
        Api::OffsetDelete => message!(OffsetDeleteRequest, group_id: group, topics: vec![message!(OffsetDeleteRequestTopic,
            name: name, partitions: vec![OffsetDeleteRequestPartition::default()])]).into(),
        Api::DescribeGroups => message!(DescribeGroupsRequest, groups: vec![group]).into(),
        Api::DeleteGroups => message!(DeleteGroupsRequest, groups: vec![group]).into(),

        Api::AddPartitionsToTxn => message!(AddPartitionsToTxnRequest, transactional_id: member,
            topics: vec![message!(AddPartitionsToTxnRequestTopic, name: name, partitions: vec![0])]).into(),
        Api::AddOffsetsToTxn => message!(AddOffsetsToTxnRequest, transactional_id: member, group_id: group).into(),
        Api::TxnOffsetCommit => message!(TxnOffsetCommitRequest, transactional_id: member, group_id: group,
            topics: vec![message!(TxnOffsetCommitRequestTopic, name: name,
            partitions: vec![TxnOffsetCommitRequestPartition::default()])]).into(),
        Api::EndTxn => message!(EndTxnRequest, transactional_id: member).into(),
    }
}

fn join_request(topic: &str, group: &str) -> JoinGroupRequest {
    let subscription = message!(Subscription, topics: vec![topic.to_owned()]);
    JoinGroupRequest {
        group_id: group.to_owned(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: subscription.encode(0).unwrap(),
        }],
        ..Default::default()
    }
}

/// Becomes the only member of a consumer group, and gives itself the topic's first partition.
pub(super) async fn join(kafka: &mut Kafka, topic: &str, group: &str) {
    let joined = kafka.call_in(3, join_request(topic, group)).await;
    assert_eq!(joined.error_code, ErrorCode::NONE);
    let own = message!(TopicPartitions, name: topic.to_owned(), partitions: vec![0]);
    let sync = SyncGroupRequest {
        group_id: group.to_owned(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: vec![SyncGroupRequestAssignment {
            member_id: joined.member_id,
            assignment: message!(Assignment, topics: vec![own]).encode(0).unwrap(),
        }],
        ..Default::default()
    };
    assert_eq!(kafka.call_in(3, sync).await.error_code, ErrorCode::NONE);
}

/// The response as text, in which a test finds codes and names at any depth.
pub(super) async fn ask(kafka: &mut Kafka, request: impl Into<Request>) -> String {
    kafka.send(request).await;
    format!("{:?}", kafka.response().await.expect("it stays open"))
}

/// The first error code in such a text.
pub(super) fn code(response: &str) -> &str {
    let rests = response.split("error_code: ").skip(1);
    let mut codes = rests.filter_map(|it| it.split([',', ' ']).next());
    codes.find(|it| *it != "NONE").unwrap_or("NONE")
}

/// Creates a topic with a record, and a consumer group that has read it.
pub(super) async fn populate(kafka: &mut Kafka, topic: &str, group: &str) {
    for api in [Api::CreateTopics, Api::Produce, Api::OffsetCommit] {
        let response = ask(kafka, request(api, topic, group)).await;
        assert_eq!(code(&response), "NONE", "{response}");
    }
}

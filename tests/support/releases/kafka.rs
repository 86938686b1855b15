//! Kafka's clients, which begin their work with a release, and continue it on that release's data.

use bytes::Bytes;
use kelda_kafka::{
    ErrorCode,
    batch::{Compression, Producer},
    consumer::{Assignment, Subscription, TopicPartitions},
    messages::*,
};
use kelda_proto::{batch::crc32c, v1::Header};
use serde::{Deserialize, Serialize};

use crate::{
    cluster::Node,
    kafka::{Call, Kafka, batch_with, produce_request},
    wait::eventually,
};

const TOPIC: &str = "payments";
const GROUP: &str = "kafka-members";
const TIMEOUT_MS: i32 = 900_000;
const TOPIC_RESOURCE: i8 = 2;
/// Release 0.4 stores this pair as a retention of `i64::MAX`.
const ENDLESS: [(&str, &str); 2] = [("cleanup.policy", "compact,delete"), ("retention.ms", "-1")];

/// The state that the clients keep in memory.
#[derive(Debug, Serialize, Deserialize)]
pub struct KafkaClients {
    idempotent: Writer,
    to_commit: Writer,
    to_abort: Writer,
    member_id: String,
    generation_id: i32,
}

#[derive(Debug, Serialize, Deserialize)]
struct Writer {
    transactional_id: Option<String>,
    id: i64,
    epoch: i16,
}

impl KafkaClients {
    /// Leaves a member in its consumer group, and two transactions open.
    pub async fn begin(node: &Node) -> Self {
        set_policy(node).await;
        let idempotent = Writer::start(node, None).await;
        idempotent.produce(node, 0).await;
        for (name, commit) in [("committed", true), ("aborted", false)] {
            Writer::open(node, name).await.end(node, commit).await;
        }
        let joined = join(node).await;
        let clients = Self {
            idempotent,
            to_commit: Writer::open(node, "to-commit").await,
            to_abort: Writer::open(node, "to-abort").await,
            member_id: joined.member_id,
            generation_id: joined.generation_id,
        };
        let assigned = SyncGroupRequestAssignment {
            member_id: clients.member_id.clone(),
            assignment: assignment(),
        };
        clients.sync(node, vec![assigned]).await;
        clients.commit(node).await;
        clients.to_commit.stage_offset(node).await;
        clients
    }

    pub(super) async fn resume(&self, node: &Node) {
        assert_policy(node).await;
        assert_eq!(self.sync(node, Vec::new()).await, assignment());
        assert_eq!(offset(node, GROUP).await, (1, Some("note".to_owned())));
        assert_eq!(self.idempotent.produce(node, 0).await, 0, "a repeat");
        assert_eq!(self.idempotent.produce(node, 1).await, 2);
        self.to_commit.produce(node, 1).await;
        self.to_commit.end(node, true).await;
        self.to_abort.end(node, false).await;
        assert_eq!(offset(node, "kafka-staged").await.0, 2);
    }

    async fn sync(&self, node: &Node, assignments: Vec<SyncGroupRequestAssignment>) -> Bytes {
        let request = SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            assignments,
            ..Default::default()
        };
        call(node, request, |it| it.error_code).await.assignment
    }

    async fn commit(&self, node: &Node) {
        let partitions = vec![OffsetCommitRequestPartition {
            committed_offset: 1,
            committed_metadata: Some("note".to_owned()),
            ..Default::default()
        }];
        let name = TOPIC.to_owned();
        let request = OffsetCommitRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation_id,
            member_id: self.member_id.clone(),
            topics: vec![OffsetCommitRequestTopic { name, partitions }],
            ..Default::default()
        };
        call(node, request, |it| it.topics[0].partitions[0].error_code).await;
    }
}

impl Writer {
    async fn start(node: &Node, transactional_id: Option<String>) -> Self {
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.clone(),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id: -1,
            producer_epoch: -1,
        };
        let response = call(node, request, |it| it.error_code).await;
        Self {
            transactional_id,
            id: response.producer_id,
            epoch: response.producer_epoch,
        }
    }

    /// Begins a transaction with one record.
    async fn open(node: &Node, name: &str) -> Self {
        let writer = Self::start(node, Some(name.to_owned())).await;
        let request = AddPartitionsToTxnRequest {
            transactional_id: writer.name(),
            producer_id: writer.id,
            producer_epoch: writer.epoch,
            topics: vec![AddPartitionsToTxnRequestTopic {
                name: TOPIC.to_owned(),
                partitions: vec![0],
            }],
        };
        call(node, request, |it| it.topics[0].partitions[0].error_code).await;
        writer.produce(node, 0).await;
        writer
    }

    fn name(&self) -> String {
        self.transactional_id.clone().unwrap_or_default()
    }

    /// Produces a record with a null header, and returns its offset.
    async fn produce(&self, node: &Node, base_sequence: i32) -> i64 {
        const CHECKSUM: std::ops::Range<usize> = 17..21;
        const TRANSACTIONAL: u8 = 1 << 4;

        let mut record = crate::record(&format!("{}#{base_sequence}", self.name()));
        record.timestamp_ms = Some(1_000);
        record.headers = vec![Header::nullable("null".to_owned(), None)];
        let (id, epoch) = (self.id, self.epoch);
        let producer = Producer {
            id,
            epoch,
            base_sequence,
        };
        let mut batch = batch_with(&[record], producer, Compression::None).to_vec();
        if self.transactional_id.is_some() {
            batch[CHECKSUM.end + 1] |= TRANSACTIONAL;
            let checksum = crc32c(&batch[CHECKSUM.end..]);
            batch[CHECKSUM].copy_from_slice(&checksum.to_be_bytes());
        }
        let mut request = produce_request(TOPIC, 0, batch.into());
        request.transactional_id.clone_from(&self.transactional_id);
        let response = call(node, request, |it| it.topics[0].partitions[0].error_code).await;
        response.topics[0].partitions[0].base_offset
    }

    async fn stage_offset(&self, node: &Node) {
        let added = AddOffsetsToTxnRequest {
            transactional_id: self.name(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: "kafka-staged".to_owned(),
        };
        call(node, added.clone(), |it| it.error_code).await;
        let partitions = vec![TxnOffsetCommitRequestPartition {
            committed_offset: 2,
            ..Default::default()
        }];
        let name = TOPIC.to_owned();
        let request = TxnOffsetCommitRequest {
            transactional_id: added.transactional_id,
            group_id: added.group_id,
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id: -1,
            topics: vec![TxnOffsetCommitRequestTopic { name, partitions }],
            ..Default::default()
        };
        call(node, request, |it| it.topics[0].partitions[0].error_code).await;
    }

    async fn end(&self, node: &Node, commit: bool) {
        let request = EndTxnRequest {
            transactional_id: self.name(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            commit,
        };
        call(node, request, |it| it.error_code).await;
    }
}

/// Repeats a request while its leader or coordinator is not ready. Any other error fails the test.
async fn call<C: Call + Clone>(
    node: &Node,
    request: C,
    code: fn(&C::Response) -> ErrorCode,
) -> C::Response {
    const PASSING: [ErrorCode; 5] = [
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::REQUEST_TIMED_OUT,
    ];
    let what = std::any::type_name::<C>();
    let kafka = Kafka::connect(node.kafka_address().expect("it has the port")).await;
    let kafka = tokio::sync::Mutex::new(kafka);
    let response = eventually(what, || async {
        let response = kafka.lock().await.call(request.clone()).await;
        (!PASSING.contains(&code(&response))).then_some(response)
    })
    .await;
    assert_eq!(code(&response), ErrorCode::NONE, "{what}");
    response
}

async fn join(node: &Node) -> JoinGroupResponse {
    let subscription = Subscription {
        topics: vec![TOPIC.to_owned()],
        ..Default::default()
    };
    let request = JoinGroupRequest {
        group_id: GROUP.to_owned(),
        group_instance_id: Some("static".to_owned()),
        session_timeout_ms: TIMEOUT_MS,
        rebalance_timeout_ms: TIMEOUT_MS,
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: subscription.encode(3).expect("it is valid"),
        }],
        ..Default::default()
    };
    call(node, request, |it| it.error_code).await
}

fn assignment() -> Bytes {
    let assignment = Assignment {
        topics: vec![TopicPartitions {
            name: TOPIC.to_owned(),
            partitions: vec![0],
        }],
        user_data: None,
    };
    assignment.encode(0).expect("it is valid")
}

async fn offset(node: &Node, group: &str) -> (i64, Option<String>) {
    let request = OffsetFetchRequest {
        group_id: group.to_owned(),
        topics: None,
        require_stable: false,
    };
    let mut response = call(node, request, |it| it.error_code).await;
    let partition = response.topics[0].partitions.remove(0);
    (partition.committed_offset, partition.metadata)
}

async fn set_policy(node: &Node) {
    let configs = ENDLESS.map(|(name, value)| AlterConfigsRequestConfig {
        name: name.to_owned(),
        value: Some(value.to_owned()),
    });
    let request = AlterConfigsRequest {
        resources: vec![AlterConfigsRequestResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: "endless".to_owned(),
            configs: configs.into(),
        }],
        validate_only: false,
    };
    call(node, request, |it| it.resources[0].error_code).await;
}

/// The topic `endless` has the settings that a client of the release gave it.
pub async fn assert_policy(node: &Node) {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsRequestResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: "endless".to_owned(),
            configuration_keys: None,
        }],
        ..Default::default()
    };
    let response = call(node, request, |it| it.resources[0].error_code).await;
    for (name, value) in ENDLESS {
        let found = response.resources[0]
            .configs
            .iter()
            .find(|it| it.name == name);
        assert_eq!(found.and_then(|it| it.value.as_deref()), Some(value));
    }
}

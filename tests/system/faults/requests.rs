//! A request for every call of the contracts, which finds something to do however often it comes.

use kelda_proto::{
    internal::v1::{
        CatalogCommand, CatalogNode, ChangeCatalogRequest, ForwardRequest, HandOverRequest,
        JoinRequest, LeftOutRequest, RaftRequest, ReadEachRequest, ReadRequest, TrimRequest,
        catalog_command, raft_request, read_request,
    },
    payload,
    v1::{self, PartitionTrim},
};
use prost::Message;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};

use super::group_requests::{about_groups, is_about_groups};
use support::record;

pub(super) const TOPIC: &str = "orders";
/// Those of the topic. Each has a replica on every node.
pub(super) const PARTITIONS: i32 = 3;
/// The Raft group of the first one: they are counted from 1.
const GROUP: u64 = 1;
/// A topic that comes and goes.
pub(super) const SPARE: &str = "spare";
/// A compacted topic with a key index.
pub(super) const TABLE: &str = "table";
/// The service that only nodes call.
pub(super) const BETWEEN_NODES: &str = "/kelda.internal.v1.PeerService";

/// All calls of both contracts.
pub(super) fn calls() -> Vec<String> {
    let descriptors = FileDescriptorSet::decode(kelda_proto::DESCRIPTORS).expect("they are ours");
    let mut calls = Vec::new();
    for file in &descriptors.file {
        for service in &file.service {
            let of = |name: &str| format!("/{}.{}/{name}", file.package(), service.name());
            calls.extend(service.method.iter().map(|method| of(method.name())));
        }
    }
    // The requests about consumer groups name the first record.
    calls.sort_by_key(|it| it.ends_with("/DeleteRecords") || it.starts_with(BETWEEN_NODES));
    calls
}

/// Requests that do something, however often they come. An empty one does where there is nothing to say, and for calls that
/// are new. `next` is another node each time.
pub(super) fn messages(path: &str, next: u64, topic_id: u64) -> Vec<u8> {
    match path.rsplit_once('/').expect("it has a service") {
        ("/kelda.v1.TopicService", call) => about_topics(call, next),
        ("/kelda.v1.ClusterService", call) => about_cluster(call, next),
        ("/kelda.v1.SchemaService", call) => about_schemas(call, next),
        ("/kelda.v1.TableService", call) => about_tables(call),
        ("/kelda.v1.JobService", call) => super::group_requests::about_jobs(call, next),
        (_, call) if is_about_groups(path) => about_groups(call, next),
        (BETWEEN_NODES, call) => between_nodes(call, next, topic_id),
        (_, call) => about_records(call),
    }
}

fn about_records(call: &str) -> Vec<u8> {
    let topic = TOPIC.to_owned();
    match call {
        "Produce" => framed(&produce(None)),
        // A lock that stayed behind would stop the next produce.
        "Transact" => framed(&v1::TransactRequest {
            appends: vec![v1::TransactAppend {
                topic,
                records: vec![record("given up")],
                ..Default::default()
            }],
            ordered: true,
            ..Default::default()
        }),
        "ProduceStream" => {
            let message = |message| v1::ProduceStreamRequest {
                message: Some(message),
            };
            let hello = v1::ProduceHello {
                topic,
                ..Default::default()
            };
            let append = v1::ProduceAppend {
                payload: payload::records(vec![record("given up")]),
                ..Default::default()
            };
            [
                framed(&message(v1::produce_stream_request::Message::Hello(hello))),
                framed(&message(v1::produce_stream_request::Message::Append(
                    append,
                ))),
            ]
            .concat()
        }
        "GetRecord" => framed(&v1::GetRecordRequest {
            topic,
            ..Default::default()
        }),
        "Fetch" => framed(&v1::FetchRequest {
            topic,
            ..Default::default()
        }),
        "Consume" => framed(&v1::ConsumeRequest {
            topic,
            follow: true,
            ..Default::default()
        }),
        _ => framed(&()),
    }
}

fn about_tables(call: &str) -> Vec<u8> {
    let (topic, key) = (TABLE.to_owned(), Some("key".into()));
    let condition = Some(v1::put_key_request::Condition::IfAbsent(true));
    match call {
        "PutKey" => framed(&v1::PutKeyRequest {
            topic,
            key,
            condition,
            ttl_ms: Some(1),
            ..Default::default()
        }),
        "BatchGetKeys" => framed(&v1::BatchGetKeysRequest {
            topic,
            keys: vec!["key".into(); 3],
            topic_id: None,
        }),
        "MultiplexWatches" => framed(&v1::MultiplexWatchesRequest {
            watch_id: 1,
            action: Some(v1::multiplex_watches_request::Action::Start(
                v1::WatchKeysRequest {
                    topic,
                    ..Default::default()
                },
            )),
        }),
        "CompactTopic" | "DescribeTable" => framed(&v1::CompactTopicRequest {
            topic,
            ..Default::default()
        }),
        // All others begin with these two fields.
        _ => framed(&v1::GetKeyRequest {
            topic,
            key,
            topic_id: None,
        }),
    }
}

fn about_topics(call: &str, next: u64) -> Vec<u8> {
    let (topic, spare) = (TOPIC.to_owned(), SPARE.to_owned());
    match call {
        "CreateTopic" => framed(&v1::CreateTopicRequest {
            name: spare,
            ..Default::default()
        }),
        "GetTopic" => framed(&v1::GetTopicRequest {
            name: topic,
            topic_id: None,
        }),
        "UpdateTopic" => framed(&v1::UpdateTopicRequest {
            name: topic,
            config: Some(another_config(next)),
            ..Default::default()
        }),
        "DeleteTopic" => framed(&v1::DeleteTopicRequest {
            name: spare,
            topic_id: None,
        }),
        "AddPartitions" => framed(&v1::AddPartitionsRequest {
            name: spare,
            partition_count: 2,
            topic_id: None,
        }),
        "ListOffsets" => framed(&v1::ListOffsetsRequest {
            topic,
            ..Default::default()
        }),
        "VerifyTier" => framed(&v1::VerifyTierRequest {
            topic,
            ..Default::default()
        }),
        "DeleteRecords" => framed(&v1::DeleteRecordsRequest {
            topic,
            partitions: (0..PARTITIONS).map(PartitionTrim::all).collect(),
            topic_id: None,
        }),
        _ => framed(&()),
    }
}

/// Gives the topic another schema, which refuses none of the records of other calls.
pub(super) fn another_schema(next: u64) -> v1::UpdateSchemaRequest {
    let message_name = format!("Order{next}");
    let message = DescriptorProto {
        name: Some(message_name.clone()),
        ..Default::default()
    };
    let file = FileDescriptorProto {
        name: Some("order.proto".to_owned()),
        message_type: vec![message],
        ..Default::default()
    };
    let descriptor_set = FileDescriptorSet { file: vec![file] }
        .encode_to_vec()
        .into();
    v1::UpdateSchemaRequest {
        topic: TOPIC.to_owned(),
        schema: Some(v1::Schema {
            descriptor_set,
            message_name,
            ..Default::default()
        }),
        config: Some(v1::SchemaConfig {
            validation: v1::ValidationMode::Count.into(),
            allow_unknown_fields: None,
        }),
        replace: true,
        ..Default::default()
    }
}

fn about_schemas(call: &str, next: u64) -> Vec<u8> {
    let (topic, topic_id) = (TOPIC.to_owned(), None);
    match call {
        "UpdateSchema" => framed(&another_schema(next)),
        "GetSchema" => framed(&v1::GetSchemaRequest {
            topic,
            with_text: true,
            with_stats: true,
            ..Default::default()
        }),
        "ListSchemaVersions" => framed(&v1::ListSchemaVersionsRequest { topic, topic_id }),
        "DeleteSchema" => framed(&v1::DeleteSchemaRequest {
            topic,
            topic_id,
            force: false,
            protect_queues: false,
        }),
        "DecodeValues" => framed(&v1::DecodeValuesRequest {
            topic,
            topic_id,
            values: vec!["".into()],
            ..Default::default()
        }),
        _ => framed(&()),
    }
}

fn about_cluster(call: &str, next: u64) -> Vec<u8> {
    match call {
        // Each holds what no other has room for, so that only taking it back does no harm: another test drains.
        "DrainNode" => framed(&v1::DrainNodeRequest {
            node_id: next,
            undo: true,
        }),
        // One that holds a replica is not taken out: another test removes.
        "RemoveNode" => framed(&v1::RemoveNodeRequest {
            node_id: next,
            force: false,
        }),
        "TransferLeadership" => framed(&v1::TransferLeadershipRequest {
            topic: TOPIC.to_owned(),
            partition: 0,
            node_id: next,
            topic_id: None,
        }),
        _ => framed(&()),
    }
}

fn between_nodes(call: &str, next: u64, topic_id: u64) -> Vec<u8> {
    let topic = TOPIC.to_owned();
    let read = |question| ReadRequest {
        topic: TOPIC.to_owned(),
        partition: 0,
        question: Some(question),
        topic_id,
    };
    match call {
        // It has the name of a node that lives, which is asked: nobody is to come.
        "Join" => framed(&JoinRequest {
            node: Some(CatalogNode {
                name: format!("node{next}"),
                address: "127.0.0.1:1".to_owned(),
                peer_address: "127.0.0.1:2".to_owned(),
                version: "1".to_owned(),
                protocol: kelda_server::machine::protocol::PROTOCOL,
                ..Default::default()
            }),
            ..Default::default()
        }),
        "ChangeCatalog" => framed(&ChangeCatalogRequest {
            command: change(topic, topic_id, next).encode_to_vec().into(),
        }),
        "Forward" => framed(&ForwardRequest {
            appends: vec![produce(Some(0))],
            ..Default::default()
        }),
        // For records that never come.
        "Read" => framed(&read(read_request::Question::Wait(read_request::Wait {
            offset: i64::MAX,
            end_bytes: 0,
            wait_ms_max: 60_000,
            log_start_offset: None,
        }))),
        "ReadEach" => framed(&ReadEachRequest {
            request: Some(read(read_request::Question::Start(
                v1::StartPosition::latest(),
            ))),
            partitions: (0..PARTITIONS).collect(),
        }),
        "Trim" => framed(&TrimRequest {
            topic,
            partition: 0,
            before_offset: None,
            topic_id,
        }),
        // The caller is left out, and added again.
        "LeftOut" => framed(&LeftOutRequest {
            group: GROUP,
            damaged: true,
        }),
        "HandOver" => framed(&HandOverRequest {
            topic,
            partition: 0,
            to: next,
            topic_id: Some(topic_id),
        }),
        "Raft" => framed(&RaftRequest {
            group: GROUP,
            message: Some(raft_request::Message::Lead(raft_request::Lead {})),
            ..Default::default()
        }),
        _ => framed(&()),
    }
}

fn produce(partition: Option<i32>) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition,
        payload: payload::records(vec![record("given up")]),
        ..Default::default()
    }
}

/// Not the one that the topic has.
fn another_config(next: u64) -> v1::TopicConfig {
    v1::TopicConfig {
        retention_ms: Some(1_000_000_000 + next.cast_signed()),
        ..Default::default()
    }
}

fn change(name: String, topic_id: u64, next: u64) -> CatalogCommand {
    let update = catalog_command::UpdateTopic {
        name,
        topic_id,
        config: Some(another_config(next)),
        ..Default::default()
    };
    CatalogCommand {
        time_ms: 0,
        command: Some(catalog_command::Command::UpdateTopic(update)),
    }
}

/// A message as gRPC sends it.
pub(super) fn framed(message: &impl Message) -> Vec<u8> {
    let message = message.encode_to_vec();
    let length = u32::try_from(message.len()).expect("small").to_be_bytes();
    [&[0][..], &length, &message].concat()
}

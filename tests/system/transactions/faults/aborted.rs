//! Redpanda 3036 and 7819: aborted records showed in some ways of reading.

use std::fmt::Debug;

use bytes::Bytes;
use kelda_proto::v1::{
    self, ErrorReason, GroupMode, RecordFormat, subscribe_request::Message,
    table_service_client::TableServiceClient, transact_condition::Condition,
};
use support::{
    TestNode, assert_refused,
    kafka::{self, Kafka},
    queue::topics,
    reader,
    wait::{eventually, soon},
};
use tokio_stream::StreamExt as _;
use tonic::{Code, Response, Status, Streaming};

use crate::transactions::{
    fixtures::{append, appending, transact},
    kafka::{TOPIC, writer::Writer},
};

/// The values of committed records, which are also their keys.
const FIRST: &str = "committed-first";
const LAST: &str = "committed-last";
/// The value of aborted and undecided records.
const HIDDEN: &str = "never-committed";

/// The text of a message has its keys and values, also those in uncompressed batches.
#[track_caller]
fn assert_only_committed(read: &impl Debug) {
    let text = format!("{read:?}");
    assert!(
        text.contains(FIRST) && text.contains(LAST) && !text.contains(HIDDEN),
        "{text}"
    );
}

/// The messages of a stream, up to the last committed record.
async fn until_last<T: Debug>(opened: Result<Response<Streaming<T>>, Status>) -> Vec<T> {
    let (mut stream, mut messages) = (opened.unwrap().into_inner(), Vec::new());
    while !format!("{messages:?}").contains(LAST) {
        messages.push(soon("a message", stream.message()).await.unwrap().unwrap());
    }
    messages
}

fn put(key: &'static str, value: &str) -> v1::TransactAppend {
    let mut append = append(TOPIC, 0, &[value]);
    append.records[0].key = Some(key.into());
    append
}

/// The topic stages the records, while another one refuses the transaction.
async fn abort(node: &TestNode) {
    let mut request = appending([FIRST, LAST, HIDDEN].map(|key| put(key, HIDDEN)));
    // Without a condition of its own, the topic would wait for the other one.
    request.conditions.push(v1::TransactCondition {
        topic: TOPIC.to_owned(),
        key: Some(HIDDEN.into()),
        condition: Some(Condition::IfAbsent(true)),
        ..Default::default()
    });
    request.conditions.push(v1::TransactCondition {
        topic: "empty".to_owned(),
        partition: Some(0),
        condition: Some(Condition::IfEndOffset(1)),
        ..Default::default()
    });
    let status = transact(&node.channel, request).await.unwrap_err();
    assert_refused(&status, Code::Aborted, ErrorReason::ExpectedOffsetMismatch);
}

async fn read_log(node: &TestNode) {
    for (format, filter) in [
        (RecordFormat::Unspecified, ""),
        (RecordFormat::Batches, ""),
        (RecordFormat::Unspecified, "true"),
    ] {
        let (topic, format, filter) = (TOPIC.to_owned(), format.into(), filter.to_owned());
        let consume = v1::ConsumeRequest {
            format,
            filter: filter.clone(),
            ..reader::to_end(TOPIC)
        };
        assert_only_committed(&until_last(node.consume().consume(consume).await).await);
        let fetch = v1::FetchRequest {
            topic,
            format,
            filter,
            ..Default::default()
        };
        let fetched = node.consume().fetch(fetch).await.unwrap().into_inner();
        assert_eq!((fetched.next_offset, fetched.end_offset), (2, 2));
        assert_only_committed(&fetched);
    }
    let mut single = Vec::new();
    for offset in 0..3 {
        let request = v1::GetRecordRequest {
            topic: TOPIC.to_owned(),
            offset,
            ..Default::default()
        };
        single.push(node.consume().get_record(request).await);
    }
    assert_only_committed(&single);
    assert_only_committed(&kafka::records(
        &Kafka::to(node).await.fetch(TOPIC, 0, 0).await,
    ));
    assert_only_committed(&node.get(&format!("/topics/{TOPIC}")).await.text());
}

async fn read_in_groups(node: &TestNode) {
    let mut service = node.consume();
    for mode in [GroupMode::Log, GroupMode::Queue, GroupMode::QueueByKey] {
        let hello = v1::SubscribeHello {
            group: format!("{mode:?}"),
            topics: topics(),
            mode: mode.into(),
            ..Default::default()
        };
        let credit = v1::Credit {
            records: 100,
            bytes: 1 << 20,
        };
        let requests = [Message::Hello(hello), Message::Credit(credit)]
            .map(|it| v1::SubscribeRequest { message: Some(it) });
        let requests = tokio_stream::iter(requests).chain(tokio_stream::pending());
        assert_only_committed(&until_last(service.subscribe(requests).await).await);
    }
    let receive = || support::queue::receive(&node.channel, "receivers");
    assert_only_committed(&[receive().await, receive().await]);
}

async fn read_keys(node: &TestNode) {
    let (mut service, topic) = (TableServiceClient::new(node.channel.clone()), || {
        TOPIC.to_owned()
    });
    let keys = [FIRST, LAST, HIDDEN].map(Bytes::from).to_vec();
    let mut revisions = Vec::new();
    for key in keys.iter().cloned().map(Some) {
        let request = v1::ListKeyRevisionsRequest {
            topic: topic(),
            key,
            ..Default::default()
        };
        revisions.extend(
            service
                .list_key_revisions(request)
                .await
                .unwrap()
                .into_inner()
                .entries,
        );
    }
    assert_only_committed(&revisions);
    let get = v1::BatchGetKeysRequest {
        topic: topic(),
        keys,
        topic_id: None,
    };
    assert_only_committed(&service.batch_get_keys(get).await);
    let list = v1::ListKeysRequest {
        topic: topic(),
        ..Default::default()
    };
    assert_only_committed(&service.list_keys(list).await);
    let watch = v1::WatchKeysRequest {
        topic: topic(),
        ..Default::default()
    };
    assert_only_committed(&until_last(service.watch_keys(watch).await).await);
}

async fn compact(node: &TestNode) {
    let request = v1::CompactTopicRequest {
        topic: TOPIC.to_owned(),
        ..Default::default()
    };
    eventually("the records are in a base", || async {
        let mut service = TableServiceClient::new(node.channel.clone());
        let state = service
            .compact_topic(request.clone())
            .await
            .unwrap()
            .into_inner();
        (state.partitions[0].compacted_offset == 2).then_some(())
    })
    .await;
}

#[tokio::test]
async fn no_way_of_reading_shows_aborted_or_undecided_records() {
    Box::pin(read_in_all_ways(false)).await;
}

#[tokio::test]
async fn compaction_carries_no_aborted_or_undecided_record() {
    Box::pin(read_in_all_ways(true)).await;
}

/// From memory, and after a restart from the disk.
async fn read_in_all_ways(is_compacted: bool) {
    let directory = tempfile::tempdir().unwrap();
    let start = || kafka::node_with(support::config(Some(directory.path())));
    let (node, kafka) = start().await;
    node.create_topic(TOPIC, 1).await;
    node.create_topic("empty", 1).await;
    // This transaction stays open to the end.
    Writer::start(kafka).await.write(0, HIDDEN).await;
    let update = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        config: Some(v1::TopicConfig {
            compact: Some(true),
            key_index: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    };
    node.topics().update_topic(update).await.unwrap();
    for value in [FIRST, LAST] {
        abort(&node).await;
        transact(&node.channel, appending([put(value, value)]))
            .await
            .unwrap();
    }
    abort(&node).await;
    read_log(&node).await;
    read_keys(&node).await;

    node.node.shutdown().await;
    // The aborted bytes are in the log, since only they have this text as a key and a value.
    let aborted = prost::Message::encode_to_vec(&put(HIDDEN, HIDDEN).records[0]);
    support::files::find(directory.path(), &aborted);
    let (node, _) = start().await;
    if is_compacted {
        compact(&node).await;
    }
    read_log(&node).await;
    read_keys(&node).await;
    read_in_groups(&node).await;
    assert_eq!(node.metric("kelda_partition_stages").await, Some(1.0));
}

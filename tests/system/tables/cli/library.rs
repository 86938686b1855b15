//! Keys, watches, local tables and readers of the Rust library.

use std::{net::SocketAddr, sync::mpsc};

use futures::{TryStreamExt as _, future::join_all};
use kelda_client::{
    Checkpoint, Client, Condition, Error, KeyEvent, KeyEvents, Kv, Options, RecordValue as _,
};
use kelda_proto::v1::{self, ErrorReason, PartitionTrim, TopicConfig};
use support::{
    TestNode,
    cluster::Cluster,
    secure::SecureNode,
    wait::{eventually, soon},
};

use crate::tables::fixtures::{TOPIC, compact, compacted, create, indexed, keyed, produce};

async fn connect(addresses: &[SocketAddr]) -> Client {
    let options = Options {
        servers: addresses.iter().map(ToString::to_string).collect(),
        ..Options::default()
    };
    Client::connect(options).await.unwrap()
}

async fn create_with(client: &Client, config: TopicConfig) {
    let request = v1::CreateTopicRequest {
        name: TOPIC.into(),
        config: Some(config),
        ..Default::default()
    };
    client.topics().create(request).await.unwrap();
}

async fn next_value(events: &mut KeyEvents) -> String {
    match soon("an event", events.try_next()).await.unwrap() {
        Some(KeyEvent::Entry(it)) => it.record.text().unwrap().to_owned(),
        other => format!("{:?}", other.unwrap()),
    }
}

async fn raise(kv: &Kv, mut times: u32) {
    while times > 0 {
        let seen = kv.get("n").await.unwrap().unwrap();
        let count: u32 = seen.record.text().unwrap().parse().unwrap();
        let condition = Condition::IfRevision(seen.revision);
        match kv.put("n", (count + 1).to_string(), condition).await {
            Ok(_) => times -= 1,
            Err(error) => assert!(error.revision() > Some(seen.revision), "{error}"),
        }
    }
}

#[tokio::test]
async fn writers_a_watch_and_a_table_outlast_their_leader() {
    let mut cluster = Cluster::start(3).await;
    let client = connect(&cluster.addresses()).await;
    create_with(&client, indexed()).await;
    let (kv, table) = (client.kv(TOPIC), client.table(TOPIC).await.unwrap());
    let mut events = kv.watch("n").await.unwrap();
    assert_eq!(next_value(&mut events).await, "Current");
    assert_eq!(kv.put("n", "0", Condition::IfAbsent).await, Ok(0));
    let leader = cluster.leader(TOPIC, 0, None).await;
    let watching = async {
        for count in 0..=40 {
            assert_eq!(next_value(&mut events).await, count.to_string());
            if count == 5 {
                cluster.nodes()[leader].kill();
            }
        }
    };
    tokio::join!(watching, join_all((0..4).map(|_| raise(&kv, 10))));
    soon("the table", table.sync()).await.unwrap();
    assert_eq!(table.get("n").unwrap().unwrap().record.text(), Ok("40"));
    drop(cluster);
    eventually("the table notices", || async {
        (!table.is_current()).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_reader_hears_of_the_deletions_that_it_has_missed_and_of_no_others() {
    let node = TestNode::ephemeral().await;
    let config = TopicConfig {
        tombstone_retention_ms: Some(0),
        ..compacted()
    };
    create(&node.channel, 1, config).await;
    let client = connect(&[node.node.address()]).await;
    let after_one_record = async || -> Checkpoint {
        let request = v1::ConsumeRequest {
            topic: TOPIC.into(),
            ..Default::default()
        };
        let mut reader = client.reader(request).await.unwrap();
        reader.try_next().await.unwrap();
        reader.checkpoint().to_string().parse().unwrap()
    };
    let records = [
        ("a", Some("1")),
        ("b", Some("1")),
        ("a", None),
        ("c", Some("1")),
    ];
    produce(&node.channel, records.map(|it| keyed(it.0, it.1)))
        .await
        .unwrap();
    let early = after_one_record().await;
    eventually("the tombstone goes", || async {
        (compact(&node.channel).await[0].tombstone_horizon > 0).then_some(())
    })
    .await;
    let late = after_one_record().await;

    let (gaps, heard) = mpsc::sync_channel(8);
    let offsets = async |request| -> Result<Vec<u64>, Error> {
        let (reader, gaps) = (client.reader(request).await?, gaps.clone());
        let reader = reader.on_gap(move |it| gaps.send(it.deletions_missed()).unwrap());
        reader.map_ok(|it| it.offset).try_collect().await
    };
    assert_eq!(offsets(late.request(TOPIC)).await, Ok(vec![3]));
    let mut request = early.request(TOPIC);
    let error = offsets(request.clone()).await.unwrap_err();
    assert_eq!(error.reason(), Some(ErrorReason::DeletionsMissed));
    request.set_on_out_of_range(v1::OutOfRangePolicy::Earliest);
    assert_eq!(offsets(request).await, Ok(vec![1, 3]));
    assert_eq!(Vec::from_iter(heard.try_iter()), [true]);
}

#[tokio::test]
async fn a_table_with_only_the_consume_grant_follows_deletions_and_trims() {
    let node = SecureNode::start().await;
    let admin = node.secrets.admin().client(node.address()).await;
    create_with(&admin, compacted()).await;
    let consume = v1::Permission {
        operation: v1::Operation::Consume.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: TOPIC.into(),
        prefix: false,
    };
    let token = node.token("cache", vec![consume]).await;
    let client = node.secrets.bearer(&token).client(node.address()).await;
    let table = client.table(TOPIC).await.unwrap();

    let producer = admin.producer(TOPIC, Default::default()).await.unwrap();
    let keyless = producer.post(&support::record("v")).await.unwrap_err();
    assert_eq!(keyless.reason(), Some(ErrorReason::KeyRequired));
    for (key, value) in [
        ("a", Some("1")),
        ("b", Some("1")),
        ("", Some("")),
        ("b", None),
    ] {
        producer.post(&keyed(key, value)).await.unwrap();
    }
    producer.close().await.unwrap();
    soon("the records", table.sync()).await.unwrap();
    assert_eq!((table.size(), table.is_current()), (Ok(2), true));

    let trim = vec![PartitionTrim::before(0, 1)];
    admin.topics().delete_records(TOPIC, trim).await.unwrap();
    soon("the trim", table.sync()).await.unwrap();
    assert_eq!((table.size(), table.get("a")), (Ok(1), Ok(None)));

    admin.topics().delete(TOPIC).await.unwrap();
    let error = eventually("the table ends", || async { table.size().err() }).await;
    assert_eq!(error.reason(), Some(ErrorReason::UnknownTopic));
}

//! A program of the release 0388e2d. It never changes, and must compile and pass with every later library.
//!
//! It names every field and variant of the exhaustive types, so that an addition breaks it too.

mod groups;
mod shapes;

use std::future::poll_fn;
use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::TryStreamExt as _;
use kelda_client::v1::{self, Compression, ErrorReason, LogRecord, StartPosition};
use kelda_client::{
    Client, Cluster, Code, Delivery, Error, Event, Gap, Position, Producer, ProducerOptions,
};
use kelda_client::{ProducerService, Reader, Record, RecordPosition, Summary, Topics};
use tower_service::Service as _;

const KEY: &str = "otto";
/// The partition of the key, among three.
const PARTITION: u32 = 2;
const MINUTE: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let topic = &format!("rust-release-{}", now_ms());
    let options = shapes::options(std::env::var("KELDA_SERVER").expect("a broker"));
    shapes::without_a_broker(&options).await?;
    let client = &Client::connect(options).await?;
    assert_eq!(client.options().channels, 1);
    topics(&client.topics(), topic).await?;
    produce(client, topic).await?;
    let position = read(client, topic).await?;
    let group = groups::all(client, topic).await?;
    resume(client, topic, &position, &group).await?;
    trim(client, topic).await?;
    cluster(&client.cluster(), topic).await?;
    stubs(client, topic).await?;
    client.topics().delete(topic).await?;
    println!("the program of 0388e2d has passed");
    Ok(())
}

fn now_ms() -> i64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("after 1970")
        .as_millis() as i64
}

fn record(offset: u64) -> LogRecord {
    LogRecord {
        key: Some(KEY.into()),
        value: Some(offset.to_string().repeat(400).into()),
        headers: vec![v1::Header {
            key: "h".into(),
            value: "v".into(),
            ..Default::default()
        }],
        timestamp_ms: Some(1_800_000_000_000 + offset as i64),
        ..Default::default()
    }
}

async fn topics(topics: &Topics, name: &str) -> Result<(), Error> {
    let create = v1::CreateTopicRequest {
        name: name.into(),
        partition_count: 2,
        ..Default::default()
    };
    let id = topics.create(create.clone()).await?.id;
    assert_eq!(topics.add_partitions(name, 3).await?.partition_count, 3);
    let config = Some(v1::TopicConfig {
        retention_bytes: Some(1 << 30),
        ..Default::default()
    });
    let mut update = v1::UpdateTopicRequest {
        name: name.into(),
        config,
        ..Default::default()
    };
    update
        .update_mask
        .get_or_insert_default()
        .paths
        .push("retention_bytes".into());
    topics.update(update).await?;
    assert_eq!(
        topics
            .get(name)
            .await?
            .config
            .and_then(|it| it.retention_bytes),
        Some(1 << 30)
    );
    assert_eq!(topics.list(name).await?[0].id, id);
    let error = topics.create(create).await.expect_err("it exists");
    assert_eq!(
        (error.code(), error.reason()),
        (Code::AlreadyExists, Some(ErrorReason::TopicExists))
    );
    assert_eq!(
        (error.reason_name(), error.retryable(), error.retry_after()),
        (Some("TOPIC_EXISTS"), false, None)
    );
    assert_eq!(shapes::describe(&error), name);
    Ok(())
}

async fn produce(client: &Client, topic: &str) -> Result<(), Error> {
    for (offset, compression) in (0..).zip([
        Compression::None,
        Compression::Lz4,
        Compression::Zstd,
        Compression::Gzip,
    ]) {
        let producer: Producer = client
            .producer(topic, shapes::producer_options(compression))
            .await?;
        let delivery: Delivery = producer.send(record(offset)).await?;
        producer.flush().await?;
        assert_eq!(
            delivery.await?,
            RecordPosition {
                partition: PARTITION,
                offset: Some(offset)
            }
        );
        let Summary {
            sent,
            acknowledged,
            duplicates: _,
            failed,
            first_error,
            throttled: _,
        } = producer.close().await?;
        assert_eq!((sent, acknowledged, failed, first_error), (1, 1, 0, None));
    }
    Ok(())
}

fn from(topic: &str, start: StartPosition) -> v1::ConsumeRequest {
    let start = v1::PartitionStart {
        partition: PARTITION as i32,
        start: Some(start),
        ..Default::default()
    };
    v1::ConsumeRequest {
        topic: topic.into(),
        partitions: vec![start],
        ..Default::default()
    }
}

async fn offsets(reader: Reader) -> Result<Vec<u64>, Error> {
    reader.map_ok(|read| read.offset).try_collect().await
}

async fn read(client: &Client, topic: &str) -> Result<Position, Error> {
    let mut reader = client
        .reader(v1::ConsumeRequest {
            topic: topic.into(),
            ..Default::default()
        })
        .await?;
    for offset in 0..4 {
        assert_eq!(
            reader.try_next().await?,
            Some(Record {
                partition: PARTITION,
                offset,
                record: record(offset)
            })
        );
    }
    assert_eq!(reader.try_next().await?, None);
    let position: Position = reader.position().to_string().parse()?;
    assert_eq!(
        position,
        Position {
            topic_id: position.topic_id,
            offsets: [(0, 0), (1, 0), (2, 4)].into()
        }
    );
    assert_eq!(
        offsets(
            client
                .reader(from(topic, StartPosition::at_time_ms(1_800_000_000_003)))
                .await?
        )
        .await?,
        [3]
    );

    let mut consumer = client.consume(from(topic, StartPosition::at(2))).await?;
    let mut seen = Vec::new();
    while let Some(event) = consumer.next().await? {
        seen.extend(shapes::offsets(event));
    }
    assert_eq!(seen, [2, 3]);
    assert_eq!(
        (
            consumer.positions()[0].next_offset,
            consumer.position().offsets[&PARTITION]
        ),
        (4, 4)
    );
    assert_eq!(consumer.throttled(), Duration::ZERO);
    let at_the_end = client.consume(from(topic, StartPosition::latest())).await?;
    let events: Vec<_> = at_the_end.into_stream().try_collect().await?;
    assert!(
        matches!(events.last(), Some(Event::End { .. })),
        "{events:?}"
    );
    assert_eq!(
        client
            .topics()
            .list_offsets(topic, &[PARTITION], StartPosition::latest())
            .await?[0]
            .offset,
        4
    );
    Ok(position)
}

async fn resume(
    client: &Client,
    topic: &str,
    position: &Position,
    group: &str,
) -> Result<(), Error> {
    let mut reader = client
        .reader(v1::ConsumeRequest {
            follow: true,
            ..position.request(topic)
        })
        .await?;
    let redrive = v1::RedriveDeadLettersRequest {
        group: group.into(),
        ..Default::default()
    };
    assert_eq!(
        client
            .groups()
            .redrive_dead_letters(redrive)
            .await?
            .redriven_count,
        1
    );
    assert_eq!(
        reader.try_next().await?.map(|read| read.record.value),
        Some(record(1).value)
    );

    let producer = Arc::new(client.producer(topic, ProducerOptions::default()).await?);
    let mut service = ProducerService::new(Arc::clone(&producer));
    poll_fn(|context| service.poll_ready(context)).await?;
    assert_eq!(service.call(record(5)).await?.offset, Some(5));
    producer.post(&record(6)).await?;
    let later = LogRecord {
        deliver_at_ms: Some(now_ms() + 3_600_000),
        ttl_ms: Some(7_200_000),
        ..Default::default()
    };
    assert_eq!(producer.send_to(0, later).await?.await?.partition, 0);
    assert_eq!(producer.close_within(MINUTE).await?, producer.summary());
    let cancel = v1::CancelScheduledRequest {
        group: group.into(),
        topic: topic.into(),
        ..Default::default()
    };
    client.groups().cancel_scheduled(cancel).await
}

async fn trim(client: &Client, topic: &str) -> Result<(), Error> {
    let trims = vec![
        v1::PartitionTrim::before(PARTITION as i32, 4),
        v1::PartitionTrim::all(0),
    ];
    assert_eq!(client.topics().delete_records(topic, trims).await?.len(), 2);
    let mut request = from(topic, StartPosition::at(1));
    request.set_on_out_of_range(v1::OutOfRangePolicy::Earliest);
    let (sender, gaps) = mpsc::channel();
    let reader = client
        .reader(request)
        .await?
        .on_gap(move |gap| sender.send(gap).expect("it is awaited"));
    assert_eq!(offsets(reader).await?, [4, 5, 6]);
    assert_eq!(
        gaps.try_recv(),
        Ok(Gap {
            partition: PARTITION,
            from_offset: 1,
            to_offset: 4
        })
    );
    Ok(())
}

async fn cluster(cluster: &Cluster, topic: &str) -> Result<(), Error> {
    assert_eq!(
        cluster.status().await?.node.map(|node| node.id),
        Some(cluster.nodes().await?[0].id)
    );
    assert!(
        cluster.assignment_plan().await?.moves.is_empty()
            && cluster.rebalance().await?.moves.is_empty()
    );
    let first = cluster
        .watch()
        .await?
        .message()
        .await?
        .and_then(|it| it.event);
    assert!(matches!(
        first,
        Some(v1::watch_cluster_response::Event::State(_))
    ));
    let (scope, kind) = (v1::QuotaScope::Topic.into(), v1::QuotaKind::BytesIn.into());
    let key = v1::QuotaKey {
        scope,
        name: Some(topic.into()),
        kind,
        ..Default::default()
    };
    let quota = v1::Quota {
        key: Some(key.clone()),
        per_second: 1 << 30,
        ..Default::default()
    };
    cluster.set_quota(quota.clone()).await?;
    assert!(
        cluster
            .quotas()
            .await?
            .iter()
            .any(|it| it.quota.as_ref() == Some(&quota))
    );
    cluster.delete_quota(key).await?;
    let node_id = 999;
    let transfer = v1::TransferLeadershipRequest {
        topic: topic.into(),
        node_id,
        ..Default::default()
    };
    for error in [
        cluster
            .drain_node(v1::DrainNodeRequest {
                node_id,
                ..Default::default()
            })
            .await
            .err(),
        cluster
            .remove_node(v1::RemoveNodeRequest {
                node_id,
                ..Default::default()
            })
            .await
            .err(),
        cluster.transfer_leadership(transfer).await.err(),
    ] {
        assert_eq!(
            error.and_then(|it| it.reason()),
            Some(ErrorReason::UnknownNode)
        );
    }
    Ok(())
}

async fn stubs(client: &Client, topic: &str) -> Result<(), Error> {
    let payload = kelda_proto::payload::records(vec![record(0)]);
    let produce = v1::ProduceRequest {
        topic: topic.into(),
        partition: Some(1),
        payload,
        ..Default::default()
    };
    assert_eq!(
        client
            .produce_service()
            .produce(produce)
            .await?
            .get_ref()
            .partitions[0]
            .base_offset,
        Some(0)
    );
    let get = v1::GetRecordRequest {
        topic: topic.into(),
        partition: 1,
        ..Default::default()
    };
    let stored = client
        .consume_service()
        .get_record(get)
        .await?
        .into_inner()
        .record;
    assert_eq!(stored.and_then(|it| it.record), Some(record(0)));
    let mut topics: v1::topic_service_client::TopicServiceClient<kelda_client::Channel> =
        client.topic_service();
    assert!(
        !topics
            .list_topics(v1::ListTopicsRequest::default())
            .await?
            .get_ref()
            .topics
            .is_empty()
    );
    assert!(
        !client
            .group_service()
            .list_groups(v1::ListGroupsRequest::default())
            .await?
            .get_ref()
            .groups
            .is_empty()
    );
    assert!(
        client
            .cluster_service()
            .get_status(v1::GetStatusRequest::default())
            .await?
            .get_ref()
            .ready
    );
    Ok(())
}

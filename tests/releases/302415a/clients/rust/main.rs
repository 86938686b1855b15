//! A program of the release 302415a. It never changes, and must compile and pass with every later library.
//!
//! It uses every type that has had another name since.
#![allow(deprecated, reason = "these are the names of that release")]

use std::time::{SystemTime, UNIX_EPOCH};

use futures::StreamExt as _;
use kelda_client::v1::consume_response::{self, End, Gap, Heartbeat, Records, Started};
use kelda_client::v1::produce_stream_request::{self, Append, Hello};
use kelda_client::v1::produce_stream_response::{self, Ack, Welcome, ack};
use kelda_client::v1::{self, Compression, Partition, PartitionPlace, Record};
use kelda_client::{Client, Error, Event, Options, ProducerOptions};
use kelda_proto::{batch, limits};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let servers = vec![std::env::var("KELDA_SERVER").expect("a broker")];
    let client = Client::connect(Options {
        servers,
        ..Default::default()
    })
    .await?;
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("after 1970");
    let topic = format!("rust-first-release-{}", now.as_millis());
    client
        .topics()
        .create(v1::CreateTopicRequest {
            name: topic.clone(),
            ..Default::default()
        })
        .await?;

    let record = Record {
        key: Some("invoice-1".into()),
        value: Some("paid".into()),
        ..Default::default()
    };
    let producer = client.producer(&topic, ProducerOptions::default()).await?;
    assert_eq!(producer.send(record.clone()).await?.await?.offset, Some(0));
    assert_eq!(producer.close().await?.acknowledged, 1);
    let packed = batch::pack(&[record.clone()], Compression::Zstd)?;
    assert_eq!(
        batch::unpack(&packed, limits::DECOMPRESSED_BYTES_MAX)?,
        [record.clone()]
    );

    let request = v1::ConsumeRequest {
        topic: topic.clone(),
        ..Default::default()
    };
    let Some(Event::Records { records, .. }) =
        client.consume(request.clone()).await?.next().await?
    else {
        panic!("the record is missing");
    };
    let read: &Record = &records[0].record;
    assert_eq!((&read.key, &read.value), (&record.key, &record.value));
    let partitions: Vec<Partition> = client.topics().get(&topic).await?.partitions;
    assert_eq!(partitions[0].partition, 0);

    consume(&client, request).await?;
    produce(&client, &topic).await?;
    watch(&client, &topic).await?;
    client.topics().delete(&topic).await?;
    println!("the program of 302415a has passed");
    Ok(())
}

async fn consume(client: &Client, request: v1::ConsumeRequest) -> Result<(), Error> {
    use consume_response::Event;
    let mut stream = client
        .consume_service()
        .consume(request)
        .await?
        .into_inner();
    let mut seen = Vec::new();
    while let Some(response) = stream.message().await? {
        match response.event {
            Some(Event::Started(Started { positions, .. })) => {
                seen.push(("started", positions[0].next_offset))
            }
            Some(Event::Records(Records { next_offset, .. })) => {
                seen.push(("records", next_offset))
            }
            Some(Event::Gap(Gap { to_offset, .. })) => seen.push(("gap", to_offset)),
            Some(Event::End(End { positions, .. })) => seen.push(("end", positions[0].next_offset)),
            Some(Event::Heartbeat(Heartbeat { .. })) => {}
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(seen, [("started", 0), ("records", 1), ("end", 1)]);
    Ok(())
}

/// An append without records is refused in its ack.
async fn produce(client: &Client, topic: &str) -> Result<(), Error> {
    use produce_stream_response::Message;
    let messages = [
        produce_stream_request::Message::Hello(Hello {
            topic: topic.into(),
            ..Default::default()
        }),
        produce_stream_request::Message::Append(Append {
            correlation_id: 7,
            ..Default::default()
        }),
    ];
    let requests = futures::stream::iter(messages).map(|message| v1::ProduceStreamRequest {
        message: Some(message),
    });
    let mut stream = client
        .produce_service()
        .produce_stream(requests)
        .await?
        .into_inner();
    let welcome = stream.message().await?.and_then(|it| it.message);
    assert!(
        matches!(
            welcome,
            Some(Message::Welcome(Welcome {
                partition_count: 1,
                ..
            }))
        ),
        "{welcome:?}"
    );
    let answer = stream.message().await?.and_then(|it| it.message);
    let Some(Message::Ack(Ack {
        correlation_id: 7,
        result: Some(ack::Result::Error(error)),
        ..
    })) = answer
    else {
        panic!("{answer:?}");
    };
    let error: v1::Error = error;
    assert_eq!(
        Error::from(error).reason(),
        Some(v1::ErrorReason::InvalidField)
    );
    Ok(())
}

async fn watch(client: &Client, topic: &str) -> Result<(), Error> {
    let mut stream = client
        .cluster_service()
        .watch_cluster(v1::WatchClusterRequest::default())
        .await?
        .into_inner();
    let Some(v1::watch_cluster_response::Event::State(state)) =
        stream.message().await?.and_then(|it| it.event)
    else {
        panic!("a watch begins with the state");
    };
    assert!(
        state
            .partitions
            .iter()
            .any(|place: &PartitionPlace| place.topic == topic)
    );
    Ok(())
}

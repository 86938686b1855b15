//! Programs of the first release, 0.1: served on the legacy port, refused on the ordinary one.

mod calls;
mod limits;
mod ordinary_port;
mod produce_stream;
mod reads;
mod web;

use std::{collections::HashMap, net::SocketAddr};

use kelda_legacy::old::{
    self,
    cluster_service_client::ClusterServiceClient,
    consume_service_client::ConsumeServiceClient,
    produce_service_client::ProduceServiceClient,
    produce_stream_request::{Append, Hello, Message as Sent},
    produce_stream_response::{Message as Got, Welcome, ack},
    topic_service_client::TopicServiceClient,
};
use kelda_proto::{batch, v1};
use kelda_server::config::Config;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};
use tonic_types::StatusExt as _;

use support::{TestNode, config, connect, wait::soon};

const TOPIC: &str = "orders";
/// Today's compressions with their old numbers.
const CODECS: [(v1::Compression, i32); 4] = [
    (v1::Compression::None, 0),
    (v1::Compression::Lz4, 1),
    (v1::Compression::Zstd, 2),
    (v1::Compression::Gzip, 3),
];

/// A node with the topic `orders` of one partition, and an old client of its legacy port.
async fn start() -> (TestNode, Old) {
    start_with(config(None)).await
}

async fn start_with(config: Config) -> (TestNode, Old) {
    let legacy_port = Some(0);
    let node = TestNode::start(Config {
        legacy_port,
        ..config
    })
    .await;
    node.create_topic(TOPIC, 1).await;
    let old = Old(connect(legacy_address(&node)).await);
    (node, old)
}

fn legacy_address(node: &TestNode) -> SocketAddr {
    node.node
        .server()
        .legacy_address()
        .expect("it has the port")
}

/// A client with stubs of the old protos.
struct Old(Channel);

impl Old {
    fn topics(&self) -> TopicServiceClient<Channel> {
        TopicServiceClient::new(self.0.clone())
    }

    fn cluster(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.0.clone())
    }

    async fn produce(&self, request: old::ProduceRequest) -> Result<old::PartitionAck, Status> {
        let produced = ProduceServiceClient::new(self.0.clone())
            .produce(request)
            .await?;
        Ok(produced.into_inner().partitions.remove(0))
    }

    async fn fetch(
        &self,
        offset: i64,
        format: old::RecordFormat,
    ) -> Result<old::FetchResponse, Status> {
        let request = old::FetchRequest {
            topic: TOPIC.to_owned(),
            offset,
            format: format.into(),
            ..Default::default()
        };
        let fetched = ConsumeServiceClient::new(self.0.clone())
            .fetch(request)
            .await?;
        Ok(fetched.into_inner())
    }

    /// Follows all partitions, from after the message that says that the stream has started.
    async fn follow(&self) -> Streaming<old::ConsumeResponse> {
        let request = old::ConsumeRequest {
            topic: TOPIC.to_owned(),
            follow: true,
            format: old::RecordFormat::Batches.into(),
            ..Default::default()
        };
        let stream = ConsumeServiceClient::new(self.0.clone())
            .consume(request)
            .await;
        let mut stream = stream.expect("it opens").into_inner();
        let started = next(&mut stream).await.expect("open").event;
        assert!(matches!(
            started,
            Some(old::consume_response::Event::Started(_))
        ));
        stream
    }

    /// Answers with the new start of the log.
    async fn trim(&self, before_offset: i64) -> Result<i64, Status> {
        let request = old::DeleteRecordsRequest {
            topic: TOPIC.to_owned(),
            partitions: vec![old::PartitionTrim {
                partition: 0,
                before_offset,
            }],
        };
        let trimmed = self.topics().delete_records(request).await?;
        Ok(trimmed.into_inner().offsets[0].offset)
    }

    async fn stream(&self) -> Appends {
        let mut stream = self.silent_stream().await;
        stream.greet(hello("", 0)).await.expect("welcome");
        stream
    }

    /// A produce stream that has not sent its hello.
    async fn silent_stream(&self) -> Appends {
        let (sender, requests) = mpsc::channel(8);
        let mut service = ProduceServiceClient::new(self.0.clone());
        let answers = service.produce_stream(ReceiverStream::new(requests)).await;
        let answers = answers.expect("it opens").into_inner();
        Appends { sender, answers }
    }
}

fn hello(session_id: &str, session_epoch: i32) -> Hello {
    Hello {
        topic: TOPIC.to_owned(),
        session_id: session_id.to_owned(),
        session_epoch,
        ..Default::default()
    }
}

/// A produce stream.
struct Appends {
    sender: mpsc::Sender<old::ProduceStreamRequest>,
    answers: Streaming<old::ProduceStreamResponse>,
}

impl Appends {
    async fn greet(&mut self, hello: Hello) -> Result<Welcome, Status> {
        let message = Some(Sent::Hello(hello));
        // If the stream has ended, its status says why.
        let _ = self
            .sender
            .send(old::ProduceStreamRequest { message })
            .await;
        match next(&mut self.answers).await?.message {
            Some(Got::Welcome(welcome)) => Ok(welcome),
            other => panic!("not a welcome: {other:?}"),
        }
    }

    async fn send(&self, request: old::ProduceRequest) {
        let message = Some(Sent::Append(Append {
            partition: request.partition,
            records: request.records,
            batch: request.batch,
            sequence: request.session.map_or(0, |it| it.sequence),
            expected_offset: request.expected_offset,
            ..Default::default()
        }));
        let sent = self
            .sender
            .send(old::ProduceStreamRequest { message })
            .await;
        sent.expect("the stream is open");
    }

    /// The outcome in the next message, which must be an ack.
    async fn ack(&mut self) -> Result<ack::Result, Status> {
        match next(&mut self.answers).await?.message {
            Some(Got::Ack(ack)) => Ok(ack.result.expect("an outcome")),
            other => panic!("not an ack: {other:?}"),
        }
    }
}

async fn next<M>(stream: &mut Streaming<M>) -> Result<M, Status> {
    let message = soon("a message", stream.message()).await?;
    Ok(message.expect("the stream does not end with OK"))
}

fn record(key: Option<&[u8]>, value: Option<&[u8]>) -> old::Record {
    old::Record {
        key: key.map(|key| key.to_vec().into()),
        value: value.map(|value| value.to_vec().into()),
        ..Default::default()
    }
}

fn plain(records: Vec<old::Record>) -> old::ProduceRequest {
    old::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(0),
        records,
        ..Default::default()
    }
}

/// A batch of one record with the value `v`.
fn packed((compression, old_number): (v1::Compression, i32)) -> old::ProduceRequest {
    let packed = batch::pack(&[support::record("v")], compression).expect("packed");
    let batch = Some(old::RecordBatch {
        compression: old_number,
        record_count: packed.record_count,
        crc32c: packed.crc32c,
        records: packed.records,
    });
    old::ProduceRequest {
        batch,
        ..plain(vec![])
    }
}

#[track_caller]
fn assert_error(status: &Status, code: Code, reason: &str) -> HashMap<String, String> {
    let info = status.get_details_error_info().expect("it has a reason");
    assert_eq!((status.code(), &*info.reason), (code, reason), "{status:?}");
    info.metadata
}

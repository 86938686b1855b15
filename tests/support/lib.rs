//! What the tests share: a real node in this process, reached over real gRPC; clusters of processes, faults, and checkers.

pub mod appender;
pub mod calls;
pub mod checker;
pub mod cluster;
pub mod disk;
pub mod emulators;
pub mod faults;
pub mod files;
pub mod forward_proxy;
pub mod issuer;
pub mod kafka;
pub mod objects;
pub mod orders;
pub mod pages;
pub mod panics;
pub mod power;
pub mod process;
pub mod queue;
pub mod reader;
pub mod refusals;
pub mod releases;
pub mod rot;
pub mod seaweed;
pub mod secure;
pub mod transcript;
pub mod wait;
pub mod workloads;

use std::{net::SocketAddr, path::Path, time::Duration};

use kelda_proto::{
    payload,
    v1::{
        self, cluster_service_client::ClusterServiceClient,
        consume_service_client::ConsumeServiceClient, produce_service_client::ProduceServiceClient,
        topic_service_client::TopicServiceClient,
    },
};
use kelda_server::{config::Config, node::Node};
use tonic::{Code, Status, transport::Channel};
use tonic_types::StatusExt as _;

/// How long a condition may take to come true.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// The root of the repository.
pub fn root() -> &'static Path {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR"));
    tests.parent().expect("the tests are in the repository")
}

/// Says why a test does nothing on this machine. With `CI=true` that is a failure.
pub fn skip(reason: &str) {
    let is_ci = std::env::var("CI").is_ok_and(|it| it == "true");
    assert!(!is_ci, "the test cannot run: {reason}");
    println!("skipped: {reason}");
}

/// A node and a channel to it.
pub struct TestNode {
    pub node: Node,
    pub channel: Channel,
}

/// The configuration of a node in `directory`, or in memory.
pub fn config(directory: Option<&Path>) -> Config {
    Config {
        port: 0,
        workers: 2,
        data_dir: directory.map(Path::to_owned).into_iter().collect(),
        ephemeral: directory.is_none(),
        free_floor_bytes: 1 << 20,
        ..Config::default()
    }
}

impl TestNode {
    pub async fn start(config: Config) -> Self {
        panics::watch();
        let node = Node::start(config).await.expect("the node starts");
        let channel = connect(node.address()).await;
        Self { node, channel }
    }

    pub async fn ephemeral() -> Self {
        Self::start(config(None)).await
    }

    /// Stops the node and starts it again with another configuration, most often the same one.
    pub async fn restart(self, config: Config) -> Self {
        self.node.shutdown().await;
        Self::start(config).await
    }

    pub fn produce(&self) -> ProduceServiceClient<Channel> {
        ProduceServiceClient::new(self.channel.clone()).max_encoding_message_size(64 << 20)
    }

    pub fn consume(&self) -> ConsumeServiceClient<Channel> {
        consume_service(&self.channel)
    }

    pub fn topics(&self) -> TopicServiceClient<Channel> {
        TopicServiceClient::new(self.channel.clone())
    }

    pub fn cluster(&self) -> ClusterServiceClient<Channel> {
        ClusterServiceClient::new(self.channel.clone())
    }

    pub async fn create_topic(&self, name: &str, partition_count: i32) -> v1::Topic {
        let request = v1::CreateTopicRequest {
            name: name.to_owned(),
            partition_count,
            ..Default::default()
        };
        let response = self
            .topics()
            .create_topic(request)
            .await
            .expect("the topic is created");
        response.into_inner().topic.expect("the answer has a topic")
    }

    /// Produces values without keys to partition 0 and answers the first offset.
    pub async fn produce_values(&self, topic: &str, values: &[&str]) -> i64 {
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            partition: Some(0),
            payload: payload::records(values.iter().map(|value| record(value)).collect()),
            ..Default::default()
        };
        let response = self
            .produce()
            .produce(request)
            .await
            .expect("produced")
            .into_inner();
        let base_offset = response.partitions[0].base_offset;
        base_offset.expect("it is on the disk")
    }

    /// Produces one batch of records with these timestamps.
    pub async fn produce_at(&self, topic: &str, partition: i32, times: &[i64]) {
        let at = |timestamp_ms: &i64| v1::LogRecord {
            timestamp_ms: Some(*timestamp_ms),
            ..record("x")
        };
        let request = v1::ProduceRequest {
            topic: topic.to_owned(),
            partition: Some(partition),
            payload: payload::records(times.iter().map(at).collect()),
            ..Default::default()
        };
        self.produce().produce(request).await.expect("produced");
    }

    /// All values of a partition from an offset.
    pub async fn values(&self, topic: &str, partition: i32, mut offset: i64) -> Vec<String> {
        let mut values = Vec::new();
        loop {
            let request = v1::FetchRequest {
                topic: topic.to_owned(),
                partition,
                start: Some(v1::StartPosition::at(offset)),
                bytes_max: 1 << 20,
                ..Default::default()
            };
            let fetched = self
                .consume()
                .fetch(request)
                .await
                .expect("fetched")
                .into_inner();
            if fetched.next_offset == offset {
                return values;
            }
            for consumed in fetched.records {
                assert_eq!(consumed.offset, offset, "offsets are without gaps");
                offset += 1;
                let value = consumed
                    .record
                    .and_then(|record| record.value)
                    .unwrap_or_default();
                values.push(String::from_utf8_lossy(&value).into_owned());
            }
            assert_eq!(offset, fetched.next_offset);
        }
    }
}

pub fn consume_service(channel: &Channel) -> ConsumeServiceClient<Channel> {
    ConsumeServiceClient::new(channel.clone()).max_decoding_message_size(64 << 20)
}

pub async fn connect(address: SocketAddr) -> Channel {
    let endpoint =
        tonic::transport::Endpoint::from_shared(format!("http://{address}")).expect("an address");
    endpoint
        .connect()
        .await
        .expect("the node accepts connections")
}

pub fn record(value: &str) -> v1::LogRecord {
    v1::LogRecord {
        value: Some(value.to_owned().into()),
        ..Default::default()
    }
}

/// Asserts code and reason of a refusal and returns the metadata of its ErrorInfo.
pub fn assert_refused(
    status: &Status,
    code: Code,
    reason: v1::ErrorReason,
) -> std::collections::HashMap<String, String> {
    assert_eq!(status.code(), code, "{status:?}");
    let info = status
        .get_details_error_info()
        .expect("every status has an ErrorInfo");
    assert_eq!(info.domain, "kelda");
    let name = reason.as_str_name().trim_start_matches("ERROR_REASON_");
    assert_eq!(info.reason, name, "{status:?}");
    info.metadata
}

//! A client of the Kafka port that retries nothing and hides nothing, and nodes with that port.

use std::{collections::VecDeque, net::SocketAddr};

use bytes::{Bytes, BytesMut};
use kelda_kafka::{
    Limits, Request, RequestHeader, Response,
    batch::{self, Batch, BatchWriter, Compression, NO_TIMESTAMP, Producer},
    decode_response, encode_request,
    messages::*,
    take_frame,
};
use kelda_proto::v1;
use kelda_server::config::Config;
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{
    TestNode,
    cluster::{Cluster, Node, Options, Ports},
    wait::{eventually, soon},
};

/// A request, with the type of its response.
pub trait Call: Into<Request> {
    type Response;

    fn response(any: Response) -> Self::Response;
}

macro_rules! calls {
    ($($api:ident: $request:ident => $response:ident,)*) => {$(
        impl Call for $request {
            type Response = $response;

            fn response(any: Response) -> $response {
                match any {
                    Response::$api(response) => response,
                    other => panic!("the response is that of {}", other.api()),
                }
            }
        }
    )*};
}

calls! {
    Produce: ProduceRequest => ProduceResponse,
    Fetch: FetchRequest => FetchResponse,
    ListOffsets: ListOffsetsRequest => ListOffsetsResponse,
    Metadata: MetadataRequest => MetadataResponse,
    OffsetCommit: OffsetCommitRequest => OffsetCommitResponse,
    OffsetFetch: OffsetFetchRequest => OffsetFetchResponse,
    FindCoordinator: FindCoordinatorRequest => FindCoordinatorResponse,
    JoinGroup: JoinGroupRequest => JoinGroupResponse,
    Heartbeat: HeartbeatRequest => HeartbeatResponse,
    LeaveGroup: LeaveGroupRequest => LeaveGroupResponse,
    SyncGroup: SyncGroupRequest => SyncGroupResponse,
    DescribeGroups: DescribeGroupsRequest => DescribeGroupsResponse,
    ListGroups: ListGroupsRequest => ListGroupsResponse,
    SaslHandshake: SaslHandshakeRequest => SaslHandshakeResponse,
    ApiVersions: ApiVersionsRequest => ApiVersionsResponse,
    CreateTopics: CreateTopicsRequest => CreateTopicsResponse,
    DeleteTopics: DeleteTopicsRequest => DeleteTopicsResponse,
    DeleteRecords: DeleteRecordsRequest => DeleteRecordsResponse,
    InitProducerId: InitProducerIdRequest => InitProducerIdResponse,
    AddPartitionsToTxn: AddPartitionsToTxnRequest => AddPartitionsToTxnResponse,
    AddOffsetsToTxn: AddOffsetsToTxnRequest => AddOffsetsToTxnResponse,
    EndTxn: EndTxnRequest => EndTxnResponse,
    TxnOffsetCommit: TxnOffsetCommitRequest => TxnOffsetCommitResponse,
    DescribeAcls: DescribeAclsRequest => DescribeAclsResponse,
    DescribeConfigs: DescribeConfigsRequest => DescribeConfigsResponse,
    AlterConfigs: AlterConfigsRequest => AlterConfigsResponse,
    SaslAuthenticate: SaslAuthenticateRequest => SaslAuthenticateResponse,
    CreatePartitions: CreatePartitionsRequest => CreatePartitionsResponse,
    DeleteGroups: DeleteGroupsRequest => DeleteGroupsResponse,
    IncrementalAlterConfigs: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse,
    OffsetDelete: OffsetDeleteRequest => OffsetDeleteResponse,
    DescribeCluster: DescribeClusterRequest => DescribeClusterResponse,
}

pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// One connection.
pub struct Kafka {
    pub stream: Box<dyn Stream>,
    pub client_id: String,
    received: BytesMut,
    unanswered: VecDeque<RequestHeader>,
    correlation_id: i32,
}

impl Kafka {
    pub async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.expect("the port is open");
        stream.set_nodelay(true).expect("the socket is open");
        Self::over(stream)
    }

    pub async fn to(node: &TestNode) -> Self {
        Self::connect(node.node.kafka_address().expect("it has the port")).await
    }

    pub fn over(stream: impl Stream + 'static) -> Self {
        Self {
            stream: Box::new(stream),
            client_id: "test".to_owned(),
            received: BytesMut::new(),
            unanswered: VecDeque::new(),
            correlation_id: 0,
        }
    }

    /// Sends a request in its newest version, and waits for the response.
    pub async fn call<C: Call>(&mut self, request: C) -> C::Response {
        self.send(request).await;
        self.receive::<C>().await
    }

    pub async fn call_in<C: Call>(&mut self, version: i16, request: C) -> C::Response {
        self.send_in(version, request.into()).await;
        self.receive::<C>().await
    }

    /// Sends a request in its newest version.
    pub async fn send(&mut self, request: impl Into<Request>) {
        let request = request.into();
        self.send_in(*request.api().versions().end(), request).await;
    }

    pub async fn send_in(&mut self, version: i16, request: Request) {
        self.correlation_id += 1;
        let header = RequestHeader {
            api: request.api(),
            version,
            correlation_id: self.correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        let mut frame = encode_request(&header, &request).expect("the request is valid");
        if !matches!(request, Request::Produce(ProduceRequest { acks: 0, .. })) {
            self.unanswered.push_back(header);
        }
        // A closed connection shows at the next read.
        let _ = self.stream.write_all_buf(&mut frame).await;
        let _ = self.stream.flush().await;
    }

    /// Waits for the response to the oldest unanswered request, which was a `C`.
    pub async fn receive<C: Call>(&mut self) -> C::Response {
        C::response(self.response().await.expect("the connection stays open"))
    }

    /// Waits for the next response, or until the node closes the connection.
    pub async fn response(&mut self) -> Option<Response> {
        loop {
            if let Some(frame) = take_frame(&mut self.received, 1 << 28).expect("a frame") {
                let header = self.unanswered.pop_front().expect("a request is open");
                let response = decode_response(&header, &frame, Limits::default());
                return Some(response.expect("the response is valid"));
            }
            self.received.reserve(64 << 10);
            let read = self.stream.read_buf(&mut self.received);
            let read = soon("the node responds or closes", read).await;
            read.ok().filter(|bytes| *bytes > 0)?;
        }
    }

    pub async fn produce(
        &mut self,
        topic: &str,
        partition: i32,
        batch: Bytes,
    ) -> ProduceResponsePartition {
        let mut response = self.call(produce_request(topic, partition, batch)).await;
        response.topics[0].partitions.remove(0)
    }

    pub async fn fetch(
        &mut self,
        topic: &str,
        partition: i32,
        offset: i64,
    ) -> FetchResponsePartition {
        let mut response = self.call(fetch_request(topic, partition, offset)).await;
        response.topics[0].partitions.remove(0)
    }
}

pub fn produce_request(topic: &str, partition_index: i32, batch: Bytes) -> ProduceRequest {
    let partition = ProduceRequestPartition {
        partition_index,
        records: Some(batch),
    };
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 30_000,
        topics: vec![ProduceRequestTopic {
            name: topic.to_owned(),
            partitions: vec![partition],
        }],
    }
}

/// A fetch that does not wait.
pub fn fetch_request(topic: &str, partition_index: i32, fetch_offset: i64) -> FetchRequest {
    let partition = FetchRequestPartition {
        partition_index,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    FetchRequest {
        min_bytes: 1,
        topics: vec![FetchRequestTopic {
            name: topic.to_owned(),
            partitions: vec![partition],
        }],
        ..Default::default()
    }
}

/// An uncompressed batch of values without keys.
pub fn batch(values: &[&str]) -> Bytes {
    let records = Vec::from_iter(values.iter().copied().map(crate::record));
    batch_with(&records, Producer::NONE, Compression::None)
}

pub fn batch_with(
    records: &[v1::LogRecord],
    producer: Producer,
    compression: Compression,
) -> Bytes {
    let mut writer = BatchWriter::new(Vec::new(), 0, producer);
    for (offset, record) in (0..).zip(records) {
        let record = batch::Record {
            offset,
            timestamp: record.timestamp_ms.unwrap_or(NO_TIMESTAMP),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: record.headers.iter().map(|it| batch::Header {
                key: &it.key,
                value: it.nullable_value(),
            }),
        };
        writer.push(&record).expect("the record fits");
    }
    writer.finish(compression).into()
}

/// The fetched records with their offsets.
pub fn records(fetched: &FetchResponsePartition) -> Vec<(i64, v1::LogRecord)> {
    let limits = batch::Limits {
        records: 1 << 24,
        bytes: 1 << 28,
        headers: 1 << 10,
    };
    let mut rest = fetched.records.as_deref().unwrap_or_default();
    let (mut all, mut scratch) = (Vec::new(), Vec::new());
    while !rest.is_empty() {
        let batch = Batch::read(&mut rest).expect("the batch is whole");
        for record in batch.records(limits, &mut scratch).expect("it opens") {
            let record = record.expect("the record is valid");
            let header = |it: batch::Header<'_>| {
                v1::Header::nullable(it.key.to_owned(), it.value.map(Bytes::copy_from_slice))
            };
            let converted = v1::LogRecord {
                key: record.key.map(Bytes::copy_from_slice),
                value: record.value.map(Bytes::copy_from_slice),
                headers: record.headers.map(header).collect(),
                timestamp_ms: Some(record.timestamp),
                ..Default::default()
            };
            all.push((record.offset, converted));
        }
    }
    all
}

/// A node in memory, and a connection to its Kafka port.
pub async fn node() -> (TestNode, Kafka) {
    node_with(crate::config(None)).await
}

pub async fn node_with(mut config: Config) -> (TestNode, Kafka) {
    config.kafka_port = Some(0);
    let node = TestNode::start(config).await;
    let kafka = Kafka::to(&node).await;
    (node, kafka)
}

/// Starts nodes with further arguments, and waits until each lists all of them as brokers.
pub async fn cluster(count: usize, arguments: &[&str]) -> Cluster {
    let nodes = (1..=count).map(|number| Options {
        arguments: arguments.iter().map(ToString::to_string).collect(),
        ..Options::new(&format!("node{number}"), &Ports::cluster().with_kafka())
    });
    let mut cluster = Cluster::empty();
    cluster.found(nodes.collect()).await;
    for address in addresses(&cluster) {
        eventually("the node lists all brokers", || async move {
            let mut kafka = Kafka::connect(address).await;
            let metadata = kafka.call(MetadataRequest::default()).await;
            (metadata.brokers.len() == count).then_some(())
        })
        .await;
    }
    cluster
}

/// The Kafka ports of the nodes, which stay the same over restarts.
pub fn addresses(cluster: &Cluster) -> Vec<SocketAddr> {
    let nodes = (0..cluster.addresses().len()).map(|at| &cluster[at]);
    nodes.filter_map(Node::kafka_address).collect()
}

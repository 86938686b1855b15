//! Calls by path, and grants in words.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::{Buf as _, BufMut as _, Bytes};
use futures::{StreamExt as _, stream};
use kelda_proto::v1::{self, ResourceKind, produce_request::Payload};
use prost::Message;
use support::{
    secure::{SecureChannel, SecureNode},
    wait::{eventually, soon},
};
use tonic::{
    Code, Request, Status, Streaming,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};
use tonic_types::StatusExt as _;

/// Leaves messages encoded.
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// `Topic/GetTopic` is short for `/kelda.v1.TopicService/GetTopic`.
pub(super) fn path(method: &str) -> String {
    if method.starts_with('/') {
        return method.to_owned();
    }
    format!("/kelda.v1.{}", method.replace('/', "Service/"))
}

/// Starts a call of any kind.
pub(super) async fn open(
    channel: &SecureChannel,
    method: &str,
    requests: Vec<Vec<u8>>,
    stays_open: bool,
) -> Result<Streaming<Bytes>, Status> {
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready()
        .await
        .map_err(|error| Status::from_error(error.into()))?;
    let requests = stream::iter(requests).chain(stream::pending().take(stays_open.into()));
    let call = grpc.streaming(Request::new(requests), path(method).parse().unwrap(), Raw);
    Ok(soon(method, Box::pin(call)).await?.into_inner())
}

pub(super) async fn next<R: Message + Default>(
    responses: &mut Streaming<Bytes>,
) -> Result<R, Status> {
    let response = soon("a response", responses.message()).await?;
    Ok(R::decode(response.expect("a response")).unwrap())
}

/// The first response.
pub(super) async fn call<R: Message + Default>(
    channel: &SecureChannel,
    method: &str,
    request: impl Message,
) -> Result<R, Status> {
    next(&mut open(channel, method, vec![request.encode_to_vec()], false).await?).await
}

pub(super) async fn succeed(channel: &SecureChannel, method: &str, request: impl Message) {
    call::<()>(channel, method, request).await.expect(method);
}

/// The grant that a call lacks.
pub(super) async fn lacks(channel: &SecureChannel, method: &str, request: impl Message) -> String {
    missing(
        &call::<()>(channel, method, request)
            .await
            .expect_err(method),
    )
}

/// The grant that a refusal names, in the words of [`permission`].
pub(super) fn missing(status: &Status) -> String {
    assert_eq!(status.code(), Code::PermissionDenied, "{status:?}");
    assert!(status.message().contains("kelda auth grant"), "{status:?}");
    let metadata = status.get_details_error_info().unwrap().metadata;
    let [operation, kind] = ["operation", "resource_kind"].map(|key| metadata[key].to_lowercase());
    match &*kind {
        "cluster" => format!("{operation} cluster"),
        "topic" => format!("{operation} topic {}", metadata["resource"]),
        _ => format!("{operation} group {}", metadata["resource"]),
    }
}

/// Of `produce topic orders.*`, `manage group mail` or `describe cluster`.
pub(super) fn permission(words: &str) -> v1::Permission {
    let words: Vec<_> = words.split(' ').chain([""]).collect();
    let operation = format!("OPERATION_{}", words[0].to_uppercase());
    let kind = match words[1] {
        "topic" => ResourceKind::Topic,
        "group" => ResourceKind::ConsumerGroup,
        _ => ResourceKind::Cluster,
    };
    v1::Permission {
        operation: v1::Operation::from_str_name(&operation).unwrap().into(),
        resource_kind: kind.into(),
        name: words[2].trim_end_matches('*').to_owned(),
        prefix: words[2].ends_with('*'),
    }
}

pub(super) fn grant(principal: &str, words: &str) -> Vec<v1::Grant> {
    vec![message!(Grant, principal: principal, permission: permission(words))]
}

/// The token of a new principal with these grants, which commas separate.
pub(super) async fn token(node: &SecureNode, grants: &str) -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let name = format!("app{}", NEXT.fetch_add(1, Relaxed));
    node.token(
        &name,
        grants.split_terminator(", ").map(permission).collect(),
    )
    .await
}

pub(super) async fn holder(node: &SecureNode, grants: &str) -> SecureChannel {
    node.bearer(&token(node, grants).await)
}

/// Creates topics with one record each.
pub(super) async fn fill(node: &SecureNode, topics: &[&str]) {
    for topic in topics {
        node.create_topic(topic, 1).await;
        succeed(&node.admin(), "Produce/Produce", produce(topic)).await;
    }
}

pub(super) fn records() -> v1::RecordSet {
    let record = message!(LogRecord, key: Bytes::from("key"), value: Bytes::from(vec![0; 600]));
    message!(RecordSet, records: [record])
}

pub(super) fn produce(topic: &str) -> v1::ProduceRequest {
    message!(ProduceRequest, topic: topic, payload: Payload::RecordSet(records()))
}

pub(super) fn produce_hello(topic: &str) -> v1::ProduceStreamRequest {
    let hello = v1::produce_stream_request::Message::Hello(message!(ProduceHello, topic: topic));
    message!(ProduceStreamRequest, message: hello)
}

/// Of `orders`, `orders payments`, `orders.*`, or none.
pub(super) fn topics(words: &str) -> Option<v1::GroupTopics> {
    if let Some(prefix) = words.strip_suffix('*') {
        return Some(message!(GroupTopics, prefix: prefix));
    }
    let names: Vec<_> = words.split_whitespace().map(str::to_owned).collect();
    (!names.is_empty()).then(|| message!(GroupTopics, names: names))
}

pub(super) fn receive(group: &str, words: &str) -> v1::ReceiveRequest {
    message!(ReceiveRequest, group: group, topics: topics(words), wait_ms_max: 1)
}

pub(super) fn subscribe(hello: v1::SubscribeHello) -> v1::SubscribeRequest {
    message!(SubscribeRequest, message: v1::subscribe_request::Message::Hello(hello))
}

pub(super) fn commit(group: &str, topic: &str) -> v1::CommitOffsetsRequest {
    message!(CommitOffsetsRequest, group: group, offsets: [message!(GroupOffset, topic: topic)])
}

pub(super) fn trim_all() -> Vec<v1::PartitionTrimPreview> {
    vec![v1::PartitionTrim::all(0).into()]
}

/// Waits for a lease.
pub(super) async fn lease(channel: &SecureChannel, group: &str, words: &str) -> v1::GroupRecords {
    eventually("a record is leased", || async {
        let received = call::<v1::ReceiveResponse>(channel, "Group/Receive", receive(group, words));
        received.await.unwrap().leases.pop()
    })
    .await
}

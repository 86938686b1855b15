//! Idempotency keys: a repeat gets the first offsets and stores nothing.

mod cluster;
mod costs;
mod node;

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, ProduceRequest, ProduceResponse,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};
use support::{assert_refused, record, wait::eventually};
use tonic::{Code, Status, transport::Channel};

const TOPIC: &str = "orders";

fn request(key: &str, records: Vec<v1::LogRecord>) -> ProduceRequest {
    ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::records(records),
        idempotency_key: key.to_owned(),
        ..Default::default()
    }
}

fn plain(key: &str) -> ProduceRequest {
    request(key, vec![record("order")])
}

fn of_customer(number: usize) -> v1::LogRecord {
    v1::LogRecord {
        key: Some(number.to_string().into()),
        ..record("order")
    }
}

/// Records of [`requests`].
const RECORDS: i64 = 4 * 13;

/// Requests that find their partitions in every possible way, under keys with different homes.
fn requests(prefix: &str) -> Vec<ProduceRequest> {
    let kinds = |number| {
        let key = |kind| format!("{prefix} {kind} {number}");
        let packed = kelda_proto::batch::pack(&[record("order")], v1::Compression::Zstd);
        let wide = (0..8).map(of_customer).chain([record("order")]);
        [
            plain(&key("anywhere")),
            request(&key("by key"), vec![of_customer(number)]),
            request(&key("wide"), wide.collect()),
            ProduceRequest {
                partition: Some(0),
                ..plain(&key("chosen"))
            },
            ProduceRequest {
                payload: payload::batch(packed.expect("packed")),
                ..plain(&key("packed"))
            },
        ]
    };
    (0..4).flat_map(kinds).collect()
}

/// Repeats a request while its outcome is not known.
async fn produce(channel: &Channel, request: &ProduceRequest) -> Result<ProduceResponse, Status> {
    eventually("a produce has an outcome", async || {
        let mut service = ProduceServiceClient::new(channel.clone());
        match service.produce(request.clone()).await {
            // A node that has not heard of a topic or a partition yet does not find it.
            Err(status) if [Code::Unavailable, Code::NotFound].contains(&status.code()) => None,
            outcome => Some(outcome.map(tonic::Response::into_inner)),
        }
    })
    .await
}

async fn produce_all(channel: &Channel, requests: &[ProduceRequest]) -> Vec<ProduceResponse> {
    let producing = requests.iter().map(|it| produce(channel, it));
    futures::future::try_join_all(producing)
        .await
        .expect("produced")
}

/// The responses that repeats must get.
fn repeated(mut responses: Vec<ProduceResponse>) -> Vec<ProduceResponse> {
    for ack in responses.iter_mut().flat_map(|it| &mut it.partitions) {
        ack.duplicate = true;
    }
    responses
}

fn assert_reused(status: &Status) {
    assert_refused(
        status,
        Code::InvalidArgument,
        ErrorReason::IdempotencyKeyReused,
    );
}

/// Number of records that the topic has ever taken.
async fn stored(channel: &Channel) -> i64 {
    eventually("every partition tells its end", async || {
        let request = v1::ListOffsetsRequest {
            topic: TOPIC.to_owned(),
            position: Some(v1::StartPosition::latest()),
            ..Default::default()
        };
        let mut service = TopicServiceClient::new(channel.clone());
        let ends = service.list_offsets(request).await.ok()?.into_inner();
        Some(ends.offsets.iter().map(|it| it.offset).sum())
    })
    .await
}

async fn grow(channel: &Channel, partition_count: i32) {
    eventually("the topic has grown", async || {
        let request = v1::AddPartitionsRequest {
            name: TOPIC.to_owned(),
            partition_count,
            topic_id: None,
        };
        let mut service = TopicServiceClient::new(channel.clone());
        service.add_partitions(request).await.ok()
    })
    .await;
}

async fn trim(channel: &Channel, partitions: Vec<v1::PartitionTrim>) {
    eventually("the records are deleted", async || {
        let request = v1::DeleteRecordsRequest {
            topic: TOPIC.to_owned(),
            partitions: partitions.clone(),
            topic_id: None,
        };
        let mut service = TopicServiceClient::new(channel.clone());
        service.delete_records(request).await.ok()
    })
    .await;
}

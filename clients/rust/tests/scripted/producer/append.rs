//! Records that are written with one call.

use kelda_client::AppendOptions;
use kelda_client::v1::{PartitionAck, ProduceResponse};

use super::*;
use crate::support::status;

#[tokio::test]
async fn an_append_is_repeated_only_if_that_writes_nothing_twice() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let written = ProduceResponse {
        partitions: vec![PartitionAck {
            record_count: 1,
            ..PartitionAck::default()
        }],
        ..ProduceResponse::default()
    };
    let (mut in_part, never) = (status(ErrorReason::Overloaded), "-1".parse().unwrap());
    in_part
        .metadata_mut()
        .insert("grpc-retry-pushback-ms", never);
    let plain = AppendOptions::default;
    for (failure, options, is_repeated) in [
        (status(ErrorReason::Overloaded), plain(), true),
        (in_part, plain(), false),
        (tonic::Status::unavailable("lost"), plain(), false),
        (
            tonic::Status::unavailable("lost"),
            plain().idempotency_key("k"),
            true,
        ),
    ] {
        shared.lock().answers = [Err(failure), Ok(written.clone())].into();
        let appended = client.append(TOPIC, vec![record(0)], options).await;
        assert_eq!(appended.is_ok(), is_repeated, "{appended:?}");
    }
}

//! What a producer is told when the partitions of its records do not all take them.

use kelda_machine::catalog::Topic;
use kelda_telemetry::Span;
use kelda_types::{Offset, TopicId};

use super::*;
use crate::{
    Acks,
    log::pending::{Failure, Placed},
};
use kelda_proto::{internal::v1::IdempotencyStamp, v1};
use tokio::sync::oneshot;

/// A produce whose partitions have answered so, from partition 0 on.
fn responded(responses: Vec<Result<Placed, Failure>>) -> PendingProduce {
    let topic = Arc::new(Topic {
        id: TopicId(1),
        name: "orders".to_owned(),
        config: v1::TopicConfig::default(),
        create_time_ms: 0,
        partitions: Vec::new(),
        replication_factor: 1,
        unopened: false,
        machine: 0,
        restore: None,
        growths: Vec::new(),
        longer_keys_end_ms: 0,
        tier_id: 0,
        was_compacted: false,
        schema: None,
    });
    let part = |(number, responded)| {
        let (sender, response) = oneshot::channel();
        sender.send(responded).expect("it is waited for");
        PendingBatch {
            is_acked: false,
            topic: Arc::clone(&topic),
            number: PartitionNumber(number),
            record_count: 1,
            bytes: 10,
            record_indexes: Vec::new(),
            response,
        }
    };
    PendingProduce {
        batches: (0..).zip(responses).map(part).collect(),
        acks: Acks::Quorum,
        conditions: Conditions::default(),
        topic_id: topic.id,
        demands_topic: false,
        started: Instant::now(),
        metrics: Metrics::new("1"),
        origin: Origin::Client,
        span: Span::default(),
        _in_flight: None,
    }
}

#[tokio::test]
async fn a_refusal_by_one_of_several_partitions_says_that_others_may_have_their_records() {
    let placed = Placed {
        base_offset: Offset(0),
        append_time_ms: 1,
        duplicate: false,
    };
    let full = Error::DiskFull {
        free_bytes: 0,
        reusable_bytes: 0,
        floor_bytes: 1,
    };
    let refused = || Err(Failure::Broker(Box::new(full.clone())));
    let alone = responded(vec![refused()]).wait().await;
    assert_eq!(alone, Err(full.clone()));
    let beside_another = responded(vec![Ok(placed), refused()]).wait().await;
    let mut with_key = responded(vec![Ok(placed), refused()]);
    with_key.conditions.idempotency = Some(IdempotencyStamp::default());
    assert_eq!(with_key.wait().await, alone, "it may be repeated");
    assert_eq!(beside_another, Err(Error::InPart(Box::new(full))));
}

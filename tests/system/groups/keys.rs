//! QUEUE_BY_KEY: one record of a key at a time.

use kelda_proto::v1::{
    self,
    GroupMode::QueueByKey,
    SettleAction::{Ack, Nack, Reject, Release},
};

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};

#[tokio::test]
async fn a_record_waits_until_the_one_before_it_of_its_key_is_acked_expired_or_dead() {
    let (node, group) = start(1, 0).await;
    let mut records = vec![keyed("a"); 4];
    records[2].ttl_ms = Some(1);
    produce(&node.channel, TOPIC, 0, records).await;
    group.create(QueueByKey, patient()).await;
    for (delivery, action) in [
        ((0, 1), Nack),
        ((0, 2), Release),
        ((0, 2), Ack),
        ((1, 1), Reject),
        ((3, 1), Ack),
    ] {
        let request = v1::ReceiveRequest {
            wait_ms_max: 30_000,
            ..group.asking(10)
        };
        let leases = group.receive(request).await.unwrap().leases;
        assert_eq!(deliveries(&leases), [delivery]);
        group.settle(&leases, action).await;
    }
    assert_eq!(position(&group.describe().await), (4, 4, 0));
}

#[tokio::test]
async fn members_work_at_once_on_other_keys_on_no_key_and_on_the_same_key_in_another_partition() {
    let (node, group) = start(2, 2).await;
    produce(
        &node.channel,
        TOPIC,
        0,
        ["a", "a", "", "", "b"].map(keyed).to_vec(),
    )
    .await;
    group.create(QueueByKey, patient()).await;
    let mut members = Vec::new();
    for offset in [0, 1, 2, 4, 6] {
        let mut member = Member::join(&node.channel, hello(QueueByKey)).await;
        assert_eq!(offsets(&member.take(1).await), [offset]);
        members.push(member);
    }
    produce(&node.channel, TOPIC, 1, vec![keyed("a")]).await;
    assert_eq!(group.take_one().await.partition, 1);
    group.nothing().await;
}

#[tokio::test]
async fn other_keys_pass_a_parked_one_that_has_more_records_than_the_window() {
    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, vec![keyed("stuck"); 2500]).await;
    produce(&node.channel, TOPIC, 0, vec![keyed("other"); 3]).await;
    group
        .create(
            QueueByKey,
            v1::QueueConfig {
                window_records: Some(10),
                ..patient()
            },
        )
        .await;
    let parked = lasting(&group.take_one().await, Nack, HOUR_MS);
    group.try_settle(vec![parked]).await.unwrap();
    for offset in 2500..2503 {
        let leases = group.take(1).await;
        assert_eq!(offsets(&leases), [offset]);
        group.settle(&leases, Ack).await;
    }
    assert_eq!(group.nothing().await, []);
    let described = group.describe().await;
    assert_eq!(position(&described), (0, 2503, 2500));
    let partition = &described.partitions[0];
    assert_eq!(
        (partition.delayed_records, partition.blocked_records),
        (1, 2499)
    );
}

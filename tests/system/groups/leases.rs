//! Leases of a queue, and the ways to settle them.

use std::time::{Duration, Instant};

use kelda_proto::v1::{
    self,
    ErrorReason::LeaseLost,
    GroupMode::Queue,
    SettleAction::{Ack, Extend, Nack, Reject, Release},
};

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};
use support::wait::{eventually, soon};

#[tokio::test]
async fn two_unary_calls_are_enough_for_a_worker() {
    let (node, group) = start(1, 0).await;
    let mut request = v1::ReceiveRequest {
        topics: named(&[TOPIC]),
        wait_ms_max: 0,
        ..group.asking(0)
    };
    let started = Instant::now();
    assert_eq!(
        group.receive(request.clone()).await.unwrap(),
        v1::ReceiveResponse::default()
    );
    assert!(started.elapsed() >= Duration::from_millis(990));
    let defaults = v1::QueueConfig {
        lease_ms: Some(30_000),
        attempts_max: Some(5),
        retry_delay_ms: Some(1000),
        retry_delay_ms_max: Some(300_000),
        window_records: Some(10_000),
        breaker_percent: Some(100),
    };
    request.wait_ms_max = 60_000;
    let (received, ()) = tokio::join!(
        soon("a record ends the wait", group.receive(request)),
        async {
            let created = group.describe().await.group.unwrap();
            assert_eq!((created.mode(), created.config), (Queue, Some(defaults)));
            produce(&node.channel, TOPIC, 0, numbered(2)).await;
        }
    );
    let leases = received.unwrap().leases;
    assert_eq!(values(&leases), ["0"]);
    assert!((1..=30_000).contains(&leases[0].lease_left_ms));
    group.settle(&leases, Ack).await;
    let described = group.describe().await;
    assert_eq!(
        (position(&described), counts(&described).acked),
        ((1, 2, 1), 1)
    );
}

#[tokio::test]
async fn members_share_a_partition_and_one_message_acks_a_thousand_records() {
    let (node, group) = start(1, 3000).await;
    group.create(Queue, patient()).await;
    let work = async || {
        let mut member = Member::join(&node.channel, hello(Queue)).await;
        let leases = member.take(1000).await;
        let range = |it: &v1::GroupRecords| {
            part(
                it,
                it.first_offset..it.first_offset + it.records.len() as i64,
                Ack,
            )
        };
        assert_eq!(
            member.settle(leases.iter().map(range).collect()).await,
            taken(1000)
        );
        leases
    };
    let leases = futures::future::join_all([work(), work(), work()])
        .await
        .concat();
    let mut offsets = offsets(&leases);
    assert_eq!(
        values(&leases),
        offsets.iter().map(ToString::to_string).collect::<Vec<_>>()
    );
    offsets.sort_unstable();
    assert_eq!(offsets, Vec::from_iter(0..3000));
    assert_eq!(position(&group.describe().await), (3000, 3000, 0));
    assert_eq!(group.nothing().await, []);
}

#[tokio::test]
async fn only_the_holder_of_a_lease_settles_its_records() {
    let (node, group) = start(1, 5).await;
    group.create(Queue, patient()).await;
    let mut holder = Member::join(&node.channel, hello(Queue)).await;
    let mut other = Member::join(&node.channel, hello(Queue)).await;
    let (held, own) = (holder.take_one().await, other.take_one().await);
    let wrong = vec![
        whole(&held, Ack),
        part(&held, 0..1, Ack),
        part(&held, 0..1, Reject),
        part(&own, 0..1, Ack),
        // These were never delivered.
        part(&own, 3..4, Ack),
        part(&own, 100..i64::MAX, Ack),
        v1::Settlement {
            partition: 7,
            ..whole(&own, Ack)
        },
        v1::Settlement {
            topic: "other".to_owned(),
            ..whole(&own, Ack)
        },
    ];
    assert_outcome(
        &other.settle(wrong).await,
        0,
        &Vec::from_iter(0..8),
        LeaseLost,
    );
    assert_fails(group.try_settle(vec![whole(&held, Ack)]).await, LeaseLost);
    assert_outcome(
        &other.settle(vec![part(&own, 0..3, Ack)]).await,
        1,
        &[0],
        LeaseLost,
    );
    let received = group.take_one().await;
    let outcome = group
        .try_settle(vec![whole(&received, Ack), whole(&held, Ack)])
        .await;
    assert_outcome(&outcome.unwrap(), 1, &[1], LeaseLost);
    assert_eq!(position(&group.describe().await), (0, 5, 3));
    assert_eq!(holder.settle(vec![whole(&held, Ack)]).await, taken(1));
    assert_eq!(deliveries(&group.take(2).await), [(3, 1), (4, 1)]);
}

#[tokio::test]
async fn settling_a_record_twice_has_no_effect() {
    let (_node, group) = start(1, 2).await;
    group.create(Queue, patient()).await;
    group.take(1).await;
    let lease = group.take_one().await;
    for (action, count) in [(Ack, 1), (Ack, 0), (Nack, 0), (Reject, 0)] {
        assert_eq!(
            group
                .try_settle(vec![part(&lease, 1..2, action)])
                .await
                .unwrap(),
            taken(count)
        );
    }
    assert_fails(group.try_settle(vec![whole(&lease, Ack)]).await, LeaseLost);
    group.nothing().await;
    assert_eq!(
        counts(&group.describe().await),
        v1::GroupCounts {
            acked: 1,
            ..Default::default()
        }
    );
}

#[tokio::test]
async fn a_record_is_delivered_again_after_its_lease_and_a_late_ack_is_refused() {
    let (node, group) = start(1, 1).await;
    group.create(Queue, patient()).await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    let first = member.take_one().await;
    let started = Instant::now();
    assert_eq!(
        member.settle(vec![lasting(&first, Extend, 300)]).await,
        taken(1)
    );
    group
        .until("the lease ends", |it| it.partitions[0].leased_records == 0)
        .await;
    assert!(started.elapsed() >= Duration::from_millis(295));
    let late = vec![part(&first, 0..1, Ack), whole(&first, Extend)];
    assert_outcome(&member.settle(late.clone()).await, 0, &[0, 1], LeaseLost);
    let second = member.take(1).await;
    assert_eq!(deliveries(&second), [(0, 2)]);
    assert_outcome(&member.settle(late).await, 0, &[0, 1], LeaseLost);
    assert_eq!(member.settle(all(&second, Ack)).await, taken(1));
    assert_eq!(counts(&group.describe().await).redeliveries, 1);
}

#[tokio::test]
async fn an_extended_record_outlives_the_rest_of_its_lease() {
    let (_node, group) = start(1, 2).await;
    group.create(Queue, patient()).await;
    let lease = group.take(2).await.remove(0);
    let extensions = vec![lasting(&lease, Extend, 100), part(&lease, 0..1, Extend)];
    assert_eq!(group.try_settle(extensions).await.unwrap(), taken(3));
    assert_eq!(deliveries(&group.take(1).await), [(1, 2)]);
    assert_eq!(
        group.try_settle(vec![whole(&lease, Ack)]).await.unwrap(),
        taken(1)
    );
}

#[tokio::test]
async fn the_retry_delay_doubles_up_to_its_maximum() {
    let (_node, group) = start(1, 1).await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                retry_delay_ms: Some(150),
                ..patient()
            },
        )
        .await;
    let mut leases = group.take(1).await;
    for (attempt, delay_ms) in [(2, 150), (3, 300), (4, 600), (5, 100)] {
        if attempt == 5 {
            let capped = v1::QueueConfig {
                retry_delay_ms: Some(HOUR_MS),
                retry_delay_ms_max: Some(100),
                ..patient()
            };
            group.update(|it| it.config = Some(capped)).await.unwrap();
        }
        let started = Instant::now();
        group.settle(&leases, Nack).await;
        leases = group.take(1).await;
        assert!(
            started.elapsed() >= Duration::from_millis(delay_ms - 5),
            "attempt {attempt}"
        );
        assert_eq!(deliveries(&leases), [(0, attempt)]);
    }
}

#[tokio::test]
async fn a_nack_counts_and_waits_a_release_does_neither_and_both_may_name_a_delay() {
    let (_node, group) = start(1, 4).await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                retry_delay_ms: Some(HOUR_MS),
                ..patient()
            },
        )
        .await;
    let settlements = vec![
        whole(&group.take_one().await, Nack),
        lasting(&group.take_one().await, Nack, 0),
        lasting(&group.take_one().await, Release, HOUR_MS),
        whole(&group.take_one().await, Release),
    ];
    assert_eq!(group.try_settle(settlements).await.unwrap(), taken(4));
    let leases = group.take(2).await;
    assert_eq!(deliveries(&leases), [(1, 2), (3, 1)]);
    assert_eq!(values(&leases), ["1", "3"]);
    group.nothing().await;
    let described = group.describe().await;
    let partition = &described.partitions[0];
    assert_eq!(
        (
            partition.delayed_records,
            partition.leased_records,
            counts(&described).redeliveries
        ),
        (2, 2, 1)
    );
}

#[tokio::test]
async fn a_queue_tells_of_records_that_were_deleted_before_they_were_settled() {
    let (node, group) = start(1, 10).await;
    let streaming = Group::new(&node.channel, "streaming");
    for group in [&group, &streaming] {
        group
            .create(
                Queue,
                v1::QueueConfig {
                    window_records: Some(3),
                    ..patient()
                },
            )
            .await;
        group.settle(&group.take(2).await, Ack).await;
        group.settle(&group.take(1).await, Nack).await;
    }
    trim(&node, TOPIC, 7).await.unwrap();
    let gap = v1::GroupGap {
        topic: TOPIC.to_owned(),
        partition: 0,
        from_offset: 2,
        to_offset: 7,
        damaged: false,
    };
    let hello = v1::SubscribeHello {
        group: streaming.name.clone(),
        ..hello(Queue)
    };
    let mut member = Member::join(&node.channel, hello).await;
    assert_eq!(deliveries(&member.take(3).await), [(7, 1), (8, 1), (9, 1)]);
    assert_eq!(member.gap().await, gap);
    let gaps = eventually("a Receive tells the gap", async || {
        Some(group.receive(group.asking(1)).await.unwrap().gaps).filter(|it| !it.is_empty())
    });
    assert_eq!(gaps.await, [gap]);
    assert_eq!(group.receive(group.asking(1)).await.unwrap().gaps, []);
    assert_eq!(counts(&group.describe().await).skipped, 5);
}

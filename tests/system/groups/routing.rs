//! Which member gets a record: by its topics, and after failures.

use kelda_proto::v1::{
    self,
    GroupMode::{Log, Queue},
    SettleAction::{Ack, Nack},
    ThrottleReason,
};

use super::{
    calls::*,
    member::{Member, hello},
};

#[tokio::test]
async fn members_that_name_different_topics_get_only_their_own() {
    for mode in [Log, Queue] {
        let (node, group) = start(1, 0).await;
        node.create_topic("refunds", 1).await;
        produce(&node.channel, "refunds", 0, numbered(2)).await;
        let mut old = Member::join(&node.channel, hello(mode)).await;
        old.credit(10).await;
        let topics = named(&[TOPIC, "refunds"]);
        let start = Some(v1::StartPosition::latest());
        let mut new = Member::join(
            &node.channel,
            v1::SubscribeHello {
                topics: topics.clone(),
                start,
                ..hello(mode)
            },
        )
        .await;
        new.credit(1).await;
        produce(&node.channel, "refunds", 0, numbered(2)).await;
        let records = new.records().await;
        assert_eq!((&*records.topic, records.first_offset), ("refunds", 2));
        new.leave().await;
        produce(&node.channel, TOPIC, 0, numbered(1)).await;
        assert_eq!(old.records().await.topic, TOPIC);
        old.leave().await;
        old.assert_no_records();
        Member::join(&node.channel, hello(mode)).await.leave().await;
        assert_eq!(group.describe().await.group.unwrap().topics, topics);
    }
}

#[tokio::test]
async fn a_failed_batch_makes_one_dead_letter_even_with_one_attempt() {
    let (node, group) = start(1, 3).await;
    group
        .create(
            Queue,
            v1::QueueConfig {
                attempts_max: Some(1),
                ..patient()
            },
        )
        .await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    let mut nacks = all(&member.take(3).await, Nack);
    nacks.iter_mut().for_each(|it| it.batch_failed = Some(true));
    member.settle(nacks).await;
    member.credit(10).await;
    for (offset, action) in [(0, Ack), (1, Nack), (2, Ack)] {
        let lease = [member.records().await];
        assert_eq!(deliveries(&lease), [(offset, 2)]);
        assert_eq!(group.describe().await.members[0].leased_records, 1);
        member.settle(all(&lease, action)).await;
    }
    group.dead_letters(1).await;
}

#[tokio::test]
async fn a_member_that_keeps_failing_is_slowed_and_its_retries_wait_for_another() {
    let (node, group) = start(1, 9).await;
    group.create(Queue, patient()).await;
    let mut healthy = Member::join(&node.channel, hello(Queue)).await;
    let mut broken = Member::join(&node.channel, hello(Queue)).await;
    healthy.take(1).await;
    let leases = [
        broken.take_one().await,
        broken.take_one().await,
        broken.take_one().await,
    ];
    for lease in &leases {
        broken.settle(vec![whole(lease, Nack)]).await;
    }
    broken.credit(10).await;
    assert_eq!(deliveries(&[broken.records().await]), [(4, 1)]);
    assert_eq!(
        broken.throttled().await.reason(),
        ThrottleReason::MemberFailing
    );
    assert_eq!(deliveries(&healthy.take(3).await), [(1, 2), (2, 2), (3, 2)]);
}

#[tokio::test]
async fn a_rebalance_waits_for_the_processing_timeout_by_default() {
    let (node, _) = start(2, 0).await;
    let slow = v1::SubscribeHello {
        revoke_timeout_ms: 0,
        processing_timeout_ms: 7_200_000,
        ..hello(Log)
    };
    let mut slow = Member::join(&node.channel, slow).await;
    slow.owns(2).await;
    let _other = Member::join(&node.channel, hello(Log)).await;
    assert!(slow.revoke().await.timeout_ms > 7_000_000);
}

#[tokio::test]
async fn a_member_that_resumes_without_topics_keeps_its_own_even_in_a_new_session() {
    let (node, group) = start(1, 0).await;
    let mut member = Member::join(&node.channel, hello(Queue)).await;
    group
        .update(|it| it.topics = named(&[TOPIC, "refunds"]))
        .await
        .unwrap();
    for goes_on in [true, false] {
        member = Member::join(
            &node.channel,
            v1::SubscribeHello {
                topics: None,
                ..member.resuming()
            },
        )
        .await;
        assert_eq!(member.welcome.resumed, goes_on);
        assert_eq!(group.describe().await.members[0].topics, named(&[TOPIC]));
        group.reset(|it| it.force = true).await.unwrap();
    }
}

//! Which member owns which partition.

use std::time::{Duration, Instant};

use kelda_proto::v1::{self, ErrorReason, GroupMode::Log, MemberState};

use super::{
    calls::*,
    member::{HOUR_MS, Member, hello},
};

fn numbers(partitions: &[v1::AssignedPartition]) -> Vec<i32> {
    let mut numbers: Vec<_> = partitions.iter().map(|it| it.partition).collect();
    numbers.sort_unstable();
    numbers
}

#[tokio::test]
async fn a_partition_moves_after_its_owner_gives_it_up_and_the_other_one_never_stops() {
    let (node, group) = start(2, 3).await;
    produce(&node.channel, TOPIC, 1, numbered(3)).await;
    let mut first = Member::join(&node.channel, hello(Log)).await;
    let both = first.owns(2).await;
    first.take(6).await;
    first.credit(100).await;
    let mut second = Member::join(&node.channel, hello(Log)).await;
    assert_eq!(second.assign().await.partitions, []);
    let revoke = first.revoke().await;
    assert!((3_000_000..=HOUR_MS.into()).contains(&revoke.timeout_ms));
    let [moved] = &revoke.partitions[..] else {
        panic!("{revoke:?}")
    };
    let stays = &both[1 - moved.partition as usize];

    for partition in [moved, stays] {
        produce(&node.channel, TOPIC, partition.partition, numbered(1)).await;
    }
    let message = first.records().await;
    assert_eq!(
        (message.partition, message.epoch, message.first_offset),
        (stays.partition, stays.epoch, 3)
    );

    let of_another_epoch = v1::AssignedPartition {
        epoch: moved.epoch + 1,
        ..moved.clone()
    };
    first.revoke_done(&[stays.clone(), of_another_epoch]).await;
    assert_eq!(first.commit(vec![owned(moved, 2)]).await, taken(1));
    for (described, assigned) in group.describe().await.partitions.iter().zip(&both) {
        assert_eq!(
            (&described.member_id, described.epoch),
            (&first.welcome.member_id, assigned.epoch)
        );
        assert_eq!(described.revoking, assigned != stays);
    }

    first.revoke_done(&revoke.partitions).await;
    assert_eq!(first.owns(1).await[0], *stays);
    let got = second.owns(1).await.remove(0);
    assert_eq!((got.partition, got.offset), (moved.partition, Some(2)));
    assert!(got.epoch > moved.epoch);
    assert_eq!(offsets(&second.take(2).await), [2, 3]);
    let late = first.commit(vec![owned(moved, 3), owned(stays, 4)]).await;
    assert_outcome(&late, 1, &[0], ErrorReason::StaleEpoch);
    first.assert_no_records();
    assert_eq!(counts(&group.describe().await).rebalances, 2);
}

#[tokio::test]
async fn a_partition_moves_without_consent_after_the_revoke_timeout() {
    let (node, _) = start(2, 0).await;
    let slow = v1::SubscribeHello {
        revoke_timeout_ms: 300,
        ..hello(Log)
    };
    let mut first = Member::join(&node.channel, slow).await;
    let both = first.owns(2).await;
    let started = Instant::now();
    let mut second = Member::join(&node.channel, hello(Log)).await;
    let moved = second.owns(1).await[0].partition;
    assert!(started.elapsed() >= Duration::from_millis(295));
    assert_eq!(numbers(&first.owns(1).await), [1 - moved]);
    let late = first.commit(vec![owned(&both[moved as usize], 0)]).await;
    assert_outcome(&late, 0, &[0], ErrorReason::StaleEpoch);
}

#[tokio::test]
async fn a_join_or_a_leave_moves_no_more_partitions_than_it_must() {
    let (node, _) = start(6, 0).await;
    let mut first = Member::join(&node.channel, hello(Log)).await;
    let mut second = Member::join(&node.channel, hello(Log)).await;
    assert_eq!(
        numbers(&first.give_up().await),
        numbers(&second.owns(3).await)
    );
    let mut third = Member::join(&node.channel, hello(Log)).await;
    let moved = [first.give_up().await, second.give_up().await].concat();
    assert_eq!(numbers(&third.owns(2).await), numbers(&moved));
    let before = [first.owns(2).await, second.owns(2).await].concat();
    third.leave().await;
    let after = [first.owns(3).await, second.owns(3).await].concat();
    assert_eq!(numbers(&after), [0, 1, 2, 3, 4, 5]);
    assert!(
        before.iter().all(|it| after.contains(it)),
        "{before:?} {after:?}"
    );
}

#[tokio::test]
async fn a_member_gets_no_more_partitions_than_its_capacity() {
    let (node, group) = start(4, 0).await;
    let small = v1::SubscribeHello {
        partitions_max: 1,
        ..hello(Log)
    };
    let mut small = Member::join(&node.channel, small).await;
    assert_eq!(small.assign().await.partitions.len(), 1);
    let partitions = group.describe().await.partitions;
    assert_eq!(
        partitions
            .iter()
            .filter(|it| it.member_id.is_empty())
            .count(),
        3
    );
    Member::join(&node.channel, hello(Log)).await.owns(3).await;
}

fn of_instance() -> v1::SubscribeHello {
    v1::SubscribeHello {
        instance_id: "a-static".to_owned(),
        ..hello(Log)
    }
}

#[tokio::test]
async fn the_restart_of_a_static_member_moves_no_partition() {
    let (node, group) = start(2, 0).await;
    let mut first = Member::join(&node.channel, of_instance()).await;
    let other = v1::SubscribeHello {
        member_id: "other".to_owned(),
        ..hello(Log)
    };
    let mut other = Member::join(&node.channel, other).await;
    first.give_up().await;
    let (before, of_other) = (first.owns(1).await, other.owns(1).await);
    first.leave().await;
    let away = group
        .until("it is away", |it| {
            it.members[0].state() == MemberState::Disconnected
        })
        .await;
    let member = &away.members[0];
    assert_eq!(
        (&*member.member_id, member.is_static, member.partition_count),
        ("a-static", true, 1)
    );
    let mut again = Member::join(&node.channel, of_instance()).await;
    assert_eq!(numbers(&again.assign().await.partitions), numbers(&before));
    assert_eq!(other.commit(vec![owned(&of_other[0], 0)]).await, taken(1));
    assert_eq!(group.describe().await.counts, away.counts);
}

#[tokio::test]
async fn a_second_process_with_an_instance_id_fences_the_first_for_good() {
    let (node, _) = start(1, 1).await;
    let mut first = Member::join(&node.channel, of_instance()).await;
    first.owns(1).await;
    let mut second = Member::join(&node.channel, of_instance()).await;
    assert_reason(&first.error().await, ErrorReason::MemberFenced);
    let back = v1::SubscribeHello {
        resume_token: first.welcome.resume_token,
        ..of_instance()
    };
    assert_reason(
        &Member::refusal(&node.channel, back).await,
        ErrorReason::MemberFenced,
    );
    assert_eq!(offsets(&second.take(1).await), [0]);
}

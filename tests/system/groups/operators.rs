//! List, describe, update, delete, and offsets without members.

use kelda_proto::{
    partitioner::partition_for_key,
    v1::{
        self,
        ErrorReason::{self, GroupActive},
        GroupMode::{Log, Queue},
        SettleAction::{Ack, Nack},
        StartPosition,
        reset_offsets_request::Target,
    },
};
use kelda_server::telemetry::clock::now_ms;

use super::{
    calls::*,
    dead_letters::peek,
    member::{HOUR_MS, Member, hello},
};
use support::wait::{eventually, soon};

async fn list(group: &Group, prefix: &str, page_size: i32) -> Vec<String> {
    let mut request = v1::ListGroupsRequest {
        prefix: prefix.to_owned(),
        page_size,
        ..Default::default()
    };
    let mut names = Vec::new();
    for _ in 0..100 {
        let page = group
            .service()
            .list_groups(request.clone())
            .await
            .expect("listed")
            .into_inner();
        assert!(page_size == 0 || page.groups.len() <= page_size as usize);
        names.extend(page.groups.into_iter().map(|it| it.name));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return names;
        }
    }
    panic!("the pages do not end: {names:?}");
}

#[tokio::test]
async fn consumer_groups_of_all_coordinators_are_listed_in_order_and_in_pages() {
    let (node, group) = start(1, 0).await;
    assert!(list(&group, "", 0).await.is_empty());
    let names: Vec<_> = (0..40).map(|at| format!("g{at:02}")).collect();
    for name in names.iter().rev() {
        Group::new(&node.channel, name)
            .commit(vec![stored(0, 0)])
            .await
            .unwrap();
    }
    for page_size in [0, 2, 7, 40] {
        assert_eq!(list(&group, "", page_size).await, names);
    }
    assert_eq!(list(&group, "g1", 1).await, names[10..20]);
    assert_eq!(list(&group, "g17", 3).await, ["g17"]);
    let _member = Member::join(&node.channel, hello(Queue)).await;
    let listed = group
        .service()
        .list_groups(v1::ListGroupsRequest::default())
        .await
        .unwrap();
    assert_eq!(
        listed.into_inner().groups.pop(),
        group.describe().await.group
    );
}

#[tokio::test]
async fn a_description_has_members_owners_and_lag() {
    let started_ms = now_ms();
    let (node, group) = start(2, 0).await;
    // The lag goes by the time of the append.
    node.produce_at(TOPIC, 0, &[1; 5]).await;
    let produced_ms = now_ms();
    let hello = v1::SubscribeHello {
        client_version: "test/1".to_owned(),
        rack: "east".to_owned(),
        ..hello(Log)
    };
    let mut member = Member::join(&node.channel, hello).await;
    let partition = member.owns(2).await.remove(0);
    member.take(4).await;
    member.commit(vec![owned(&partition, 2)]).await;
    let waited_ms = now_ms() - produced_ms;
    let described = group.describe().await;
    let whole = v1::ConsumerGroup {
        name: GROUP.to_owned(),
        mode: Log.into(),
        topics: named(&[TOPIC]),
        member_count: 1,
        ..Default::default()
    };
    assert_eq!(described.group, Some(whole));
    let expected = v1::GroupMember {
        member_id: member.welcome.member_id.clone(),
        state: v1::MemberState::Active.into(),
        client_address: "127.0.0.1".to_owned(),
        client_version: "test/1".to_owned(),
        rack: "east".to_owned(),
        node_id: 1,
        partition_count: 2,
        topics: named(&[TOPIC]),
        ..Default::default()
    };
    assert_eq!(described.members, [expected]);
    assert_eq!(
        (described.epoch, position(&described)),
        (partition.epoch, (2, 5, 3))
    );
    let lag_ms = |at: usize| {
        described.partitions[at]
            .position
            .as_ref()
            .unwrap()
            .lag_ms
            .unwrap()
    };
    assert!((waited_ms..=now_ms() - started_ms).contains(&lag_ms(0)));
    assert_eq!(lag_ms(1), 0);
    let coordinator = partition_for_key(GROUP.as_bytes(), 16).cast_signed();
    assert_eq!(
        (described.coordinator_partition, described.coordinator_id),
        (coordinator, 1)
    );
}

#[tokio::test]
async fn a_paused_queue_delivers_nothing_but_takes_settlements_and_absent_fields_stay() {
    let (node, group) = start(1, 2).await;
    group.create(Queue, patient()).await;
    let leases = group.take(1).await;
    let mut expected = group.update(|it| it.paused = Some(true)).await.unwrap();
    assert!(expected.paused);
    let config = Some(v1::QueueConfig {
        attempts_max: Some(9),
        ..Default::default()
    });
    expected.config.as_mut().unwrap().attempts_max = Some(9);
    expected.declared.push("attempts_max".to_owned());
    assert_eq!(
        group.update(|it| it.config = config).await.unwrap(),
        expected
    );
    assert_eq!(group.nothing().await, [v1::ThrottleReason::Paused]);
    group.settle(&leases, Ack).await;
    let config = Some(v1::QueueConfig {
        window_records: Some(7),
        ..Default::default()
    });
    let hello = v1::SubscribeHello {
        config,
        topics: None,
        ..hello(v1::GroupMode::Unspecified)
    };
    let mut member = Member::join(&node.channel, hello).await;
    expected.config.as_mut().unwrap().window_records = Some(7);
    assert_eq!(
        (member.welcome.mode(), member.welcome.config),
        (Queue, expected.config)
    );
    member.credit(1).await;
    assert_eq!(
        member.throttled().await.reason(),
        v1::ThrottleReason::Paused
    );
    member.assert_no_records();
    group.update(|it| it.paused = Some(false)).await.unwrap();
    assert_eq!(member.records().await.first_offset, 1);
}

#[tokio::test]
async fn a_consumer_group_is_deleted_only_without_members_and_leases_and_leaves_nothing() {
    let (node, group) = start(1, 2).await;
    group.commit(vec![stored(0, 1)]).await.unwrap();
    let mut member = Member::join(&node.channel, hello(Log)).await;
    assert_fails(group.delete().await, GroupActive);
    member.leave().await;
    let mut old = Vec::new();
    for _ in 0..2 {
        group.delete().await.unwrap();
        assert_fails(group.try_describe().await, ErrorReason::UnknownGroup);
        assert!(list(&group, "", 0).await.is_empty());
        group.create(Queue, patient()).await;
        let leases = group.take(1).await;
        assert_eq!(deliveries(&leases), [(0, 1)]);
        assert_fails(group.delete().await, GroupActive);
        if !old.is_empty() {
            assert_fails(group.try_settle(old).await, ErrorReason::LeaseLost);
        }
        group.settle(&leases, Nack).await;
        old = all(&leases, Ack);
    }
}

#[tokio::test]
async fn a_deletion_waits_for_the_dead_letters_of_confirmed_rejects() {
    let (_node, group) = start(1, 1000).await;
    group.create(Queue, patient()).await;
    let leases = group.take(1000).await;
    group.settle(&leases, v1::SettleAction::Reject).await;
    eventually("it is deleted", async || group.delete().await.ok()).await;
    group.create(Queue, patient()).await;
    peek(&group, 999).await.expect("all dead letters are there");
}

#[tokio::test]
async fn a_deletion_ends_the_calls_that_wait_for_records() {
    let (_node, group) = start(1, 0).await;
    let request = v1::ReceiveRequest {
        topics: named(&[TOPIC]),
        wait_ms_max: 60_000,
        ..group.asking(1)
    };
    let deleting = eventually("it is deleted", async || group.delete().await.ok());
    let (received, ()) = tokio::join!(soon("the call ends", group.receive(request)), deleting);
    assert_fails(received, ErrorReason::UnknownGroup);
}

#[tokio::test]
async fn a_reader_without_a_stream_commits_all_of_its_offsets_or_none() {
    let (node, group) = start(2, 10).await;
    node.create_topic("other", 1).await;
    trim(&node, TOPIC, 2).await.unwrap();
    let of = |topic: &str| v1::GroupOffset {
        topic: topic.to_owned(),
        metadata: "note".to_owned(),
        ..stored(0, 0)
    };
    group
        .commit(vec![stored(0, 10), of("other")])
        .await
        .unwrap();
    group.commit(vec![stored(0, 2)]).await.unwrap();
    for (wrong, reason) in [
        (stored(0, 11), ErrorReason::OffsetOutOfRange),
        (stored(0, 1), ErrorReason::OffsetOutOfRange),
        (stored(2, 0), ErrorReason::UnknownPartition),
        (of("missing"), ErrorReason::UnknownTopic),
    ] {
        assert_fails(group.commit(vec![stored(1, 0), wrong]).await, reason);
    }
    assert_eq!(group.fetch("").await.unwrap(), [stored(0, 2), of("other")]);
    assert_eq!(group.fetch("other").await.unwrap(), [of("other")]);
    assert_eq!(group.describe().await.group.unwrap().topics, None);
    group
        .update(|it| it.topics = named(&[TOPIC]))
        .await
        .unwrap();
    assert_fails(
        group.commit(vec![stored(0, 3), of("other")]).await,
        ErrorReason::GroupMismatch,
    );
    let _member = Member::join(&node.channel, hello(Log)).await;
    assert_fails(group.commit(vec![stored(0, 3)]).await, GroupActive);
    assert_eq!(group.fetch("").await.unwrap(), [stored(0, 2)]);
}

#[tokio::test]
async fn a_reset_goes_to_an_end_an_offset_a_time_or_back_by_a_duration() {
    let (node, group) = start(2, 0).await;
    let hour_ms = i64::from(HOUR_MS);
    let times = [9, 7, 5, 3, 1].map(|hours| now_ms() - hours * hour_ms);
    node.produce_at(TOPIC, 0, &times).await;
    node.produce_at(TOPIC, 1, &times).await;
    trim(&node, TOPIC, 1).await.unwrap();
    group.commit(vec![stored(1, 1)]).await.unwrap();
    let reset = async |target, dry_run| {
        group
            .reset(|it| {
                (it.topic, it.partitions, it.target, it.dry_run) =
                    (TOPIC.to_owned(), vec![0], Some(target), dry_run);
            })
            .await
    };
    let mut from_offset = None;
    for (target, to_offset) in [
        (Target::Position(StartPosition::latest()), 5),
        (Target::Position(StartPosition::earliest()), 1),
        (Target::Position(StartPosition::at(2)), 2),
        (Target::Position(StartPosition::at_time_ms(times[3])), 3),
        (Target::AgoMs(2 * hour_ms), 4),
    ] {
        let expected = [v1::OffsetReset {
            topic: TOPIC.to_owned(),
            partition: 0,
            from_offset,
            to_offset,
            dropped_records: (to_offset - from_offset.unwrap_or(1)).max(0),
            ..Default::default()
        }];
        assert_eq!(reset(target, true).await.unwrap(), expected);
        assert_eq!(reset(target, false).await.unwrap(), expected);
        assert_eq!(
            group.fetch("").await.unwrap(),
            [stored(0, to_offset), stored(1, 1)]
        );
        from_offset = Some(to_offset);
    }
    assert_fails(
        reset(Target::Position(StartPosition::at(6)), false).await,
        ErrorReason::OffsetOutOfRange,
    );
    assert_eq!(group.reset(|_| {}).await.unwrap().len(), 2);
    assert_eq!(group.fetch("").await.unwrap(), [stored(0, 1), stored(1, 0)]);
}

#[tokio::test]
async fn a_reset_under_members_must_be_forced_and_ends_their_sessions() {
    let (node, group) = start(1, 3).await;
    let mut member = Member::join(&node.channel, hello(Log)).await;
    let old = member.owns(1).await.remove(0);
    assert_fails(group.reset(|_| {}).await, GroupActive);
    group.reset(|it| it.dry_run = true).await.unwrap();
    group
        .reset(|it| (it.dry_run, it.force) = (true, true))
        .await
        .unwrap();
    assert_eq!(member.commit(vec![owned(&old, 2)]).await, taken(1));
    group.reset(|it| it.force = true).await.unwrap();
    assert_reason(&member.error().await, ErrorReason::SessionEnded);
    let mut member = Member::join(&node.channel, member.resuming()).await;
    assert!(!member.welcome.resumed);
    assert_eq!(offsets(&member.take(1).await), [0]);
    assert_outcome(
        &member.commit(vec![owned(&old, 3)]).await,
        0,
        &[0],
        ErrorReason::StaleEpoch,
    );
}

#[tokio::test]
async fn a_queue_that_is_reset_forgets_acks_attempts_and_leases() {
    let (_node, group) = start(1, 3).await;
    group.create(Queue, patient()).await;
    let lease = group.take_one().await;
    group.settle(&group.take(1).await, Ack).await;
    group
        .try_settle(vec![lasting(&group.take_one().await, Nack, HOUR_MS)])
        .await
        .unwrap();
    assert_fails(group.reset(|_| {}).await, GroupActive);
    group.reset(|it| it.force = true).await.unwrap();
    assert_eq!(deliveries(&group.take(3).await), [(0, 1), (1, 1), (2, 1)]);
    assert_fails(
        group.try_settle(vec![part(&lease, 0..1, Ack)]).await,
        ErrorReason::LeaseLost,
    );
}

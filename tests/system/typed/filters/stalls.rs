//! A stalled consumer group shows in its description, in the figures and in the metrics, until the cause is gone.

use kelda_proto::v1::{StallReason, stats_service_client::StatsServiceClient};
use support::config;

use super::*;

fn reasons(stalls: &[v1::GroupStall]) -> Vec<StallReason> {
    stalls.iter().map(v1::GroupStall::reason).collect()
}

/// Waits until the figures say this, which loads no idle consumer group.
async fn figures_show(channel: &Channel, expected: &[StallReason]) {
    eventually("the figures have these stalls", async || {
        let mut service = StatsServiceClient::new(channel.clone());
        let request = v1::GetGroupStatsRequest {
            groups: vec![GROUP.to_owned()],
            ..Default::default()
        };
        let groups = service.get_group_stats(request).await.ok()?.into_inner();
        let request = v1::GetClusterStatsRequest::default();
        let cluster = service.get_cluster_stats(request).await.ok()?.into_inner();
        let named = cluster.stalled_groups.iter();
        let named = Vec::from_iter(named.flat_map(|it| reasons(&it.stalls)));
        let is_shown = reasons(&groups.groups.first()?.stalls) == expected
            && named == expected
            && cluster.stalled_group_count == i32::from(!expected.is_empty());
        is_shown.then_some(())
    })
    .await;
}

async fn shows(group: &Group, expected: &[StallReason]) -> v1::DescribeGroupResponse {
    figures_show(&group.channel, expected).await;
    group
        .until("it has these stalls", |it| reasons(&it.stalls) == expected)
        .await
}

#[tokio::test]
async fn a_filter_that_does_not_fit_a_later_topic_shows_without_a_worker_or_a_record() {
    let (node, group) = start(1, 0).await;
    let hello = v1::SubscribeHello {
        topics: named(&[TOPIC, "orders.eu"]),
        ..filtering(GroupMode::Queue)
    };
    Member::join(&node.channel, hello).await.leave().await;
    assert_eq!(group.describe().await.stalls, []);
    let lacking = order_schema_with("int64 total", "// int64 total");
    create_typed(&node.channel, "orders.eu", 1, lacking).await;
    let described = shows(&group, &[StallReason::Filter]).await;
    let stall = &described.stalls[0];
    assert!(stall.topic == "orders.eu" && stall.message.contains("total"));
    let stalls = Vec::from_iter(described.partitions.iter().map(|it| it.stall()));
    assert_eq!(stalls, [StallReason::Unspecified, StallReason::Filter]);
    let series = format!(r#"kelda_group_stalled{{group="{GROUP}",reason="filter"}}"#);
    eventually("the metric shows it", async || {
        node.metric(&series).await.filter(|it| *it == 1.0)
    })
    .await;

    produce(&node.channel, "orders.eu", 0, vec![order("a", 0)]).await;
    eventually("a worker hears of it", async || {
        let received = group.receive(group.asking(1)).await.ok()?;
        (received.throttles.first()?.stall() == StallReason::Filter).then_some(())
    })
    .await;
    update_schema(&node.channel, "orders.eu", order_schema())
        .await
        .unwrap();
    shows(&group, &[]).await;
}

#[tokio::test]
async fn a_failure_on_a_record_lets_other_partitions_finish_and_outlasts_member_and_node() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic(TOPIC, 2).await;
    produce(&node.channel, TOPIC, 0, orders("!+")).await;
    produce(&node.channel, TOPIC, 1, orders("+++")).await;
    let mut member = Member::join(&node.channel, filtering(GroupMode::Log)).await;
    let other = member.owns(2).await.remove(1);
    for offset in 0..3 {
        assert_eq!(offsets(&member.take(1).await), [offset]);
    }
    member.credit(1).await;
    member.commit(vec![owned(&other, 3)]).await;
    assert_failed_at(&member.error().await, 0);

    node.node.shutdown().await;
    let node = TestNode::start(config(Some(directory.path()))).await;
    let group = Group::new(&node.channel, GROUP);
    let described = shows(&group, &[StallReason::Filter]).await;
    assert!(
        described.stalls[0]
            .message
            .contains("offset 0 in partition 0")
    );
    set_filter(&group, "offset > 0").await.unwrap();
    assert_eq!(group.describe().await.stalls, []);
}

#[tokio::test]
async fn members_that_end_again_and_again_or_hang_are_a_stall_until_one_commits() {
    let (node, group) = start(1, 1).await;
    for _ in 0..3 {
        let mut member = Member::join(&node.channel, hello(GroupMode::Log)).await;
        assert_eq!(group.describe().await.stalls, []);
        member.take(1).await;
        member.leave().await;
    }
    shows(&group, &[StallReason::Crashes]).await;

    let impatient = v1::SubscribeHello {
        processing_timeout_ms: 1000,
        ..hello(GroupMode::Log)
    };
    let mut member = Member::join(&node.channel, impatient).await;
    let partition = member.owns(1).await.remove(0);
    // With credit left, the processing timeout never removes it.
    member.credit(9).await;
    member.records().await;
    shows(&group, &[StallReason::Crashes, StallReason::Member]).await;
    member.commit(vec![owned(&partition, 1)]).await;
    group
        .until("the stalls end", |it| it.stalls.is_empty())
        .await;
}

#[tokio::test]
async fn members_that_end_at_one_record_are_a_stall_also_if_they_finish_another_partition() {
    let (node, group) = start(2, 0).await;
    produce(&node.channel, TOPIC, 0, numbered(1)).await;
    // With 1 they stop in the midst of the other partition, as short runs do. Those count once in a while.
    for (left, expected) in [(1, vec![]), (0, vec![StallReason::Crashes])] {
        for _ in 0..3 {
            produce(&node.channel, TOPIC, 1, numbered(2)).await;
            let mut member = Member::join(&node.channel, hello(GroupMode::Log)).await;
            let other = member.owns(2).await.remove(1);
            let described = group.describe().await;
            let positions = described.partitions.iter().flat_map(|it| &it.position);
            let taken = member.take(positions.map(|it| it.lag_records).sum()).await;
            let sent = taken.iter().filter(|it| it.partition == 1);
            let end = sent.map(|it| it.next_offset).max().unwrap();
            member.commit(vec![owned(&other, end - left)]).await;
            member.leave().await;
        }
        assert_eq!(reasons(&group.describe().await.stalls), expected);
    }
}

#[tokio::test]
async fn members_that_return_their_credit_are_no_stall_without_a_commit() {
    let (node, group) = start(1, 1).await;
    for _ in 0..3 {
        let mut member = Member::join(&node.channel, hello(GroupMode::Log)).await;
        member.take(1).await;
        member.credit(1).await;
        member.leave().await;
    }
    assert_eq!(group.describe().await.stalls, []);

    let impatient = v1::SubscribeHello {
        processing_timeout_ms: 1000,
        ..hello(GroupMode::Log)
    };
    let mut member = Member::join(&node.channel, impatient).await;
    member.credit(9).await;
    member.records().await;
    let is_held_up = |it: &v1::DescribeGroupResponse| reasons(&it.stalls) == [StallReason::Member];
    group.until("it holds the record", is_held_up).await;
    member.credit(1).await;
    group
        .until("the stall ends", |it| it.stalls.is_empty())
        .await;
    // It would come back after three heartbeats, and about as many are still unread.
    for _ in 0..8 {
        let is_beat = |it: &v1::subscribe_response::Event| {
            matches!(it, v1::subscribe_response::Event::Heartbeat(_)).then_some(())
        };
        member.until("a heartbeat", is_beat).await;
        assert_eq!(group.describe().await.stalls, []);
    }
}

#[tokio::test]
async fn refused_dead_letters_show_after_a_restart_without_any_call() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic(TOPIC, 1).await;
    produce(&node.channel, TOPIC, 0, numbered(1)).await;
    let letters = format!("{GROUP}.dlq");
    let too_limited = v1::CreateTopicRequest {
        name: letters.clone(),
        partition_count: 1,
        config: Some(v1::TopicConfig {
            record_bytes_max: Some(16),
            ..Default::default()
        }),
        ..Default::default()
    };
    node.topics().create_topic(too_limited).await.unwrap();
    let group = Group::new(&node.channel, GROUP);
    group.create(GroupMode::Queue, patient()).await;
    group
        .settle(&group.take(1).await, SettleAction::Reject)
        .await;

    node.node.shutdown().await;
    let node = TestNode::start(config(Some(directory.path()))).await;
    let group = Group::new(&node.channel, GROUP);
    let described = shows(&group, &[StallReason::DeadLetters]).await;
    assert_eq!(described.throttles[0].stall(), StallReason::DeadLetters);
    delete_topic(&node, &letters).await.unwrap();
    group.dead_letters(1).await;
    assert_eq!(group.describe().await.stalls, []);
}

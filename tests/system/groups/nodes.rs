//! Consumer groups on several nodes.

use kelda_proto::{
    GROUPS_TOPIC,
    partitioner::partition_for_key,
    v1::{
        self, ErrorReason,
        GroupMode::{Log, Queue, QueueByKey},
        SettleAction::{Ack, Nack, Reject},
        subscribe_request::Message,
        topic_service_client::TopicServiceClient,
    },
};

use super::{
    calls::*,
    dead_letters::{DEAD, kill},
    member::{HOUR_MS, Member, hello},
    retention::{configure, in_an_hour},
    retry::retry,
    storage::{PARTITIONS, outgrow_log, purges},
};
use support::{
    cluster::{Cluster, operator},
    connect,
    wait::eventually,
};

/// Leaders stay where the test puts them.
const STILL: [&str; 2] = ["--rebalance-interval", "1h"];
const RACKS: [&str; 3] = ["a", "b", "c"];

/// The seed starts first, which spares the others the pause before a second attempt to join.
async fn three() -> Cluster {
    let [first, second, third] = RACKS.map(|it| [STILL, ["--rack", it]].concat());
    let mut cluster = Cluster::start_with(&[first]).await;
    cluster.join_with("node2", &second);
    cluster.join_with("node3", &third);
    cluster.ready().await;
    cluster
}

async fn through(cluster: &Cluster, at: usize) -> Group {
    Group::new(&connect(cluster[at].address()).await, GROUP)
}

/// Joins as a client should: it tries again after a retryable error.
async fn join(group: &Group, hello: v1::SubscribeHello) -> Member {
    eventually("it joins", async || {
        match Member::open(&group.channel, Some(Message::Hello(hello.clone()))).await {
            Err(status) if status.code() == tonic::Code::Unavailable => None,
            joined => Some(joined.expect("it joins")),
        }
    })
    .await
}

async fn lead(cluster: &Cluster, at: usize, topic: &str, partition: i32) {
    let node_id = cluster.ids().await[at];
    let request = v1::TransferLeadershipRequest {
        topic: topic.to_owned(),
        partition,
        node_id,
        topic_id: None,
    };
    eventually("it leads", async || {
        operator::service(cluster, at)
            .await
            .transfer_leadership(request.clone())
            .await
            .ok()
    })
    .await;
}

/// Makes a node the coordinator of `GROUP`.
async fn coordinate(cluster: &Cluster, at: usize) {
    let (id, group) = (cluster.ids().await[at], through(cluster, at).await);
    eventually("it coordinates", async || {
        lead(
            cluster,
            at,
            GROUPS_TOPIC,
            partition_for_key(GROUP.as_bytes(), 16).cast_signed(),
        )
        .await;
        group
            .try_describe()
            .await
            .ok()
            .filter(|it| it.coordinator_id == id)
    })
    .await;
}

#[tokio::test]
async fn a_member_whose_node_stops_is_drained_and_resumes_elsewhere_with_its_partition() {
    let mut cluster = three().await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let group = through(&cluster, 0).await;
    produce(&group.channel, TOPIC, 0, numbered(5)).await;
    let mut member = join(&through(&cluster, 2).await, hello(Log)).await;
    let partition = member.owns(1).await.remove(0);
    let _rival = join(&group, hello(Log)).await;
    coordinate(&cluster, 2).await;
    member.take(3).await;
    assert_eq!(member.commit(vec![owned(&partition, 2)]).await, taken(1));
    assert!(cluster[2].terminate().await.success());
    assert!(member.drain().await.retry_after_ms > 0);
    assert_reason(&member.error().await, ErrorReason::NotReady);
    let mut member = join(&group, member.resuming()).await;
    assert!(member.welcome.resumed);
    assert_eq!(offsets(&member.take(3).await), [2, 3, 4]);
    assert_eq!(member.commit(vec![owned(&partition, 5)]).await, taken(1));
}

#[tokio::test]
async fn streams_and_leases_go_on_when_the_coordinator_hands_over() {
    let cluster = three().await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let group = through(&cluster, 0).await;
    produce(&group.channel, TOPIC, 0, numbered(9)).await;
    let mut member = join(
        &group,
        v1::SubscribeHello {
            config: Some(patient()),
            ..hello(Queue)
        },
    )
    .await;
    for (round, at) in (0..).zip([1, 0, 2, 1]) {
        let (streamed, received) = (member.take(1).await, group.take(1).await);
        assert_eq!(
            [deliveries(&streamed), deliveries(&received)],
            [[(2 * round, 1)], [(2 * round + 1, 1)]]
        );
        coordinate(&cluster, at).await;
        assert_eq!(member.settle(all(&streamed, Ack)).await, taken(1));
        through(&cluster, 2).await.settle(&received, Ack).await;
    }
    assert_eq!(
        counts(&group.describe().await),
        v1::GroupCounts {
            acked: 8,
            ..Default::default()
        }
    );
}

#[tokio::test]
async fn a_new_node_is_a_gateway_and_a_third_makes_replicas_that_start_from_a_snapshot() {
    let mut cluster = Cluster::start_with(&[STILL]).await;
    cluster.create_topic(TOPIC, PARTITIONS, 1).await;
    let group = through(&cluster, 0).await;
    produce(&group.channel, TOPIC, 0, numbered(4)).await;
    let mut stored = vec![stored(0, 1)];
    group.commit(stored.clone()).await.unwrap();
    stored.extend(outgrow_log(&group).await);
    purges(&mut cluster[0], 50).await;
    assert_eq!(cluster.topic(0, GROUPS_TOPIC).await.replication_factor, 1);

    cluster.join_with("node2", &STILL);
    cluster.ready().await;
    let id = cluster.ids().await[1];
    eventually("it is drained", async || {
        operator::drain(&cluster, id, false).await.ok()
    })
    .await;
    operator::node_is(&cluster, 1, id, "it has no replica", |it| {
        it.replica_count == 0
    })
    .await;
    serves_all_modes(&through(&cluster, 1).await).await;
    operator::drain(&cluster, id, true).await.unwrap();

    cluster.join_with("node3", &STILL);
    cluster.ready().await;
    eventually("consumer groups have three replicas", async || {
        let places = operator::places(&cluster, 0).await?;
        let has_three = |it: &&v1::PartitionAssignment| {
            it.topic == GROUPS_TOPIC && it.settled && it.replica_ids.len() == 3
        };
        (places.iter().filter(has_three).count() == 16).then_some(())
    })
    .await;
    coordinate(&cluster, 2).await;
    cluster[0].kill();
    let group = through(&cluster, 2).await;
    assert_eq!(
        eventually("the offsets", async || group.fetch("").await.ok()).await,
        stored
    );
}

async fn serves_all_modes(group: &Group) {
    let mut member = join(group, hello(Log)).await;
    assert_eq!(values(&member.take(3).await), ["1", "2", "3"]);
    let partition = member.owns(PARTITIONS as usize).await.remove(0);
    let outcome = member
        .commit(vec![owned(&partition, 1), owned(&partition, 5)])
        .await;
    assert_outcome(&outcome, 1, &[1], ErrorReason::OffsetOutOfRange);
    assert_fails(group.delete().await, ErrorReason::GroupActive);
    member.leave().await;
    let queue = Group::new(&group.channel, "queue");
    queue.create(Queue, patient()).await;
    let leases = queue.take(2).await;
    assert_eq!(values(&leases), ["0", "1"]);
    queue.settle(&leases, Reject).await;
    queue.dead_letters(2).await;
    let listed = queue
        .service()
        .list_groups(v1::ListGroupsRequest::default())
        .await;
    assert_eq!(listed.expect("listed").into_inner().groups.len(), 2);
}

#[tokio::test]
async fn a_deleted_record_frees_its_key_in_a_quiet_partition_wherever_the_coordinator_is() {
    let cluster = three().await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let group = through(&cluster, 0).await;
    produce(&group.channel, TOPIC, 0, vec![keyed("a"); 4]).await;
    let slow = v1::QueueConfig {
        retry_delay_ms: Some(HOUR_MS),
        retry_delay_ms_max: Some(HOUR_MS),
        ..patient()
    };
    let hello = v1::SubscribeHello {
        config: Some(slow),
        ..hello(QueueByKey)
    };
    let mut member = join(&group, hello).await;
    let mut lease = member.take(1).await;
    for at in 0..3 {
        coordinate(&cluster, at).await;
        member.settle(all(&lease, Nack)).await;
        let request = v1::DeleteRecordsRequest {
            topic: TOPIC.to_owned(),
            partitions: vec![v1::PartitionTrim::before(0, at as i64 + 1)],
            topic_id: None,
        };
        let mut topics = TopicServiceClient::new(group.channel.clone());
        topics.delete_records(request).await.expect("trimmed");
        lease = member.take(1).await;
        assert_eq!(offsets(&lease), [at as i64 + 1]);
    }
}

#[tokio::test]
async fn a_replica_that_was_down_catches_up_by_a_snapshot_and_then_coordinates() {
    let mut cluster = three().await;
    cluster.create_topic(TOPIC, PARTITIONS, 3).await;
    let group = through(&cluster, 0).await;
    let mut member = join(&group, hello(Log)).await;
    coordinate(&cluster, 2).await;
    cluster[2].terminate().await;
    // The replica has the row of this member, and the snapshot does not.
    member.leave().await;
    let mut stored = vec![stored(0, 0)];
    group.commit(stored.clone()).await.unwrap();
    stored.extend(outgrow_log(&group).await);
    for at in [0, 1] {
        purges(&mut cluster[at], 50).await;
    }
    // The second time it starts from the snapshot that it was sent.
    for _ in 0..2 {
        cluster[2].start();
        cluster.ready().await;
        coordinate(&cluster, 2).await;
        assert_eq!(group.fetch("").await.unwrap(), stored);
        assert_eq!(group.describe().await.members, []);
        cluster[2].kill();
    }
}

#[tokio::test]
async fn members_get_the_partitions_that_are_led_in_their_rack_and_wait_for_those_that_are_down() {
    let mut cluster = three().await;
    // With one replica, no election moves a leader.
    cluster.create_topic(TOPIC, 6, 1).await;
    let creating = v1::SubscribeHello {
        topics: named(&["none"]),
        ..hello(Log)
    };
    join(&through(&cluster, 0).await, creating)
        .await
        .leave()
        .await;
    let mut members = Vec::new();
    for (at, rack) in [(2, ""), (2, "a"), (1, "")] {
        let hello = v1::SubscribeHello {
            rack: rack.to_owned(),
            topics: None,
            ..hello(Log)
        };
        members.push(join(&through(&cluster, at).await, hello).await);
    }
    operator::rebalance(&cluster, 0).await;
    let (ids, topic) = (cluster.ids().await, cluster.topic(0, TOPIC).await);
    through(&cluster, 0)
        .await
        .update(|it| it.topics = named(&[TOPIC]))
        .await
        .unwrap();
    for (member, at) in members.iter_mut().zip([2, 0, 1]) {
        let led = topic
            .partitions
            .iter()
            .filter(|it| it.replicas[0].node_id == ids[at]);
        let owned: Vec<_> = member.owns(2).await.iter().map(|it| it.partition).collect();
        assert_eq!(
            owned,
            led.map(|it| it.partition).collect::<Vec<_>>(),
            "rack {}",
            RACKS[at]
        );
    }

    let down = topic
        .partitions
        .iter()
        .position(|it| it.replicas[0].node_id == ids[0])
        .unwrap();
    let (group, member) = (through(&cluster, 2).await, &mut members[1]);
    produce(&group.channel, TOPIC, down as i32, numbered(1)).await;
    cluster[0].terminate().await;
    member.credit(1).await;
    group
        .until("the lag is unknown", |it| {
            it.partitions[down]
                .position
                .as_ref()
                .unwrap()
                .lag_ms
                .is_none()
        })
        .await;
    assert_eq!(
        member.throttled().await.reason(),
        v1::ThrottleReason::Unavailable
    );
    has_stall(&group, down, v1::StallReason::Unavailable).await;
    cluster[0].start();
    assert_eq!(member.records().await.partition, down as i32);
    has_stall(&group, down, v1::StallReason::Unspecified).await;
}

async fn has_stall(group: &Group, partition: usize, stall: v1::StallReason) {
    let has = |it: &v1::DescribeGroupResponse| it.partitions[partition].stall() == stall;
    group.until("the partition has this stall", has).await;
}

/// A cluster in which `TOPIC` has one replica; the place of its node, and those of the other two.
async fn with_one_replica() -> (Cluster, [usize; 3]) {
    let cluster = three().await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let at = cluster.leader(TOPIC, 0, None).await;
    (cluster, [at, (at + 1) % 3, (at + 2) % 3])
}

#[tokio::test]
async fn a_partition_without_a_leader_fails_no_other_commit_and_ends_no_stream() {
    let (mut cluster, [leader, gateway, _]) = with_one_replica().await;
    let group = through(&cluster, gateway).await;
    produce(&group.channel, TOPIC, 0, numbered(3)).await;
    let mut member = join(&group, hello(Log)).await;
    let partition = member.owns(1).await.remove(0);
    member.take(3).await;
    coordinate(&cluster, gateway).await;
    cluster[leader].kill();
    assert_eq!(
        member.throttled().await.reason(),
        v1::ThrottleReason::Unavailable
    );
    let outcome = member
        .commit(vec![owned(&partition, 4), owned(&partition, 3)])
        .await;
    assert_outcome(&outcome, 1, &[0], ErrorReason::NoLeader);
}

#[tokio::test]
async fn records_that_cannot_be_read_or_whose_receive_is_cancelled_lose_no_attempt() {
    let (mut cluster, [leader, gateway, coordinator]) = with_one_replica().await;
    let (group, far) = (
        through(&cluster, coordinator).await,
        through(&cluster, gateway).await,
    );
    group.create(Queue, patient()).await;
    coordinate(&cluster, coordinator).await;
    // Only now: as an earlier coordinator, the gateway would have them in its cache.
    produce(&group.channel, TOPIC, 0, numbered(3)).await;
    group.settle(&group.take(1).await, Ack).await;
    cluster[leader].pause();
    // The first ends with its caller, the second before its lease does. Both wait for the paused node.
    let _ = tokio::time::timeout(
        std::time::Duration::from_millis(500),
        far.receive(far.asking(1)),
    )
    .await;
    let config = Some(v1::QueueConfig {
        lease_ms: Some(2000),
        ..patient()
    });
    let unread = far
        .receive(v1::ReceiveRequest {
            config,
            ..far.asking(1)
        })
        .await;
    assert_eq!(unread.expect("answered").leases, []);
    group
        .update(|it| it.config = Some(patient()))
        .await
        .expect("updated");
    cluster[leader].resume();
    let mut delivered = deliveries(&group.take(2).await);
    delivered.sort_unstable();
    assert_eq!(delivered, [(1, 1), (2, 1)]);
}

#[tokio::test]
async fn dead_letters_gain_replicas_and_retention_asks_a_coordinator_on_another_node() {
    let flags = [STILL, ["--retention-interval", "200ms"]].concat();
    let mut cluster = Cluster::start_with(std::slice::from_ref(&flags)).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let group = through(&cluster, 0).await;
    group.create(Queue, patient()).await;
    kill(&group, 0, numbered(1)).await;
    cluster.join_with("node2", &flags);
    cluster.join_with("node3", &flags);
    cluster.ready().await;
    eventually("the dead letters get three replicas", async || {
        (cluster.topic(0, DEAD).await.replication_factor == 3).then_some(())
    })
    .await;
    coordinate(&cluster, 1).await;
    produce(&group.channel, TOPIC, 0, vec![in_an_hour()]).await;
    configure(&group.channel, |it| it.retention_ms = Some(1)).await;
    let described = group
        .until("the log is trimmed", |it| {
            it.partitions[0].log_start_offset > Some(0)
        })
        .await;
    assert_eq!(described.partitions[0].log_start_offset, Some(1));
    let far = through(&cluster, 2).await;
    eventually("it is retried", async || retry(&far).await.ok()).await;
    assert_eq!(values(&join(&far, hello(Queue)).await.take(1).await), ["0"]);
}

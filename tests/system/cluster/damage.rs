//! Replicas that a bad disk has damaged: their partition is served by the others, everybody can see what is wrong, and they
//! are replaced.

use std::{
    fs,
    time::{Duration, Instant},
};

use kelda_proto::{
    payload,
    v1::{
        ProduceRequest, ReplicaState, UpdateTopicRequest,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};

use super::ask::{self, TOPIC};
use support::{
    cluster::{
        Cluster, Damage,
        operator::{places, settled, transfer},
    },
    connect, files, pages, record,
    rot::flip_payload,
    wait::{eventually, eventually_after},
};

/// The group of the only partition.
const GROUP: u64 = 1;
/// Less than a node looks for a leader.
const AT_ONCE: Duration = Duration::from_secs(5);
/// How long a silent node still counts as there.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Lets a node lead the partition.
async fn lead(cluster: &Cluster, node: u64) {
    eventually("another node leads", async || {
        transfer(cluster, 0, TOPIC, node).await.ok()
    })
    .await;
}

/// Waits until a node has given up a damaged replica.
async fn replaced(cluster: &Cluster, at: usize) {
    eventually("it is replaced", async || {
        let log = cluster[at].log();
        log.contains("damaged replica was emptied").then_some(())
    })
    .await;
}

/// Waits until all replicas are there and have everything.
async fn sound(cluster: &Cluster, asked: usize) {
    settled(cluster, asked, 3).await;
    eventually("all replicas are sound", async || {
        let topic = cluster.topic(asked, TOPIC).await;
        let states = &topic.partitions[0].replicas;
        let is_sound = |it: &kelda_proto::v1::Replica| it.state() == ReplicaState::InSync;
        (states.len() == 3 && states.iter().all(is_sound)).then_some(())
    })
    .await;
    eventually("nobody says otherwise", async || {
        let places = places(cluster, asked).await?;
        places.iter().all(|it| it.unwell.is_empty()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_be_opened_is_replaced_and_its_node_serves_meanwhile() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    lead(&cluster, 1).await;
    for value in ["a", "b"] {
        ask::produce(cluster.addresses()[0], value)
            .await
            .expect("produced");
    }
    cluster[2].terminate().await;
    cluster[2].damage(GROUP, Damage::End);
    cluster[2].start();
    cluster.ready().await;
    let asked = Instant::now();
    let produced = ask::produce(cluster.addresses()[2], "c").await;
    assert_eq!(produced.expect("the leader is well"), 2);
    assert!(asked.elapsed() < AT_ONCE, "{:?}", asked.elapsed());
    replaced(&cluster, 2).await;
    sound(&cluster, 2).await;
    let id = cluster.ids().await[2];
    lead(&cluster, id).await;
    let values = ask::all_values(cluster.addresses()[2], 3).await;
    assert_eq!(values, ["a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_is_seen_by_all_while_the_others_cannot_replace_it() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    lead(&cluster, 1).await;
    ask::produce(cluster.addresses()[0], "a")
        .await
        .expect("produced");
    cluster[2].terminate().await;
    cluster[2].damage(GROUP, Damage::End);
    // With one more away, the others are too few to do without it.
    cluster[1].kill();
    cluster[2].start();
    eventually("it is seen", async || {
        let topic = cluster.topic(0, TOPIC).await;
        let states = topic.partitions[0].replicas.iter();
        let mut damaged = states.filter(|it| it.state() == ReplicaState::Damaged);
        let seen = damaged.next()?.node_id;
        let closed = pages::metric(cluster.addresses()[2], "kelda_closed_replicas").await?;
        (closed == 1.0).then_some(seen)
    })
    .await;
    cluster[1].start();
    sound(&cluster, 0).await;
}

async fn set_replicas(cluster: &Cluster, replication_factor: i32) {
    eventually("the replication factor is another one", async || {
        let request = UpdateTopicRequest {
            name: TOPIC.to_owned(),
            replication_factor,
            ..Default::default()
        };
        let mut topics = TopicServiceClient::new(connect(cluster.addresses()[0]).await);
        topics.update_topic(request).await.ok()
    })
    .await;
    let replicas = usize::try_from(replication_factor).expect("small");
    settled(cluster, 0, replicas).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_that_is_wanted_no_more_is_deleted_and_may_come_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    lead(&cluster, 1).await;
    ask::produce(cluster.addresses()[0], "a")
        .await
        .expect("produced");
    cluster[2].terminate().await;
    eventually_after(SILENCE_MAX, "it is known to be gone", async || {
        let topic = cluster.topic(0, TOPIC).await;
        let mut states = topic.partitions[0].replicas.iter();
        states
            .any(|it| it.state() == ReplicaState::Silent)
            .then_some(())
    })
    .await;
    set_replicas(&cluster, 1).await;
    cluster[2].damage(GROUP, Damage::End);
    cluster[2].start();
    cluster.ready().await;
    set_replicas(&cluster, 3).await;
    sound(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_read_its_log_lets_others_lead_and_is_replaced() {
    let small = ["--tail-bytes", "1MiB", "--cache-bytes", "1MiB"];
    let mut cluster = Cluster::start_with(&[small; 3]).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    cluster[2].terminate().await;
    let value = "x".repeat(300_000);
    for _ in 0..12 {
        let request = ProduceRequest {
            topic: TOPIC.to_owned(),
            partition: Some(0),
            payload: payload::records(vec![record(&value)]),
            ..Default::default()
        };
        eventually("it is produced", async || {
            let mut produce = ProduceServiceClient::new(connect(cluster.addresses()[1]).await);
            produce.produce(request.clone()).await.ok()
        })
        .await;
    }
    eventually("the first node has all", async || {
        let topic = cluster.topic(0, TOPIC).await;
        (topic.partitions[0].end_offset >= Some(12)).then_some(())
    })
    .await;
    cluster[0].terminate().await;
    cluster[0].damage(GROUP, Damage::Entry);
    cluster[0].start();
    cluster[0].ready(3).await;
    let id = cluster.ids().await[0];
    let has_ended = |cluster: &Cluster| {
        let log = cluster[0].log();
        log.contains("a Raft group ended unexpectedly")
    };
    eventually("it leads, or has found the damage before", async || {
        let transferred = transfer(&cluster, 1, TOPIC, id).await;
        (transferred.is_ok() || has_ended(&cluster)).then_some(())
    })
    .await;
    // It needs the damaged entry from its leader.
    cluster[2].start();
    eventually("the leader gives up", async || {
        has_ended(&cluster).then_some(())
    })
    .await;
    replaced(&cluster, 0).await;
    sound(&cluster, 1).await;
    for at in 0..3 {
        let produced = ask::produce(cluster.addresses()[at], "y").await;
        produced.expect("the partition is led");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_with_the_longest_log_brings_its_successor_up_to_date() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    let (ids, first) = (cluster.ids().await, cluster[0].address());
    let produce = async |value: &str| {
        eventually("it is produced", async || {
            ask::produce_once(first, value).await.ok()
        })
        .await
    };
    let marked = "<marked>.";
    eventually("it is produced", async || {
        ask::produce(first, marked).await.ok()
    })
    .await;
    // A node that has led has the record.
    lead(&cluster, ids[1]).await;
    lead(&cluster, ids[0]).await;
    cluster[1].terminate().await;
    let end = produce("missed").await + 1;
    cluster[2].terminate().await;
    cluster[0].terminate().await;
    flip_payload(cluster[0].directory(), "<marked>");
    cluster[0].start();
    cluster[1].start();
    cluster[0].ready(3).await;

    assert_eq!(produce("new").await, end);
    let values = ask::all_values(first, 3).await;
    assert_eq!(values[values.len() - 3..], [marked, "missed", "new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_withholds_an_entry_says_so_and_the_third_replica_heals_it() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    let (first, marked) = (cluster[0].address(), "<marked>.");
    lead(&cluster, cluster.ids().await[0]).await;
    cluster[1].terminate().await;
    eventually("it is produced", async || {
        ask::produce(first, marked).await.ok()
    })
    .await;
    cluster[2].terminate().await;
    cluster[0].terminate().await;
    flip_payload(cluster[0].directory(), "<marked>");
    cluster[0].start();
    cluster[1].start();
    eventually("the log names the cause", async || {
        cluster[0].log().find("withholds a damaged entry")
    })
    .await;

    cluster[2].start();
    replaced(&cluster, 0).await;
    sound(&cluster, 0).await;
    assert_eq!(ask::all_values(first, 1).await[0], marked);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_is_damaged_at_the_leader_is_read_from_another_replica() {
    let small = ["--tail-bytes", "1MiB", "--cache-bytes", "1MiB"];
    let mut cluster = Cluster::start_with(&[small; 3]).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    let value = "x".repeat(300_000);
    for _ in 0..4 {
        let produced = ask::produce(cluster.addresses()[1], &value).await;
        produced.expect("acknowledged");
    }
    eventually("the first node has all", async || {
        let topic = cluster.topic(0, TOPIC).await;
        (topic.partitions[0].end_offset >= Some(4)).then_some(())
    })
    .await;
    cluster[0].terminate().await;
    cluster[0].damage(GROUP, Damage::Entry);
    cluster[0].start();
    cluster.ready().await;
    let id = cluster.ids().await[0];
    lead(&cluster, id).await;
    for asked in 0..3 {
        let fetched = ask::fetch(cluster.addresses()[asked], 0).await;
        let values = ask::values(fetched.expect("two replicas are well"));
        assert_eq!(values[0], value);
    }
    replaced(&cluster, 0).await;
    sound(&cluster, 1).await;
    lead(&cluster, id).await;
    let values = ask::all_values(cluster.addresses()[0], 4).await;
    assert!(values.iter().all(|it| *it == value));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_active_volume_in_a_crash_serves_and_gets_its_replica_back() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    // So large that it goes straight to the volume.
    let large = "a".repeat(140_000);
    let produced = ask::produce(cluster.addresses()[0], &large).await;
    produced.expect("produced");
    // Then it has stored the record, whether it led before or not.
    for node in [1, cluster.ids().await[2], 1] {
        lead(&cluster, node).await;
    }
    cluster[2].kill();
    let active = files::volumes(cluster[2].directory()).pop();
    fs::write(active.expect("it has one"), [7; 10_000]).expect("written");
    cluster[2].start();
    cluster.ready().await;
    let log = cluster[2].log();
    assert!(log.contains("a volume is damaged"));
    let produced = ask::produce(cluster.addresses()[2], "b").await;
    assert_eq!(produced.expect("the leader is well"), 1);
    replaced(&cluster, 2).await;
    sound(&cluster, 2).await;
    lead(&cluster, cluster.ids().await[2]).await;
    assert_eq!(
        ask::all_values(cluster.addresses()[2], 2).await,
        [large.as_str(), "b"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_many_replicas_at_once_does_not_pause_between_them() {
    const PARTITIONS: usize = 24;
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, PARTITIONS as i32, 3).await;
    settled(&cluster, 0, 3).await;
    let is_sound = |it: &kelda_proto::v1::Replica| it.state() == ReplicaState::InSync;
    let all_are_sound = async |cluster: &Cluster| {
        let partitions = cluster.topic(2, TOPIC).await.partitions;
        let replicas = partitions.iter().flat_map(|it| &it.replicas);
        (replicas.filter(|it| is_sound(it)).count() == 3 * PARTITIONS).then_some(())
    };
    eventually("all are sound", async || all_are_sound(&cluster).await).await;
    // A stop moves all entries to the volumes.
    assert!(cluster[2].terminate().await.success());
    for volume in files::volumes(cluster[2].directory()) {
        fs::write(volume, [7; 10_000]).expect("written");
    }
    cluster[2].start();
    cluster.ready().await;
    let log = cluster[2].log();
    let lost = log.matches("partition cannot be opened").count();
    assert!(lost > PARTITIONS / 2, "{log}");
    eventually("all are replaced", async || {
        let log = cluster[2].log();
        (log.matches("damaged replica was emptied").count() >= lost).then_some(())
    })
    .await;
    eventually("all are sound again", async || {
        all_are_sound(&cluster).await
    })
    .await;
}

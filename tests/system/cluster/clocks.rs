//! Clocks that are wrong: what was written meanwhile is corrected, and nothing is deleted for it.

use std::time::{Duration, Instant};

use futures::future::join_all;
use kelda_proto::{
    payload,
    v1::{
        CreateTopicRequest, GetTopicRequest, ListOffsetsRequest, LogRecord, PartitionInfo,
        ProduceRequest, TopicConfig, produce_service_client::ProduceServiceClient,
        topic_service_client::TopicServiceClient,
    },
};
use kelda_server::telemetry::clock;

use super::ask::{self, TOPIC};
use crate::tables::fixtures;
use support::{
    cluster::{
        Clock, Cluster, Options, Ports,
        operator::{places, settled, transfer},
    },
    connect, queue, record,
    wait::eventually,
    workloads::tables::calls::{Call, Outcome},
};

const YEARS: i64 = 5 * 365 * 86_400;
const MINUTE_MS: u64 = 60_000;

fn keep_for(retention_ms: i64) -> TopicConfig {
    TopicConfig {
        retention_ms: Some(retention_ms),
        ..TopicConfig::default()
    }
}

async fn create(cluster: &Cluster, name: &str, config: TopicConfig) {
    let request = CreateTopicRequest {
        name: name.to_owned(),
        config: Some(config),
        ..Default::default()
    };
    let mut topics = TopicServiceClient::new(connect(cluster.addresses()[0]).await);
    topics.create_topic(request).await.expect("created");
}

/// Produces a record, and returns when it was appended.
async fn produce(cluster: &Cluster, topic: &str) -> Option<i64> {
    append(cluster, topic, record("x")).await
}

async fn append(cluster: &Cluster, topic: &str, record: LogRecord) -> Option<i64> {
    let request = ProduceRequest {
        topic: topic.to_owned(),
        partition: Some(0),
        payload: payload::records(vec![record]),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(connect(cluster.addresses()[0]).await);
    let answer = service.produce(request).await.ok()?.into_inner();
    answer.partitions[0].append_time_ms
}

async fn partition(cluster: &Cluster, name: &str) -> PartitionInfo {
    let mut topics = TopicServiceClient::new(connect(cluster.addresses()[0]).await);
    let name = name.to_owned();
    let topic = topics
        .get_topic(GetTopicRequest {
            name,
            topic_id: None,
        })
        .await;
    let topic = topic.expect("there").into_inner().topic.expect("given");
    topic.partitions[0].clone()
}

/// Waits until no more than `left` records are there.
async fn trimmed(cluster: &Cluster, name: &str, left: i64) {
    eventually("old records are deleted", async || {
        let partition = partition(cluster, name).await;
        (partition.log_start_offset.map(|it| it + left) == partition.end_offset).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_was_years_ahead_for_a_moment_deletes_nothing_and_keeps_nothing() {
    let Some(clock) = Clock::make() else { return };
    let mut cluster = Cluster::empty();
    cluster.add(Options {
        environment: clock.environment(),
        arguments: vec!["--retention-interval".to_owned(), "200ms".to_owned()],
        ..Options::new("node1", &Ports::client())
    });
    cluster[0].start();
    cluster.ready().await;
    create(&cluster, "kept", keep_for(7 * 86_400_000)).await;
    create(&cluster, "short", keep_for(2000)).await;
    let last = TopicConfig {
        retention_bytes: Some(1),
        ..TopicConfig::default()
    };
    create(&cluster, "without_clock", last).await;
    produce(&cluster, "kept").await.expect("produced");
    for ahead in [YEARS, -YEARS / 10] {
        clock.jump(ahead);
        for topic in ["kept", "short", "without_clock", "without_clock"] {
            produce(&cluster, topic).await.expect("produced");
        }
        // Retention looks at the topics by name: after this one it has seen the others.
        trimmed(&cluster, "without_clock", 1).await;
        clock.jump(0);
        let appended = produce(&cluster, "kept").await.expect("produced");
        let late = clock::now_ms().abs_diff(appended);
        assert!(late < MINUTE_MS, "{late} ms from now");
        produce(&cluster, "short").await.expect("produced");
        trimmed(&cluster, "short", 0).await;
    }
    let kept = partition(&cluster, "kept").await;
    assert_eq!((kept.log_start_offset, kept.end_offset), (Some(0), Some(5)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_is_wrong_has_the_time_of_the_others() {
    let Some(clock) = Clock::make() else { return };
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let node = settled(&cluster, 0, 3).await[0].replica_ids[0];
    clock.jump(YEARS);
    cluster[0].kill();
    cluster[0].options.environment = clock.environment();
    cluster[0].start();
    cluster.ready().await;
    let status = cluster[0].ready(3).await;
    let me = status.node.map_or(node, |it| it.id);
    eventually("the node with the wrong clock leads", async || {
        // It may take several.
        let _ = transfer(&cluster, 0, TOPIC, me).await;
        (places(&cluster, 0).await?.first()?.leader_id == Some(me)).then_some(())
    })
    .await;
    let appended = eventually("produced", async || produce(&cluster, TOPIC).await).await;
    let late = clock::now_ms().abs_diff(appended);
    assert!(late < MINUTE_MS, "{late} ms from now");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_machine_was_suspended_does_not_answer_while_another_leads() {
    let Some(mut cluster) = Cluster::start_with_clocks(3).await else {
        return;
    };
    cluster.create_topic(TOPIC, 1, 3).await;
    let leader = cluster.leader(TOPIC, 0, None).await;
    let addresses = cluster.addresses();
    let channel = connect(addresses[leader]).await;
    ask::produce(addresses[leader], "before")
        .await
        .expect("acknowledged");
    cluster[leader].pause();
    let suspended = Instant::now();
    eventually("another leads", async || {
        let appended = ask::produce(addresses[(leader + 1) % 3], "meanwhile").await;
        appended.ok()
    })
    .await;

    // The calls are there before it hears of anything else.
    let asking = (0..20).map(|_| {
        let request = ListOffsetsRequest {
            topic: TOPIC.to_owned(),
            ..Default::default()
        };
        let mut topics = TopicServiceClient::new(channel.clone());
        async move { topics.list_offsets(request).await }
    });
    let mut asking = Box::pin(join_all(asking));
    let sent = tokio::time::timeout(Duration::from_millis(100), &mut asking).await;
    sent.expect_err("it stands still");
    cluster.clock(leader).suspend(suspended.elapsed());
    cluster[leader].resume();
    for answer in asking.await.into_iter().flatten() {
        let end = answer.into_inner().offsets[0].end_offset;
        assert!(end >= 2, "it says that the partition ends at {end}");
    }
}

fn living_for(ttl_ms: i64, key: &str) -> LogRecord {
    LogRecord {
        ttl_ms: Some(ttl_ms),
        ..fixtures::keyed(key, Some("x"))
    }
}

#[tokio::test]
async fn no_jump_of_the_clock_moves_the_end_of_a_key() {
    let Some(cluster) = Cluster::start_with_clocks(1).await else {
        return;
    };
    let node = &cluster.channels()[0];
    fixtures::create(node, 1, fixtures::indexed()).await;
    let exists = async |key| Call::get(key).answer(node).await != Outcome::Absent;
    let both = [living_for(3_600_000, "long"), living_for(500, "short")];
    for (ahead, first) in [(YEARS, 0), (-YEARS / 10, 1)] {
        fixtures::produce(node, both[first..].to_vec())
            .await
            .unwrap();
        assert!(exists("long").await);
        cluster.clock(0).jump(ahead);
        let has_ended = async || (!exists("short").await).then_some(());
        eventually("the short key ends", has_ended).await;
        // It makes the node look at its keys.
        fixtures::produce(node, [living_for(1, "short")])
            .await
            .unwrap();
        eventually("the next one ends", has_ended).await;
        assert!(exists("long").await, "{ahead} s ahead");
    }
}

#[tokio::test]
async fn a_queue_drops_no_job_for_a_clock_that_has_jumped_forward() {
    let Some(cluster) = Cluster::start_with_clocks(1).await else {
        return;
    };
    cluster.create_topic("orders", 1, 1).await;
    let job = living_for(3_600_000, "job");
    append(&cluster, "orders", job).await.expect("produced");
    cluster.clock(0).jump(YEARS);
    produce(&cluster, "orders").await.expect("produced");
    let lease = queue::receive(&cluster.channels()[0], "workers").await;
    assert_eq!(lease.records[0].offset, 0);
}

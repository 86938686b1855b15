//! A node that has lost the others: who follows a topic there hears how old the news is, and goes on elsewhere.

use std::{net::SocketAddr, time::Duration};

use kelda_client::{Client, Event, Options};
use kelda_proto::v1::{ConsumeRequest, ErrorReason, consume_response::Event as Message};

use super::{
    ask::{self, TOPIC},
    partitions::catalog_leader,
};
use support::{
    cluster::{
        Cluster,
        operator::{at_rest, nodes, remove, settled},
    },
    connect,
    reader::{Reader, follow},
    wait::{eventually, soon},
};

/// From this age on an end counts as not known.
const OLD_MS: i64 = 1000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follow_stream_says_how_old_its_end_is_and_ends_when_its_node_is_alone() {
    // The leader, and a follower.
    for behind in [0, 1] {
        let mut cluster = Cluster::start(3).await;
        cluster.create_topic(TOPIC, 1, 3).await;
        settled(&cluster, 0, 3).await;
        let leader = cluster.leader(TOPIC, 0, None).await;
        let produced = ask::produce(cluster.addresses()[leader], "before").await;
        produced.expect("acknowledged");
        assert_ends_alone(&mut cluster, (leader + behind) % 3).await;
    }
}

async fn assert_ends_alone(cluster: &mut Cluster, alone: usize) {
    let channel = connect(cluster.addresses()[alone]).await;
    let mut reader = eventually("it knows the topic", async || {
        Reader::open(&channel, follow(TOPIC)).await.ok()
    })
    .await;
    loop {
        if let Some(Message::Heartbeat(beat)) = reader.event().await.expect("it goes on") {
            let at = beat.positions[0];
            if at.next_offset == 1 && at.end_age_ms < OLD_MS {
                break;
            }
        }
    }

    // What the others do now, nobody here can know.
    for other in (0..3).filter(|other| *other != alone) {
        cluster[other].pause();
    }
    let mut oldest = 0;
    let ended = loop {
        match reader.event().await {
            Ok(Some(Message::Heartbeat(beat))) => {
                oldest = oldest.max(beat.positions[0].end_age_ms);
            }
            Ok(other) => panic!("there is nothing else to tell: {other:?}"),
            Err(status) => break kelda_client::Error::from(status),
        }
    };
    assert_eq!(ended.reason(), Some(ErrorReason::NoLeader), "{ended:?}");
    assert!(ended.retryable());
    assert!(oldest >= OLD_MS, "it told an end of {oldest} ms ago as new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_consumer_of_a_node_that_is_cut_off_goes_on_at_another() {
    let Some(mut cluster) = Cluster::start_apart(3).await else {
        return;
    };
    cluster.create_topic(TOPIC, 1, 3).await;
    let old = cluster.leader(TOPIC, 0, None).await;
    let addresses = cluster.addresses();
    ask::produce(addresses[old], "before")
        .await
        .expect("acknowledged");
    let order = [old, (old + 1) % 3, (old + 2) % 3];
    let client = Client::connect(Options {
        servers: order.map(|at| addresses[at].to_string()).to_vec(),
        spread: false,
        keepalive_timeout: Duration::from_secs(1),
        ..Options::default()
    });
    let client = client.await.expect("connected");
    let request = ConsumeRequest {
        topic: TOPIC.to_owned(),
        follow: true,
        ..ConsumeRequest::default()
    };
    let mut consumer = client.consume(request).await.expect("opened");
    let mut read = async |offset: u64| {
        loop {
            let event = soon("records", consumer.next()).await.expect("it goes on");
            if let Some(Event::Records { next_offset, .. }) = event {
                assert_eq!(next_offset, offset);
                return;
            }
        }
    };
    read(1).await;
    // It is reached by its clients, and by no other node.
    cluster.network().isolate(&[old]);
    eventually("the others go on", async || {
        ask::produce(addresses[order[1]], "after").await.ok()
    })
    .await;
    read(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn heartbeats_go_on_while_one_of_several_partitions_is_led_by_a_frozen_node() {
    /// More than is on its way to a reader who has not begun to read.
    const RECORDS: usize = 12;
    const BEATS: usize = 5;
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 3, 1).await;
    // Each node has one of them.
    settled(&cluster, 0, 1).await;
    let frozen = cluster.leader(TOPIC, 0, None).await;
    let addresses = cluster.addresses();
    for _ in 0..RECORDS {
        let value = "x".repeat(1_000_000);
        ask::produce(addresses[frozen], &value)
            .await
            .expect("acknowledged");
    }
    let request = ConsumeRequest {
        message_bytes_max: 1000,
        ..follow(TOPIC)
    };
    let asked = connect(addresses[(frozen + 1) % 3]).await;
    let mut reader = Reader::open(&asked, request).await.expect("opened");
    cluster[frozen].pause();
    let mut beats = 0;
    while beats < BEATS {
        match reader.event().await.expect("it lives") {
            Some(Message::Heartbeat(beat)) => {
                let at = beat.positions.iter().find(|at| at.partition == 0);
                assert!(at.expect("all are told").next_offset < RECORDS as i64);
                beats += 1;
            }
            Some(Message::Records(_)) => {}
            other => panic!("{other:?}"),
        }
    }
}

/// What a user waits for at most, where the first of his nodes cannot help: less than any call of it would take.
const SOON: Duration = Duration::from_secs(8);

/// Runs a command of a user who names these nodes, and checks that one of them answers soon.
async fn assert_answered(cluster: &Cluster, servers: &[SocketAddr], arguments: &[&str]) {
    let servers: Vec<_> = servers.iter().map(ToString::to_string).collect();
    let mut command = cluster[1].options.command();
    command
        .args(arguments)
        .args(["--server", &servers.join(",")])
        .stdin(std::process::Stdio::null());
    let started = std::time::Instant::now();
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = output.await.expect("no panic").expect("the binary starts");
    let took = started.elapsed();
    // The health of a cluster with a silent node is another matter.
    let is_answered = output.status.success() || !output.stdout.is_empty();
    assert!(is_answered, "{arguments:?}: {output:?}");
    assert!(took < SOON, "{arguments:?} took {took:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_asks_the_next_node_when_the_first_is_frozen() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    cluster[0].pause();
    let addresses = cluster.addresses();
    eventually("the others go on", async || {
        ask::produce(addresses[1], "x").await.ok()
    })
    .await;
    for arguments in [
        &["cluster", "status"][..],
        &["cluster", "nodes"],
        &["cluster", "health"],
        &["cluster", "drain", "node2", "--undo"],
        &["cluster", "transfer", TOPIC, "0", "node2"],
        &["topic", "list"],
        &["topic", "describe", TOPIC],
        &["topic", "create", "more", "--replication-factor", "1"],
        &["topic", "alter", TOPIC, "--retention", "1h"],
        &["consume", TOPIC],
        &["produce", TOPIC],
        &["topic", "trim", TOPIC, "--before", "latest"],
        &["topic", "delete", "more", "--yes"],
    ] {
        assert_answered(&cluster, &addresses, arguments).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_need_to_know_all_partitions_ask_the_next_node_too() {
    // The catalog's leader, and another node.
    for frozen in [0, 1] {
        let mut cluster = Cluster::start(4).await;
        cluster.create_topic(TOPIC, 1, 3).await;
        at_rest(&cluster, 0).await;
        let all = nodes(&cluster, 0).await.expect("answered");
        let empty = all.iter().find(|node| node.replica_count == 0);
        let empty = empty.expect("there are three replicas").name.as_str();
        let leader = catalog_leader(&cluster, None).await;
        let order = [0, 1, 2, 3].map(|behind| (leader + frozen + behind) % 4);
        let servers = order.map(|at| cluster.addresses()[at]);
        cluster[order[0]].pause();
        eventually("the others go on", async || {
            ask::produce(servers[1], "x").await.ok()
        })
        .await;
        for arguments in [["cluster", "plan"], ["cluster", "rebalance"]] {
            assert_answered(&cluster, &servers, &arguments).await;
        }
        // Until the next leader of a partition is known, any node may have the only replica.
        settled(&cluster, order[1], 3).await;
        assert_answered(&cluster, &servers, &["cluster", "remove", empty]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_of_the_catalog_is_removed_although_its_successor_is_frozen() {
    let mut cluster = Cluster::start(3).await;
    // The first three vote.
    let successor = cluster.join("node4");
    cluster.ready().await;
    let voter = cluster.ids().await[2];
    cluster[successor].pause();
    eventually("the voter is removed", async || {
        remove(&cluster, voter, false).await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_of_the_catalog_is_removed_soon_although_another_voter_is_frozen() {
    let mut cluster = Cluster::start(3).await;
    let learner = cluster.join("node4");
    cluster.ready().await;
    let leader = catalog_leader(&cluster, None).await;
    let servers = [cluster.addresses()[learner]];
    let name = cluster[leader].options.name.clone();
    cluster[(leader + 1) % 3].pause();
    eventually("the frozen node is not waited for", async || {
        let all = nodes(&cluster, learner).await?;
        all.iter().any(|node| !node.alive).then_some(())
    })
    .await;
    assert_answered(&cluster, &servers, &["cluster", "remove", &name]).await;
}

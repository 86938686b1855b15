//! Metrics of a node without others.

use std::os::unix::fs::MetadataExt as _;

use kelda_proto::{
    payload,
    v1::{ProduceRequest, ProducerSession},
};
use kelda_server::config::Config;
use tokio::{io::AsyncWriteExt as _, net::TcpStream};

use super::{SOME_SECONDS, budget, network, produce, shows, within};
use support::{
    TestNode,
    cluster::Cluster,
    config, connect,
    pages::get,
    reader::{Reader, follow},
    record,
    wait::eventually,
};

/// Three records of 200 kB, one after the other, in two sessions.
async fn produce_in_sessions(node: &TestNode) {
    for (id, sequence) in [("a", 0), ("a", 1), ("b", 0)] {
        let request = ProduceRequest {
            topic: "orders".to_owned(),
            partition: Some(0),
            payload: payload::records(vec![record(&"x".repeat(200_000))]),
            session: Some(ProducerSession {
                id: id.to_owned(),
                epoch: 0,
                sequence,
            }),
            ..Default::default()
        };
        node.produce().produce(request).await.expect("produced");
    }
}

#[tokio::test]
async fn the_cpu_budget_is_no_more_than_the_workers() {
    let one_worker = Config {
        workers: 1,
        ..config(None)
    };
    let node = TestNode::start(one_worker).await;
    within(node.node.address(), "kelda_cpu_budget_cores", 0.001..=1.0).await;
}

#[tokio::test]
async fn a_produce_shows_in_network_queue_sessions_and_storage() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    let at = node.node.address();
    node.create_topic("orders", 1).await;
    produce_in_sessions(&node).await;
    node.values("orders", 0, 2).await;
    // The first page: later ones count those before them.
    let page = node.get("/metrics").await.text();
    let value = |series: &str| -> f64 {
        let found = page
            .lines()
            .find_map(|it| it.strip_prefix(series)?.strip_prefix(' '));
        found.expect(series).parse().expect("a number")
    };
    for (series, least) in [
        (network("client", "in").as_str(), 600e3),
        ("kelda_storage_commit_size_bytes_sum", 600e3),
    ] {
        assert!(
            (least..least + 10e3).contains(&value(series)),
            "{series} in {page}"
        );
    }
    // The last write may not be counted yet.
    assert!(value(&network("client", "out")) < 210e3);
    within(at, &network("client", "out"), 200e3..).await;
    let commits = |bytes| {
        value(&format!(
            r#"kelda_storage_commit_size_bytes_bucket{{le="{bytes}"}}"#
        ))
    };
    assert_eq!(commits(1_000_000) - commits(100_000), 3.0);
    let fsync = value("kelda_storage_fsync_duration_seconds_sum");
    assert!(
        0.0 < fsync && fsync < value("kelda_storage_commit_duration_seconds_sum"),
        "{page}"
    );
    let reads = |result| {
        value(&format!(
            r#"kelda_storage_cache_reads_total{{result="{result}"}}"#
        ))
    };
    assert!(reads("hit") > reads("miss"), "{page}");

    shows(at, &network("peer", "in"), 0.0).await;
    shows(at, "kelda_sessions", 2.0).await;
    shows(at, "kelda_append_queue_duration_seconds_count", 3.0).await;
    within(at, "kelda_append_queue_duration_seconds_sum", SOME_SECONDS).await;
    // The catalog and the partition.
    shows(at, "kelda_leader_changes_total", 2.0).await;
    shows(at, "kelda_storage_volumes", 1.0).await;
    eventually("the size of the metadata is shown", async || {
        let file = directory.path().join("kelda.redb").metadata();
        let bytes = file.expect("it is there").blocks() * 512;
        (node.metric("kelda_storage_metadata_bytes").await? == bytes as f64).then_some(())
    })
    .await;
}

#[tokio::test]
async fn an_unfinished_request_holds_a_connection_and_some_of_the_receive_budget() {
    let node = TestNode::start(Config {
        in_flight_bytes: 40_000_000,
        receive_bytes: 50_000_000,
        answer_bytes: 60_000_000,
        ..config(None)
    })
    .await;
    let at = node.node.address();
    let head = b"POST /kelda.v1.ProduceService/Produce HTTP/1.1\r\nhost: localhost\r\n\
        content-type: application/grpc-web\r\ncontent-length: 1000005\r\n\r\n\0";
    let half = [&head[..], &1_000_000_u32.to_be_bytes(), &vec![0; 500_000]].concat();
    let mut stream = TcpStream::connect(at).await.expect("connected");
    stream.write_all(&half).await.expect("sent");
    within(at, &budget("used_bytes", "receive"), 400e3..1.1e6).await;
    // Beside the channel and the scrape.
    let connections = r#"kelda_open_connections{plane="client"}"#;
    shows(at, connections, 3.0).await;
    drop(stream);
    shows(at, connections, 2.0).await;
    for (name, bytes) in [
        ("in_flight", 40e6),
        ("forwarded", 40e6),
        ("receive", 50e6),
        ("answer", 60e6),
    ] {
        shows(at, &budget("limit_bytes", name), bytes).await;
        shows(at, &budget("used_bytes", name), 0.0).await;
    }
}

#[tokio::test]
async fn refusals_and_waits_count_for_the_quota_that_caused_them() {
    let quotas = ["--quotas", "topic/orders:records-in=1,node:records-out=1"];
    let cluster = Cluster::start_with(&[quotas]).await;
    cluster.create_topic("orders", 1, 1).await;
    let at = cluster[0].address();
    let channel = connect(at).await;
    let many = || vec![record("x"); 100];
    produce(&channel, many())
        .await
        .expect("the first may overdraw");
    produce(&channel, many()).await.expect_err("over the quota");
    let _reader = Reader::open(&channel, follow("orders"))
        .await
        .expect("opened");

    let (produces, reads) = (
        r#"{kind="records-in",scope="topic"}"#,
        r#"{kind="records-out",scope="node"}"#,
    );
    within(
        at,
        &format!("kelda_throttled_seconds_total{reads}"),
        0.4..40.0,
    )
    .await;
    shows(at, &format!("kelda_throttled_seconds_total{produces}"), 0.0).await;
    shows(at, &format!("kelda_throttled_calls_total{produces}"), 1.0).await;
    shows(at, &format!("kelda_throttled_calls_total{reads}"), 0.0).await;
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn the_cpu_times_of_the_components_add_up_to_that_of_the_process() {
    let cluster = Cluster::start(1).await;
    let at = cluster[0].address();
    let of = |component| format!(r#"kelda_thread_cpu_seconds_total{{component="{component}"}}"#);
    // The workers answer these very scrapes.
    within(at, &of("workers"), 0.05..).await;
    for component in [
        "peers",
        "raft",
        "storage",
        "metadata",
        "gossip",
        "background",
        "pulse",
        "logging",
    ] {
        within(at, &of(component), 0.0..).await;
    }
    eventually("the times add up", async || {
        let page = get(at, "/metrics").await.text();
        let sum = |name: &str| -> f64 {
            let lines = page.lines().filter(|line| line.starts_with(name));
            lines
                .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
                .sum()
        };
        let difference = sum("kelda_thread_cpu_seconds_total") - sum("process_cpu_seconds_total");
        // The kernel rounds each thread to 10 ms.
        (difference.abs() < 0.1).then_some(())
    })
    .await;
    let cores = std::thread::available_parallelism().expect("known");
    shows(at, "kelda_cpu_cores", cores.get() as f64).await;
}

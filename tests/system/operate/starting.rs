//! A node that waits for its cluster.

use std::{
    fs,
    time::{Duration, Instant},
};

use kelda_proto::v1::{ErrorReason, ListTopicsRequest, topic_service_client::TopicServiceClient};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tonic::Code;

use support::{
    assert_refused, calls,
    cluster::{Cluster, Options, Ports, channel},
    pages,
    wait::{eventually, soon},
};

/// Two nodes that found a cluster together, of which only the first is started.
fn one_of_two() -> Cluster {
    let mut cluster = Cluster::empty();
    let ports = [(); 2].map(|()| Ports::cluster());
    let seed = |it: &Ports| format!("127.0.0.1:{}", it.cluster.expect("of a cluster"));
    for (name, own) in ["node1", "node2"].into_iter().zip(&ports) {
        let mut options = Options::new(name, own);
        options.seeds = ports.iter().map(seed).collect();
        options.arguments.push("--bootstrap-expect=2".to_owned());
        cluster.add(options);
    }
    cluster[0].start();
    cluster
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_call_waits_for_a_node_that_only_has_a_slow_disk() {
    let directory = tempfile::tempdir().expect("a directory");
    let library = calls::library(directory.path());
    let stalled = directory.path().join("stalled");
    let mut cluster = Cluster::single().await;
    cluster[0].kill();
    fs::write(&stalled, "").expect("written");
    cluster[0].options.environment = [("LD_PRELOAD", &library), ("STALLED", &stalled)]
        .map(|(name, path)| (name.to_owned(), path.display().to_string()))
        .to_vec();
    cluster[0].start();
    let address = cluster[0].address();
    eventually("the port is open", async || {
        TcpStream::connect(address).await.ok()
    })
    .await;
    let mut topics = TopicServiceClient::new(channel(address));
    let mut call = Box::pin(topics.list_topics(ListTopicsRequest::default()));
    // A node that waits for others refuses after 2 seconds.
    let early = timeout(Duration::from_secs(4), &mut call).await;
    assert!(early.is_err(), "{early:?}");
    fs::remove_file(stalled).expect("removed");
    soon("a response", call).await.expect("served");
}

#[tokio::test]
async fn a_node_that_waits_for_its_cluster_is_live_and_refuses_other_requests_with_the_reason() {
    let mut cluster = one_of_two();
    let address = cluster[0].address();
    let connect = async || TcpStream::connect(address).await.ok();
    let _silent = eventually("it listens", connect).await;
    let mut early = connect().await.expect("it listens");
    let request = b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    early.write_all(request).await.expect("sent");
    let live = soon("it is live", pages::get(address, "/health/live")).await;
    assert_eq!(live.status, 200);

    let mut page = String::new();
    soon("the page", early.read_to_string(&mut page))
        .await
        .expect("read");
    assert!(page.starts_with("HTTP/1.1 503"), "{page}");
    let topics = TopicServiceClient::new(channel(address));
    let list = async || {
        soon(
            "a response",
            topics.clone().list_topics(ListTopicsRequest::default()),
        )
        .await
    };
    let reason = "waits for a cluster";
    let refusal = eventually(reason, async || {
        list()
            .await
            .err()
            .filter(|it| it.message().contains(reason))
    })
    .await;
    assert_refused(&refusal, Code::Unavailable, ErrorReason::NotReady);
    assert_eq!(pages::get(address, "/health/ready").await.status, 503);
    assert_eq!(pages::get(address, "/health/live").await.status, 200);
    eventually("it logs why", async || {
        cluster[0].log().contains(reason).then_some(())
    })
    .await;

    // As the command line does: it asks each of its servers once, and then repeats its call.
    let options = kelda_client::Options {
        servers: cluster
            .addresses()
            .iter()
            .map(ToString::to_string)
            .collect(),
        ..kelda_client::Options::default()
    };
    let connect = async || {
        Box::pin(kelda_client::Client::try_connect(options.clone()))
            .await
            .ok()
    };
    eventually("a waiting node counts as reachable", connect).await;

    cluster[1].start();
    eventually("the same client is served", async || list().await.ok()).await;
    assert_eq!(
        pages::get(address, "/health/live").await.text(),
        live.text()
    );
}

#[tokio::test]
async fn a_node_warns_of_a_seed_only_after_that_had_time_to_start() {
    let started = Instant::now();
    let cluster = one_of_two();
    eventually("it warns", async || {
        cluster[0]
            .log()
            .contains("cannot reach a seed")
            .then_some(())
    })
    .await;
    assert!(started.elapsed() >= Duration::from_secs(3));
}

//! Forwarding, elections and recovery.

use std::{net::SocketAddr, process::Command};

use support::{
    cluster::Build,
    kafka::{addresses, cluster},
    wait::eventually,
};

use super::*;

/// Sends a batch on new connections, until its partition has a leader.
async fn settled(address: SocketAddr, batch: &Bytes) -> Outcome {
    let passing = [
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::REQUEST_TIMED_OUT,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ];
    eventually("the leader answers", || async move {
        let sent = send(&mut Kafka::connect(address).await, batch.clone()).await;
        (!passing.map(Err).contains(&sent)).then_some(sent)
    })
    .await
}

#[tokio::test]
async fn a_follower_forwards_and_a_repeat_gets_its_first_offset_from_the_next_leader() {
    let mut cluster = cluster(3, &[]).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let leader = cluster.leader(TOPIC, 0, None).await;
    let follower = addresses(&cluster)[(leader + 1) % 3];
    let batches = Vec::from_iter((1..=33).map(|it| sequenced(0, 2 * it, &["a", "b"])));
    assert_eq!(settled(follower, &batches[0]).await, RETRY);
    let mut kafka = Kafka::connect(follower).await;
    assert_eq!(pipeline(&mut kafka, &batches).await, [RETRY; 33]);
    assert_eq!(pipeline(&mut kafka, &batches).await[32], Ok(64));
    assert_eq!(
        send(&mut kafka, batches[0].clone()).await,
        Err(ErrorCode::DUPLICATE_SEQUENCE_NUMBER)
    );
    assert_eq!(
        send(&mut kafka, sequenced(0, 69, &["c"])).await,
        OUT_OF_ORDER
    );

    // With whole timestamps, these records exceed the topic's limit. The client's bytes do not.
    let timed = v1::LogRecord {
        timestamp_ms: Some(1 << 60),
        ..record(&"a".repeat(100))
    };
    assert_eq!(send(&mut kafka, plain(&vec![timed; 10_000])).await, Ok(66));

    cluster[leader].kill();
    assert_eq!(settled(follower, &batches[30]).await, Ok(60));
    assert_eq!(
        settled(follower, &sequenced(0, 68, &["c"])).await,
        Ok(10_066)
    );
}

#[tokio::test]
async fn a_producer_is_known_after_a_crash_and_goes_on_after_a_salvage() {
    let mut cluster = cluster(1, &[]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let address = addresses(&cluster)[0];
    let batches = [0, 2, 4].map(|it| sequenced(0, it, &["a", "b"]));
    assert_eq!(settled(address, &batches[0]).await, Ok(0));
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    assert_eq!(settled(address, &batches[0]).await, Ok(0));
    assert_eq!(settled(address, &batches[1]).await, Ok(2));

    cluster[0].kill();
    let new = tempfile::tempdir().unwrap();
    let output = Command::new(Build::This.path())
        .env("XDG_CONFIG_HOME", cluster.directory())
        .env("KELDA_SERVER", cluster[0].address().to_string())
        .args(["storage", "salvage", "--data-dir"])
        .arg(cluster[0].directory())
        .arg("--to")
        .arg(new.path())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster[0].put_back(&new);
    cluster[0].start();
    cluster.ready().await;
    assert_eq!(settled(address, &batches[2]).await, RETRY);
    let mut kafka = Kafka::connect(address).await;
    for expected in [RETRY, Ok(4)] {
        assert_eq!(send(&mut kafka, batches[2].clone()).await, expected);
    }
}

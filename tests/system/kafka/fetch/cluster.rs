//! Partitions that another node leads, or none.

use support::{
    connect,
    kafka::{addresses, cluster},
};

use super::*;

#[tokio::test]
async fn polls_let_raft_groups_fall_quiet_and_still_get_the_next_record_of_any_leader() {
    let cluster = cluster(3, &[]).await;
    cluster.create_topic(TOPIC, 6, 3).await;
    let mut kafka = Kafka::connect(addresses(&cluster)[0]).await;
    let mut next = [0; 6];
    soon("the replicas of all nodes are quiet", async {
        for address in cluster.addresses() {
            while metric(address, "kelda_quiesced_partitions").await < Some(6.0) {
                kafka.call(waiting(&next, 300)).await;
            }
        }
    })
    .await;
    let channel = connect(cluster[1].address()).await;
    for partition in 0..next.len() {
        kafka.send(waiting(&next, FOR_EVER_MS)).await;
        append_sized(&channel, partition as i32, 1, 1).await;
        let response = kafka.receive::<FetchRequest>().await;
        assert_eq!(offsets(&response.topics[0].partitions[partition]), [0]);
        next[partition] = 1;
    }
    for address in addresses(&cluster) {
        let mut kafka = Kafka::connect(address).await;
        assert_eq!(list(&mut kafka, LATEST).await, (1, -1));
        assert_eq!(list(&mut kafka, HIGHEST).await.0, 0);
        assert_eq!(
            kafka.fetch(TOPIC, 0, 2).await.error_code,
            ErrorCode::OFFSET_OUT_OF_RANGE
        );
    }
}

#[tokio::test]
async fn a_partition_without_a_quorum_holds_up_no_other_and_resets_no_position() {
    let mut cluster = cluster(3, &[]).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    cluster.create_topic("replicated", 1, 3).await;
    let survivor = cluster.leader(TOPIC, 0, None).await;
    cluster.leader("replicated", survivor, None).await;
    let channel = connect(cluster[survivor].address()).await;
    let mut kafka = Kafka::connect(addresses(&cluster)[survivor]).await;
    append_sized(&channel, 0, 20, 1).await;
    for at in (0..3).filter(|at| *at != survivor) {
        cluster.nodes()[at].kill();
    }
    let mut end = list_request(LATEST);
    end.topics[0].name = "replicated".to_owned();
    soon("no leader vouches for the end", async {
        while kafka.call(end.clone()).await.topics[0].partitions[0].offset >= 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;

    let beyond = fetch_request("replicated", 0, 99);
    for offset in 0..20 {
        let mut request = FetchRequest {
            max_wait_ms: FOR_EVER_MS,
            ..from(&[offset], 1)
        };
        request.topics.extend(beyond.topics.clone());
        let response = kafka.call(request).await;
        let leaderless = &response.topics[1].partitions[0];
        assert_eq!(leaderless.high_watermark, -1);
        assert_eq!(leaderless.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        assert_eq!(offsets(&first(response)), [offset]);
    }
    let failed = first(
        kafka
            .call(FetchRequest {
                max_wait_ms: FOR_EVER_MS,
                ..beyond
            })
            .await,
    );
    assert_eq!(failed.error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}

#[tokio::test]
async fn a_client_that_polls_seldom_gets_a_slow_partition_in_its_turn() {
    const PARTITIONS: usize = 12;

    let mut cluster = cluster(3, &[]).await;
    cluster.create_topic(TOPIC, PARTITIONS as i32, 1).await;
    let slow = cluster.leader(TOPIC, 0, None).await;
    let asked = (slow + 1) % 3;
    let channel = connect(cluster[asked].address()).await;
    for partition in 0..PARTITIONS {
        append_sized(&channel, partition as i32, 1, 100).await;
    }
    // A response has room for one record, and the slow partition is the second.
    let mut request = from(&[0; PARTITIONS], 1);
    request.topics[0].partitions.swap(0, 1);
    let mut kafka = soon("the first partition has had its turn", async {
        loop {
            let mut kafka = Kafka::connect(addresses(&cluster)[asked]).await;
            let response = kafka.call(request.clone()).await;
            let fetched = &response.topics[0].partitions;
            if !bytes(&fetched[0]).is_empty() && fetched[1].high_watermark == 1 {
                break kafka;
            }
        }
    })
    .await;
    cursors_expire(cluster[asked].address()).await;

    cluster[slow].pause();
    kafka.send(request).await;
    // Longer than a fetch waits for a client that polls often.
    tokio::time::sleep(Duration::from_millis(1200)).await;
    cluster[slow].resume();
    let response = kafka.receive::<FetchRequest>().await;
    assert_eq!(offsets(&response.topics[0].partitions[1]), [0]);
}

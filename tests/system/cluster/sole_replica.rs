//! A partition's only replica is damaged, and then has to move. Its records may be skipped only while it is the only one.

use kelda_proto::v1::{self, topic_service_client::TopicServiceClient};

use super::ask::{self, TOPIC};
use support::{
    calls,
    cluster::{
        Cluster,
        operator::{drain, places, settled, transfer},
    },
    connect, consume_service, files,
    rot::{damaged_range, flip_head, flip_payload},
    wait::eventually,
};

const MARK: &str = "<marked>";

/// A stopped node with three records, of which the second has the mark.
async fn stopped(marked: &str) -> Cluster {
    let mut cluster = Cluster::start(1).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    for value in ["before", marked, "after"] {
        ask::produce(cluster[0].address(), value)
            .await
            .expect("produced");
    }
    cluster[0].terminate().await;
    cluster
}

async fn begin_move(cluster: &mut Cluster) {
    cluster[0].start();
    cluster.ready().await;
    cluster.join("node2");
    cluster.ready().await;
    eventually("it is drained", async || {
        drain(cluster, 1, false).await.ok()
    })
    .await;
}

/// The move waits, and both nodes serve the partition meanwhile.
async fn waits(cluster: &Cluster) {
    eventually("the new replica waits", async || {
        cluster[0].log().find("a new replica waits for an entry")
    })
    .await;
    assert_eq!(
        ask::produce(cluster[0].address(), "new")
            .await
            .expect("produced"),
        3
    );
    names_the_damage(cluster).await;
}

async fn names_the_damage(cluster: &Cluster) {
    for address in cluster.addresses() {
        let refused = eventually("it finds the leader", async || {
            let refused = ask::fetch(address, 1).await.expect_err("damaged");
            (refused.code() != tonic::Code::Unavailable).then_some(refused)
        });
        assert_eq!(damaged_range(&refused.await), 1..2);
    }
}

async fn moved(cluster: &Cluster) {
    eventually("it has moved, and is sound", async || {
        let place = places(cluster, 1).await?.pop()?;
        (place.settled && place.replica_ids == [2] && place.unwell.is_empty()).then_some(())
    })
    .await;
    assert!(!cluster[0].log().contains("ended unexpectedly"));
}

async fn values_from(cluster: &Cluster, offset: i64) -> Vec<String> {
    let fetched = eventually("it is read", async || {
        ask::fetch(cluster[1].address(), offset).await.ok()
    });
    ask::values(fetched.await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_fails_its_checksum_moves_as_a_lost_batch() {
    let mut cluster = stopped(&format!("{MARK}.")).await;
    flip_payload(cluster[0].directory(), MARK);
    begin_move(&mut cluster).await;
    moved(&cluster).await;
    names_the_damage(&cluster).await;
    assert_eq!(values_from(&cluster, 0).await, ["before"]);
    assert_eq!(values_from(&cluster, 2).await, ["after"]);
    let topic = cluster.topic(1, TOPIC).await;
    let mut replicas = topic.partitions[0].replicas.iter();
    let new = replicas.find(|it| it.node_id == 2).expect("it has one");
    assert_ne!(new.state(), v1::ReplicaState::Damaged);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_move_waits_for_a_read_error_to_pass_and_loses_nothing() {
    // The mark has a block of its own, far from the head.
    let marked = format!("{0}{MARK}{0}", "x".repeat(150_000));
    let mut cluster = stopped(&marked).await;
    let (volume, places) = files::find(cluster[0].directory(), MARK.as_bytes());
    let library = calls::library(cluster.directory());
    cluster[0].options.environment = vec![
        ("LD_PRELOAD".to_owned(), library.display().to_string()),
        ("UNREADABLE_FILE".to_owned(), volume.display().to_string()),
        ("UNREADABLE".to_owned(), places[0].to_string()),
    ];
    begin_move(&mut cluster).await;
    waits(&cluster).await;
    cluster[0].kill();
    cluster[0].options.environment.clear();
    cluster[0].start();
    moved(&cluster).await;
    assert!(ask::all_values(cluster[1].address(), 4).await == ["before", &marked, "after", "new"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_waits_at_a_damaged_head_until_that_is_trimmed() {
    let mut cluster = stopped(MARK).await;
    flip_head(cluster[0].directory(), MARK);
    begin_move(&mut cluster).await;
    waits(&cluster).await;
    let request = v1::DeleteRecordsRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, 4)],
        topic_id: None,
    };
    let mut topics = TopicServiceClient::new(connect(cluster[0].address()).await);
    topics.delete_records(request).await.expect("trimmed");
    moved(&cluster).await;
    let produced = eventually("it takes records", async || {
        ask::produce_once(cluster[1].address(), "last").await.ok()
    });
    assert_eq!(produced.await, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_skips_nothing_that_another_replica_has() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    let id = cluster.ids().await[1];
    let marked = format!("{MARK}.");
    eventually("it is produced", async || {
        ask::produce(cluster[0].address(), &marked).await.ok()
    })
    .await;
    // It has applied the record, and so finds the damage only for a reader.
    let lead = async |cluster: &Cluster| {
        eventually("it leads", async || {
            transfer(cluster, 0, TOPIC, id).await.ok()
        })
        .await;
        eventually("it serves", async || {
            ask::end(cluster[1].address()).await.ok()
        })
        .await;
    };
    lead(&cluster).await;
    cluster[1].terminate().await;
    flip_payload(cluster[1].directory(), MARK);
    cluster[1].start();
    cluster.ready().await;
    lead(&cluster).await;
    let channel = connect(cluster[1].address()).await;
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        skip_damaged: true,
        ..Default::default()
    };
    let fetched = eventually("it is read", async || {
        consume_service(&channel).fetch(request.clone()).await.ok()
    });
    assert_eq!(
        ask::values(fetched.await.into_inner()).first(),
        Some(&marked)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_gets_two_more_and_is_then_replaced_from_them() {
    let mut cluster = stopped(&format!("{MARK}.")).await;
    flip_payload(cluster[0].directory(), MARK);
    cluster[0].start();
    cluster.ready().await;
    for name in ["node2", "node3"] {
        cluster.join(name);
    }
    cluster.ready().await;
    let topics = TopicServiceClient::new(connect(cluster[0].address()).await);
    let request = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        replication_factor: 3,
        ..Default::default()
    };
    eventually("it is raised", async || {
        topics.clone().update_topic(request.clone()).await.ok()
    })
    .await;
    eventually("it is replaced", async || {
        cluster[0].log().find("damaged replica was emptied")
    })
    .await;
    settled(&cluster, 0, 3).await;
    names_the_damage(&cluster).await;
    assert_eq!(values_from(&cluster, 2).await, ["after"]);
}

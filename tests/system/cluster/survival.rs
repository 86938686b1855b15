//! Each fault of the list a few times under load: what was acknowledged stays, once and in order. The long run is
//! `make chaos`.

use std::time::Duration;

use kelda_proto::v1::{
    DeleteTopicRequest, GetTopicRequest, topic_service_client::TopicServiceClient,
};
use tokio::net::TcpStream;
use tonic::{Code, Request};

use super::ask::{self, TOPIC};
use support::{cluster::Cluster, connect, faults::survive, wait::eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_that_are_killed_under_load_lose_nothing() {
    survive("log", "kill-leader+kill-leader+kill-leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_killed_at_once_under_load_lose_nothing() {
    survive("log", "kill-all+kill-all").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_frozen_under_load_loses_nothing() {
    survive("log", "freeze-leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_leader_that_is_cut_off_under_load_loses_nothing() {
    survive("log", "cut-leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_follower_that_is_cut_off_under_load_loses_nothing() {
    survive("log", "cut-minority").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_leader_that_is_not_heard_under_load_loses_nothing() {
    survive("log", "mute-leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_leader_that_hears_nobody_under_load_loses_nothing() {
    survive("log", "deafen-leader").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_stopped_in_order_one_after_the_other_under_load_lose_nothing() {
    survive("log", "roll").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_loses_its_disk_under_load_loses_nothing() {
    survive("log", "wipe").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_comes_back_with_old_data_loses_nothing() {
    survive("log", "put-back").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_replica_is_damaged_loses_nothing() {
    survive("log", "damage").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_leader_whose_disk_cannot_read_its_log_loses_nothing() {
    survive("log", "read-error").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn a_leader_whose_sync_fails_stops_and_loses_nothing() {
    survive("log", "fail-sync").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_clock_jumps_loses_nothing() {
    survive("log", "jump-clock").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_operators_that_are_given_up_lose_nothing() {
    survive("log", "cancel-admin+cancel-admin").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_joins_and_leaves_for_good_under_load_loses_nothing() {
    survive("log", "grow").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workloads_together_survive_a_killed_coordinator_during_a_backup() {
    survive("log+groups+backups", "kill-coordinator").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moves_and_new_partitions_outlast_a_frozen_node() {
    survive("moves+partitions", "freeze-node").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn moves_and_new_partitions_outlast_a_lost_node() {
    survive("moves+partitions", "lose-node").await;
}

#[test]
fn each_fault_aims_at_each_workload_in_turn() {
    let plan = support::faults::Plan::new("log+tables", "kill+freeze+kill+freeze").unwrap();
    assert_eq!([0, 1, 2, 3].map(|round| plan.target(round)), [0, 1, 1, 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_to_nobody_does_not_deny_a_topic_that_it_missed() {
    let mut cluster = Cluster::start(3).await;
    cluster[2].kill();
    cluster.create_topic("missed", 1, 1).await;
    cluster[0].kill();
    cluster[1].kill();
    cluster[2].start();
    let address = cluster[2].address();
    eventually("it takes connections", async || {
        TcpStream::connect(address).await.ok()
    })
    .await;
    // It answers that it does not know, or not at all.
    for _ in 0..5 {
        let mut topics = TopicServiceClient::new(connect(address).await);
        let name = "missed".to_owned();
        let mut request = Request::new(GetTopicRequest {
            name,
            topic_id: None,
        });
        request.set_timeout(Duration::from_millis(300));
        let refused = topics.get_topic(request).await;
        let refused = refused.expect_err("it does not know the topic");
        assert_ne!(refused.code(), Code::NotFound, "{refused:?}");
    }
    cluster[0].start();
    cluster[1].start();
    cluster.ready().await;
    let mut topics = TopicServiceClient::new(connect(address).await);
    let name = "missed".to_owned();
    let found = topics
        .get_topic(GetTopicRequest {
            name,
            topic_id: None,
        })
        .await;
    found.expect("it has heard of the topic by now");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_takes_no_records_for_a_topic_that_was_deleted_meanwhile() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let owner = cluster.leader(TOPIC, 0, None).await;
    cluster[owner].kill();
    let other = cluster[(owner + 1) % 3].address();
    eventually("the topic is deleted", async || {
        let mut topics = TopicServiceClient::new(connect(other).await);
        let request = DeleteTopicRequest {
            name: TOPIC.to_owned(),
            topic_id: None,
        };
        let deleted = topics.delete_topic(request).await.err();
        deleted.filter(|status| status.code() == Code::NotFound)
    })
    .await;
    cluster[owner].start();
    let address = cluster[owner].address();
    eventually("it takes connections", async || {
        TcpStream::connect(address).await.ok()
    })
    .await;
    let produced = ask::produce(address, "lost").await;
    assert!(produced.is_err(), "{produced:?}");
}

//! Nodes whose data directory is put back to an older state, and copies of directories that are in use: what was
//! acknowledged stays, and the node says what to do.

use std::fs;

use kelda_server::storage::{read_marker, write_marker};

use super::ask::{self, TOPIC};
use support::{
    cluster::{Cluster, Node, Options, Ports, operator::remove},
    wait::eventually,
};

/// Three nodes with a topic of one partition on all of them.
async fn three() -> Cluster {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    write(&cluster, 0, "first").await;
    cluster
}

/// Writes a record through the node at `asked`.
async fn write(cluster: &Cluster, asked: usize, value: &str) {
    let address = cluster.addresses()[asked];
    eventually("a record is acknowledged", async || {
        ask::produce_once(address, value).await.ok()
    })
    .await;
}

/// The node ends by itself, says why, and says the same when it is started again.
async fn assert_disowned(node: &mut Node) {
    assert!(!node.ended().await.success());
    let says = || node.log().matches("is an old copy").count();
    let (before, log) = (says(), node.log());
    assert!(before > 0 && log.contains("--seeds"), "{log}");
    node.start();
    assert!(!node.ended().await.success());
    let says = node.log().matches("is an old copy").count();
    assert!(says > before, "it says so again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_put_back_does_not_vote_away_what_it_acknowledged() {
    let mut cluster = three().await;
    cluster[1].kill();
    let copy = cluster[1].copy();
    cluster[1].start();
    cluster.ready().await;
    cluster[2].kill();
    write(&cluster, 0, "of two").await;
    // The only other node that has the record is down while the old state is back.
    cluster[1].kill();
    cluster[0].kill();
    cluster[1].put_back(&copy);
    cluster[2].start();
    cluster[1].start();
    assert_disowned(&mut cluster[1]).await;
    cluster[0].start();
    let values = ask::all_values(cluster.addresses()[2], 2).await;
    assert_eq!(values, ["first", "of two"]);
    write(&cluster, 2, "after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_waits_for_the_only_node_that_knows_it_to_be_old() {
    let mut cluster = three().await;
    cluster.nodes().iter_mut().for_each(Node::kill);
    let copy = cluster[1].copy();
    cluster[0].start();
    cluster[1].start();
    cluster[0].ready(3).await;
    write(&cluster, 0, "of two").await;
    cluster[0].kill();
    cluster[1].kill();
    cluster[1].put_back(&copy);
    cluster[2].start();
    // A restart does not end the wait.
    for starts in 1..=2 {
        if starts > 1 {
            cluster[1].kill();
        }
        let earlier = cluster[1].log().len();
        cluster[1].start();
        eventually("it waits", async || {
            let log = cluster[1].log();
            log[earlier..].contains("runs on a copy").then_some(())
        })
        .await;
    }
    let refused = ask::produce_once(cluster.addresses()[2], "of the copy").await;
    assert!(refused.is_err());
    cluster[0].start();
    assert_disowned(&mut cluster[1]).await;
    let values = ask::all_values(cluster.addresses()[2], 2).await;
    assert_eq!(values[..2], ["first", "of two"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_has_only_waited_leaves_its_original_usable_and_blames_no_live_node() {
    let mut cluster = three().await;
    cluster[2].kill();
    cluster[1].kill();
    let (copy, directory) = (cluster[1].copy(), cluster[1].directory().to_owned());
    let original = directory.with_extension("original");
    fs::rename(&directory, &original).expect("moved");
    cluster[1].put_back(&copy);
    let earlier = cluster[1].log().len();
    cluster[1].start();
    let log = eventually("it waits for the third alone", async || {
        let log = cluster[1].log().split_off(earlier);
        log.contains("silent=\"node3\"").then_some(log)
    })
    .await;
    assert!(!log.contains("a node is silent"), "{log}");
    cluster[1].kill();
    cluster[1].wipe();
    fs::rename(&original, &directory).expect("moved");
    cluster[1].start();
    cluster[1].ready(3).await;
    write(&cluster, 1, "of the original").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_does_not_wait_for_a_node_that_was_removed_while_it_moved() {
    let mut cluster = Cluster::start(3).await;
    let fourth = cluster.join("node4");
    cluster.ready().await;
    let id = cluster.ids().await[fourth];
    cluster[2].terminate().await;
    eventually("the fourth is removed", async || {
        remove(&cluster, id, false).await.ok().filter(|it| *it)
    })
    .await;
    cluster[fourth].kill();
    let copy = cluster[2].copy();
    cluster[2].put_back(&copy);
    cluster[2].start();
    cluster[2].ready(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_has_moved_comes_up_and_an_operator_can_vouch_for_a_copy() {
    let mut cluster = three().await;
    cluster.nodes().iter_mut().for_each(Node::kill);
    for node in cluster.nodes() {
        node.put_back(&node.copy());
        node.start();
    }
    cluster.ready().await;
    // The first needs the third no more, and the second has moved again.
    cluster.nodes().iter_mut().for_each(Node::kill);
    let copy = cluster[1].copy();
    cluster[1].put_back(&copy);
    cluster[1].options.arguments = vec!["--allow-copied-storage".to_owned()];
    cluster[0].start();
    cluster[1].start();
    cluster[1].ready(3).await;
    write(&cluster, 1, "after").await;
    let values = ask::all_values(cluster.addresses()[1], 2).await;
    assert_eq!(values[..2], ["first", "after"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_was_made_while_the_node_ran_is_known_for_what_it_is() {
    let mut cluster = three().await;
    cluster[1].pause();
    let copy = cluster[1].copy();
    cluster[1].resume();
    for number in 0..3 {
        write(&cluster, 1, &format!("later {number}")).await;
    }
    cluster[1].kill();
    cluster[1].put_back(&copy);
    cluster[1].start();
    assert_disowned(&mut cluster[1]).await;
    // The others neither wait for it nor stand still.
    write(&cluster, 0, "after").await;
    // As the message says.
    cluster[1].wipe();
    let seed = cluster[0].cluster_address().expect("of a cluster");
    cluster[1].options.seeds = vec![seed.to_string()];
    cluster[1].start();
    cluster[1].ready(4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_nodes_with_copies_of_one_directory_one_serves() {
    let mut cluster = three().await;
    cluster[2].pause();
    let mut twins = Cluster::empty();
    let seeds = vec![cluster[0].cluster_address().expect("one").to_string()];
    twins.add(Options {
        seeds,
        ..Options::new("node3", &Ports::cluster())
    });
    let copy = cluster[2].copy();
    twins[0].put_back(&copy);
    cluster[2].resume();
    write(&cluster, 2, "of the first").await;
    twins[0].start();
    assert!(!twins[0].ended().await.success());
    let log = twins[0].log();
    assert!(!log.contains("\nready "), "{log}");
    assert!(log.contains("copy"), "{log}");
    write(&cluster, 2, "of the first still").await;
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_twins_that_start_together_only_one_retires() {
    for _ in 0..5 {
        if twins_ask_one_witness().await {
            return;
        }
    }
    panic!("the first witness never answers both twins");
}

/// Checks the outcome if they do. On a busy machine that witness may answer too late.
async fn twins_ask_one_witness() -> bool {
    let mut cluster = three().await;
    cluster[2].kill();
    cluster[2].options.arguments = vec!["--log=info,node=debug".to_owned()];
    let mut twins = Cluster::empty();
    twins.add(Options {
        ports: Ports::cluster(),
        ..cluster[2].options.clone()
    });
    twins[0].put_back(&cluster[2].copy());
    let mut pair = [&mut cluster[2], &mut twins[0]];
    let earlier = pair.each_ref().map(|it| it.log().len());
    pair.iter_mut().for_each(|it| it.start());
    let who_says = |words: &str| (0..2).find(|at| pair[*at].log()[earlier[*at]..].contains(words));
    let loser = eventually("one stops", async || who_says("is an old copy")).await;
    if who_says("a witness has no verdict").is_some() {
        return false;
    }
    assert!(!pair[loser].ended().await.success());
    let winner = &mut pair[1 - loser];
    winner.ready(3).await;
    winner.kill();
    winner.start();
    winner.ready(3).await;
    let log = cluster[1].log();
    assert!(
        !log.contains("restored to an older state"),
        "only the first node meets both: {log}"
    );
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_founder_that_lost_its_directory_does_not_serve_a_second_cluster() {
    let mut cluster = three().await;
    cluster[0].kill();
    cluster[0].wipe();
    // By the command that has founded the cluster: it names no seeds.
    for _ in 0..2 {
        cluster[0].start();
        assert!(!cluster[0].ended().await.success());
    }
    let log = cluster[0].log();
    assert_eq!(log.matches("\nready ").count(), 1, "the first time: {log}");
    let reasons = log.matches("error: cluster ").count();
    assert_eq!(reasons, 2, "{log}");
    // As the message says.
    cluster[0].wipe();
    let seeds = [0, 1, 2].map(|at| cluster[at].cluster_address().expect("one").to_string());
    cluster[0].options.seeds = seeds.into();
    cluster[0].start();
    cluster[0].ready(4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_cluster_that_was_used_stops_when_the_first_is_back_and_keeps_its_records() {
    let mut cluster = three().await;
    cluster.nodes().iter_mut().for_each(Node::kill);
    cluster[0].wipe();
    cluster[0].start();
    cluster[0].ready(1).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    write(&cluster, 0, "of the second").await;
    cluster[1].start();
    cluster[2].start();
    assert!(!cluster[0].ended().await.success());
    let log = cluster[0].log();
    assert!(log.contains("To keep the new cluster"), "{log}");
    // A supervisor that restarts it changes nothing.
    cluster[0].start();
    assert!(!cluster[0].ended().await.success());
    // As the message says, but with the first cluster gone from its ports.
    cluster[1].kill();
    cluster[2].kill();
    let directory = cluster[0].directory().to_owned();
    let mut marker = read_marker(&directory).expect("read").expect("written");
    marker.retired = None;
    write_marker(&directory, &marker).expect("written");
    cluster[0].start();
    cluster[0].ready(1).await;
    let values = ask::all_values(cluster.addresses()[0], 1).await;
    assert_eq!(values, ["of the second"]);
}

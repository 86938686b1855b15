//! The data directories that each release wrote open whole: this build answers as their release did.

mod backups;
mod format_2;
mod format_6;
mod workarounds;

use support::{
    cluster::{Build, Cluster, Node},
    releases::{BACKUPS, FIRST, LATEST, archive, ask, resume, run, run_with, unpack},
};

async fn start(cluster: &mut Cluster) {
    cluster.nodes().iter_mut().for_each(Node::start);
    cluster.ready().await;
    run(&cluster[0], "cluster health --wait --timeout 1m");
}

async fn opens_whole(release: &str, name: &str) {
    let (mut cluster, answers) = unpack(&archive(release, name), Build::This);
    start(&mut cluster).await;
    answers.assert_given_by(&mut cluster).await;

    // It goes on as any other: the first change of the catalog must not lose the old topics.
    run(&cluster[0], "topic create later");
    run_with(&cluster[0], "produce trimmed", b"later\n").expect("it succeeds");
    let questions = ["topic list", "consume trimmed", "consume sessions"];
    let before = questions.map(|it| ask(&cluster[0], it).expect("it succeeds"));
    assert_eq!(before[1].last().expect("records")["offset"], 48);
    for node in cluster.nodes() {
        assert!(node.terminate().await.success());
    }
    start(&mut cluster).await;
    assert_eq!(
        questions.map(|it| ask(&cluster[0], it).expect("it succeeds")),
        before
    );
}

/// A test for each archive.
macro_rules! archives {
    ($($test:ident: $release:expr, $name:expr;)*) => {
        const ARCHIVES: &[(&str, &str)] = &[$(($release, $name)),*];
        $(#[tokio::test] async fn $test() { opens_whole($release, $name).await; })*
    };
}

archives! {
    a_stopped_node_of_302415a_opens_whole: FIRST, "stopped";
    a_killed_node_of_302415a_opens_whole: FIRST, "killed";
    three_nodes_of_302415a_open_whole: FIRST, "three-nodes";
    a_stopped_node_of_0388e2d_opens_whole: "0388e2d", "stopped";
    a_killed_node_of_0388e2d_opens_whole: "0388e2d", "killed";
    three_nodes_of_0388e2d_open_whole: "0388e2d", "three-nodes";
    three_writers_of_0388e2d_open_whole: "0388e2d", "writers";
    a_stopped_node_of_c5468ae_opens_whole: "c5468ae", "stopped";
    a_killed_node_of_c5468ae_opens_whole: "c5468ae", "killed";
    three_nodes_of_c5468ae_open_whole: "c5468ae", "three-nodes";
    three_writers_of_c5468ae_open_whole: "c5468ae", "writers";
    a_stopped_node_of_d052bfb_opens_whole: "d052bfb", "stopped";
    a_killed_node_of_d052bfb_opens_whole: "d052bfb", "killed";
    three_nodes_of_d052bfb_open_whole: "d052bfb", "three-nodes";
    three_writers_of_d052bfb_open_whole: "d052bfb", "writers";
}

const FEATURES: [(&str, &str); 2] = [
    ("d052bfb", "features-killed"),
    ("d052bfb", "features-three-nodes"),
];

#[tokio::test]
async fn tables_jobs_tiers_open_transactions_and_kafka_members_outlast_the_upgrade() {
    for (release, name) in FEATURES {
        let (mut cluster, answers) = unpack(&archive(release, name), Build::This);
        let _clock = answers.expiring.prepare(&mut cluster);
        start(&mut cluster).await;
        resume(&cluster[0], answers.kafka.as_ref().unwrap()).await;
        answers.assert_given_by(&mut cluster).await;
    }
}

#[tokio::test]
async fn tokens_grants_audit_events_and_idempotency_keys_outlast_the_upgrade() {
    // Earlier releases have none of these.
    let archives = ARCHIVES
        .iter()
        .filter(|it| ![FIRST, "0388e2d"].contains(&it.0));
    for (release, name) in archives {
        let (mut cluster, answers) = unpack(&archive(release, name), Build::This);
        assert!(!answers.expiring.repeats.is_empty(), "{release} {name}");
        let _clock = answers.expiring.prepare(&mut cluster);
        start(&mut cluster).await;
        answers.expiring.assert_given_by(&cluster[0]).await;
    }
}

#[test]
fn every_release_has_archives_and_every_archive_has_a_test() {
    let mut found = Vec::new();
    for release in support::root().join("tests/releases").read_dir().unwrap() {
        let release = release.unwrap();
        // A release has a folder with the name of its commit.
        if release.file_name().len() == LATEST.len() && release.path().is_dir() {
            let archives = release.path().join("data").read_dir().unwrap();
            found.extend(archives.map(|it| it.unwrap().path()));
        }
    }
    let mut tested: Vec<_> = ARCHIVES.iter().map(|it| archive(it.0, it.1)).collect();
    tested.extend(backups::RELEASES.map(|release| archive(release, BACKUPS)));
    tested.extend(FEATURES.map(|it| archive(it.0, it.1)));
    found.sort();
    tested.sort();
    assert_eq!(found, tested);
}

#[tokio::test]
#[should_panic(expected = "consume --group queue")]
async fn a_record_that_is_taken_from_the_data_is_noticed() {
    let (mut cluster, mut answers) = unpack(&archive(LATEST, "stopped"), Build::This);
    start(&mut cluster).await;
    run(&cluster[0], "consume --group queue --max 1");
    // These would notice it too, after waiting for it to come back.
    answers.reads.clear();
    answers.assert_given_by(&mut cluster).await;
}

//! Data directories and backups that releases really wrote, each with the answers that its release gave on it.
//!
//! `tests/releases/record_data.rs` records them, and `tests/system/cluster/releases/` asks this build the same questions.

mod answers;
mod expiring;
mod features;
mod kafka;

pub use answers::{Answers, Append, SESSIONS_TOPIC, append, ask, run, run_with};
pub use expiring::{
    ExpiringAnswers, KEYED_TOPIC, authentication, now_seconds, principal, produce_once,
};
pub use features::{resume, transact_once};
pub use kafka::{KafkaClients, assert_policy};

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use tempfile::TempDir;

use crate::cluster::{Build, Clock, Cluster, Options, Ports};

/// The first release. It has no consumer groups, quotas or further writers.
pub const FIRST: &str = "302415a";
/// Release 0.3, the last without tables, transactions, tiering and Kafka's port. Only whole runs build it.
pub const THIRD: &str = "c5468ae";
/// The release that a rolling upgrade starts from.
pub const LATEST: &str = "d052bfb";

/// In an archive, beside the directories of the nodes.
pub const ANSWERS_FILE: &str = "answers.json";
/// The name of the archive with a release's backups, and of their location in it.
pub const BACKUPS: &str = "backups";
/// The folder with the tiered objects, beside the directories of the nodes.
pub const TIER: &str = "tier";

/// Gives a node Kafka's port, and the tier in the directory of its cluster.
pub fn enable_features(options: &mut Options, directory: &Path) {
    let tier = directory.join(TIER);
    fs::create_dir_all(&tier).expect("created");
    options.arguments.push(format!("--tier={}", tier.display()));
    options.ports = options.ports.clone().with_kafka();
}

/// The archive with the directories of one cluster.
pub fn archive(release: &str, name: &str) -> PathBuf {
    crate::root().join(format!("tests/releases/{release}/data/{name}.tar.gz"))
}

/// Runs `tar` in a directory.
pub fn tar(directory: &Path, flags: &str, archive: &Path, members: &[String]) {
    let mut tar = Command::new("tar");
    tar.current_dir(directory).arg(flags).arg(archive);
    // Only packing needs the options that the tar of macOS may lack.
    let owners: &[&str] = match members {
        [] => &["--no-same-owner"],
        _ => &["--owner=0", "--group=0", "--numeric-owner"],
    };
    assert!(
        tar.args(owners)
            .args(members)
            .status()
            .expect("tar")
            .success()
    );
}

/// Nodes on the directories of an archive, which are still to be started, and the answers of their release.
pub fn unpack(archive: &Path, build: Build) -> (Cluster, Answers) {
    let mut cluster = Cluster::empty();
    let parent = cluster.directory().to_owned();
    tar(&parent, "-xzf", archive, &[]);
    let names = (1..).map(|number| format!("node{number}"));
    let names: Vec<_> = names.take_while(|it| parent.join(it).exists()).collect();
    let ports = |_| match names.len() {
        1 => Ports::client(),
        _ => Ports::cluster(),
    };
    let ports: Vec<Ports> = names.iter().map(ports).collect();
    // All addresses are new, so the nodes find each other by their seeds.
    let seeds = ports.iter().filter_map(|it| it.cluster);
    let seeds: Vec<_> = seeds.map(|port| format!("127.0.0.1:{port}")).collect();
    for (name, ports) in names.iter().zip(&ports) {
        let mut options = Options {
            build,
            seeds: seeds.clone(),
            ..Options::new(name, ports)
        };
        if parent.join(TIER).exists() {
            enable_features(&mut options, &parent);
        }
        cluster.add(options);
    }
    let answers = fs::read(parent.join(ANSWERS_FILE)).expect("it is in the archive");
    (cluster, serde_json::from_slice(&answers).expect("JSON"))
}

/// A folder with the backups of a release, their location, and the id of each with the answers after its restore.
pub fn unpack_backups(release: &str) -> (TempDir, PathBuf, Vec<(String, Answers)>) {
    let folder = tempfile::tempdir().expect("a directory");
    tar(folder.path(), "-xzf", &archive(release, BACKUPS), &[]);
    let answers = fs::read(folder.path().join(ANSWERS_FILE)).expect("it is in the archive");
    let location = folder.path().join(BACKUPS);
    (
        folder,
        location,
        serde_json::from_slice(&answers).expect("JSON"),
    )
}

/// Restores a backup into a new node, whose clock shows the time of these answers.
pub async fn restore(
    build: Build,
    location: &Path,
    id: &str,
    expiring: &ExpiringAnswers,
) -> (Cluster, Clock) {
    let mut cluster = Cluster::empty();
    let mut options = Options {
        build,
        ..Options::new("node1", &Ports::client())
    };
    enable_features(&mut options, cluster.directory());
    cluster.add(options);
    let clock = expiring.prepare(&mut cluster);
    cluster[0].start();
    cluster.ready().await;
    run(
        &cluster[0],
        &format!("backup restore {} --backup {id}", location.display()),
    );
    (cluster, clock)
}

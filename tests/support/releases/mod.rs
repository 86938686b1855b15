//! Data directories that releases really wrote, each with the answers that its release gave on it.
//!
//! `tests/releases/record_data.rs` records them, and `tests/cluster/releases/` asks this build the same questions.

mod answers;

pub use answers::{Answers, Append, SESSIONS_TOPIC, append, ask, run, run_with};

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::cluster::{Build, Cluster, Options, Ports};

/// The first release. It has no consumer groups, quotas or further writers.
pub const FIRST: &str = "302415a";
/// The release that a rolling upgrade starts from.
pub const LATEST: &str = "0388e2d";

/// In an archive, beside the directories of the nodes.
pub const ANSWERS_FILE: &str = "answers.json";

/// The archive with the directories of one cluster.
pub fn archive(release: &str, name: &str) -> PathBuf {
    crate::root().join(format!("tests/releases/{release}/data/{name}.tar.gz"))
}

/// Runs `tar` in a directory.
pub fn tar(directory: &Path, flags: &str, archive: &Path, members: &[String]) {
    let mut tar = Command::new("tar");
    tar.current_dir(directory).arg(flags).arg(archive);
    let owners = [
        "--no-same-owner",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
    ];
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
        cluster.add(Options {
            build,
            seeds: seeds.clone(),
            ..Options::new(name, ports)
        });
    }
    let answers = fs::read(parent.join(ANSWERS_FILE)).expect("it is in the archive");
    (cluster, serde_json::from_slice(&answers).expect("JSON"))
}

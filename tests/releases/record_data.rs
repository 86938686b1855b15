//! Lets a release write small data directories and backups, and keeps them with its own answers about them: `kelda-record-data COMMIT`.
//! It never replaces an archive. See docs/internals/testing.md.

mod backups;
mod features;
mod questions;
mod writes;

use std::{fs, net::Ipv4Addr, time::Duration};

use support::{
    cluster::{Build, Clock, Cluster, Node, Options, Ports},
    releases::{
        ANSWERS_FILE, Answers, Append, BACKUPS, TIER, append, archive, authentication,
        enable_features, now_seconds, resume, run, run_with, tar,
    },
    wait::eventually,
};

/// No test listens here, so the addresses in the data lead nowhere.
const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 83, 1);
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// In this time the nodes purge what was trimmed, which no call reveals.
const PURGE_TIME: Duration = Duration::from_secs(5);

/// One cluster to record.
struct Case {
    name: &'static str,
    nodes: usize,
    arguments: &'static [&'static str],
    is_killed: bool,
}

/// With these flags, a few records fill segments and pages of the tier.
const FEATURES: &[&str] = &["--tier-segment-bytes=1KiB", "--tier-page-segments=4"];

const CASES: [Case; 6] = [
    Case::new("stopped", 1, &[], false),
    Case::new("killed", 1, &[], true),
    Case::new("three-nodes", 3, &[], false),
    Case::new("writers", 1, &["--storage-writers", "3"], true),
    Case::new("features-killed", 1, FEATURES, true),
    Case::new("features-three-nodes", 3, FEATURES, false),
];

impl Case {
    const fn new(
        name: &'static str,
        nodes: usize,
        arguments: &'static [&'static str],
        is_killed: bool,
    ) -> Self {
        Self {
            name,
            nodes,
            arguments,
            is_killed,
        }
    }

    fn has_features(&self) -> bool {
        self.arguments == FEATURES
    }
}

#[tokio::main]
async fn main() {
    let release = std::env::args()
        .nth(1)
        .expect("usage: kelda-record-data COMMIT");
    let release: &'static str = release.leak();
    for case in &CASES {
        let archive = archive(release, case.name);
        if archive.exists() {
            println!("kept {}", archive.display());
        } else {
            match case.has_features() {
                true => record_features(release, case).await,
                false => record(release, case).await,
            }
            println!("wrote {}", archive.display());
        }
    }
    if !archive(release, BACKUPS).exists() {
        backups::record(release).await;
        println!("wrote {}", archive(release, BACKUPS).display());
    }
}

async fn record(release: &'static str, case: &Case) {
    let clock = Clock::make().expect("a C compiler");
    clock.jump(-3 * DAY_SECONDS);
    let mut cluster = start(release, case, &clock).await;
    writes::topics(&cluster[0], case);
    append(&cluster[0], &session("paused", 0, 0)).await;
    // The last node misses all that follows, and must get it from the logs of the others.
    if case.nodes > 1 {
        // The audit topic began before all nodes had joined, and needs its third replica to outlast this.
        eventually("the audit topic has all its replicas", async || {
            let described = run_with(&cluster[0], "topic describe __audit -o json", b"").ok()?;
            let replicas = String::from_utf8_lossy(&described)
                .matches("\"node_id\"")
                .count();
            (replicas == 2 * case.nodes).then_some(())
        })
        .await;
        run(&cluster[0], "cluster health --wait");
        cluster[case.nodes - 1].terminate().await;
    }
    clock.jump(0);
    let secrets = writes::contents(&cluster[0]).await;
    tokio::time::sleep(PURGE_TIME).await;
    writes::idempotency_keys(&cluster[0]).await;
    produce(&cluster[0], "last", "acknowledged just before the end\n");
    keep(release, case, cluster, async |node, time_seconds| {
        questions::all(node, &secrets, time_seconds).await
    })
    .await;
}

async fn record_features(release: &'static str, case: &Case) {
    let clock = Clock::make().expect("a C compiler");
    let cluster = start(release, case, &clock).await;
    let clients = features::write(&cluster[0]).await;
    // The catalog of a stopped node then has these topics in its applied state.
    for change in 1..=if case.is_killed { 0 } else { 70 } {
        run(
            &cluster[0],
            &format!("topic alter ticks --retention {change}d"),
        );
    }
    keep(release, case, cluster, async |node, time_seconds| {
        run(node, "cluster health --wait");
        resume(node, &clients).await;
        let mut answers = Answers {
            kafka: Some(clients),
            ..Answers::default()
        };
        answers.expiring.time_seconds = time_seconds;
        features::ask_all(node, &mut answers);
        answers
    })
    .await;
}

/// Ends the nodes, and archives their directories with the answers that they give after a restart.
async fn keep(
    release: &str,
    case: &Case,
    mut cluster: Cluster,
    ask: impl AsyncFnOnce(&Node, i64) -> Answers,
) {
    for node in cluster.nodes() {
        if case.is_killed {
            node.kill();
        } else if node.runs() {
            assert!(node.terminate().await.success());
        }
    }
    let time_seconds = now_seconds();

    let copy = tempfile::tempdir().expect("a directory");
    let mut members: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|it| it.options.name.clone())
        .collect();
    members.extend(case.has_features().then(|| TIER.to_owned()));
    let untouched = copy.path().join("nodes.tar");
    tar(cluster.directory(), "-cSf", &untouched, &members);
    tar(copy.path(), "-xf", &untouched, &[]);
    cluster.nodes().iter_mut().for_each(Node::start);
    cluster.ready().await;
    let answers = ask(&cluster[0], time_seconds).await;
    let answers = serde_json::to_vec(&answers).expect("JSON");
    fs::write(copy.path().join(ANSWERS_FILE), answers).expect("written");
    members.push(ANSWERS_FILE.to_owned());
    let archive = archive(release, case.name);
    fs::create_dir_all(archive.parent().expect("it has one")).expect("created");
    tar(copy.path(), "-czSf", &archive, &members);
}

async fn start(release: &'static str, case: &Case, clock: &Clock) -> Cluster {
    // The reserve is an eighth of the floor, and would only enlarge the archive.
    let common = ["--retention-interval", "1s", "--free-floor-bytes", "0"];
    let mut cluster = Cluster::empty();
    let environment = [clock.environment(), authentication(cluster.directory())].concat();
    let nodes = (1..=case.nodes).map(|number| {
        let ports = if case.nodes > 1 {
            Ports::cluster()
        } else {
            Ports::client()
        };
        let mut options = Options {
            build: Build::Release(release),
            host: HOST,
            arguments: common
                .iter()
                .chain(case.arguments)
                .map(ToString::to_string)
                .collect(),
            environment: environment.clone(),
            ..Options::new(&format!("node{number}"), &ports)
        };
        if case.has_features() {
            enable_features(&mut options, cluster.directory());
        }
        options
    });
    let nodes = nodes.collect();
    cluster.found(nodes).await;
    cluster
}

fn session(id: &str, epoch: i32, sequence: i64) -> Append {
    (id.to_owned(), epoch, sequence)
}

fn produce(node: &Node, arguments: &str, lines: &str) {
    run_with(node, &format!("produce {arguments}"), lines.as_bytes()).expect("produced");
}

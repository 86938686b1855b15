//! Lets a release write small data directories, and keeps them with its own answers about them: `kelda-record-data COMMIT`.
//! It never replaces an archive. See docs/internals/testing.md.

use std::{fs, net::Ipv4Addr, time::Duration};

use support::{
    cluster::{Build, Clock, Cluster, Node, Options, Ports},
    releases::{
        ANSWERS_FILE, Answers, Append, FIRST, SESSIONS_TOPIC, append, archive, ask, run, run_with,
        tar,
    },
};

/// No test listens here, so the addresses in the data lead nowhere.
const HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 83, 1);
const DAY_SECONDS: i64 = 24 * 60 * 60;
/// So many changes make a catalog replace its log by a snapshot.
const CATALOG_CHANGES: usize = 1100;
/// In this time the nodes purge what was trimmed, which no call reveals.
const PURGE_TIME: Duration = Duration::from_secs(5);

const TOPICS: [&str; 7] = [
    "orders",
    "trimmed",
    "emptied",
    "large",
    "reborn",
    "last",
    SESSIONS_TOPIC,
];
const GROUPS: [&str; 3] = ["log", "queue", "queue-by-key"];

/// One cluster to record.
struct Case {
    name: &'static str,
    nodes: usize,
    arguments: &'static [&'static str],
    is_killed: bool,
}

const CASES: [Case; 4] = [
    Case::new("stopped", 1, &[], false),
    Case::new("killed", 1, &[], true),
    Case::new("three-nodes", 3, &[], false),
    Case::new("writers", 1, &["--storage-writers", "3"], true),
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
}

#[tokio::main]
async fn main() {
    let release = std::env::args()
        .nth(1)
        .expect("usage: kelda-record-data COMMIT");
    let release: &'static str = release.leak();
    for case in CASES
        .iter()
        .filter(|it| release != FIRST || it.arguments.is_empty())
    {
        let archive = archive(release, case.name);
        if archive.exists() {
            println!("kept {}", archive.display());
        } else {
            record(release, case).await;
            println!("wrote {}", archive.display());
        }
    }
}

async fn record(release: &'static str, case: &Case) {
    let clock = Clock::make().expect("a C compiler");
    clock.jump(-3 * DAY_SECONDS);
    let mut cluster = start(release, case, &clock).await;
    create_topics(&cluster[0], case);
    append(&cluster[0], &session("paused", 0, 0)).await;
    // The last node misses all that follows, and must get it from the logs of the others.
    if case.nodes > 1 {
        cluster[case.nodes - 1].terminate().await;
    }
    clock.jump(0);
    write_sessions(&cluster[0]).await;
    write_records(&cluster[0]);
    if release != FIRST {
        write_groups(&cluster[0]);
    }
    tokio::time::sleep(PURGE_TIME).await;
    produce(&cluster[0], "last", "acknowledged just before the end\n");
    for node in cluster.nodes() {
        if case.is_killed {
            node.kill();
        } else if node.runs() {
            assert!(node.terminate().await.success());
        }
    }

    let copy = tempfile::tempdir().expect("a directory");
    let mut members: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|it| it.options.name.clone())
        .collect();
    let untouched = copy.path().join("nodes.tar");
    tar(cluster.directory(), "-cSf", &untouched, &members);
    tar(copy.path(), "-xf", &untouched, &[]);
    cluster.nodes().iter_mut().for_each(Node::start);
    cluster.ready().await;
    let answers = serde_json::to_vec(&answers(release, &cluster[0]).await).expect("JSON");
    fs::write(copy.path().join(ANSWERS_FILE), answers).expect("written");
    members.push(ANSWERS_FILE.to_owned());
    let archive = archive(release, case.name);
    fs::create_dir_all(archive.parent().expect("it has one")).expect("created");
    tar(copy.path(), "-czSf", &archive, &members);
}

async fn start(release: &'static str, case: &Case, clock: &Clock) -> Cluster {
    // The reserve is an eighth of the floor, and would only enlarge the archive.
    let common = ["--retention-interval", "1s", "--free-floor-bytes", "0"];
    let nodes = (1..=case.nodes).map(|number| {
        let ports = if case.nodes > 1 {
            Ports::cluster()
        } else {
            Ports::client()
        };
        Options {
            build: Build::Release(release),
            host: HOST,
            arguments: common
                .iter()
                .chain(case.arguments)
                .map(ToString::to_string)
                .collect(),
            environment: clock.environment(),
            ..Options::new(&format!("node{number}"), &ports)
        }
    });
    let mut cluster = Cluster::empty();
    cluster.found(nodes.collect()).await;
    cluster
}

fn session(id: &str, epoch: i32, sequence: i64) -> Append {
    (id.to_owned(), epoch, sequence)
}

fn produce(node: &Node, arguments: &str, lines: &str) {
    run_with(node, &format!("produce {arguments}"), lines.as_bytes()).expect("produced");
}

fn create_topics(node: &Node, case: &Case) {
    for topic in ["gone", "reborn"] {
        run(node, &format!("topic create {topic}"));
        produce(node, topic, "deleted\n");
        run(node, &format!("topic delete {topic} --yes"));
    }
    for topic in TOPICS {
        run(node, &format!("topic create {topic} --retention forever"));
    }
    run(
        node,
        "topic alter orders --partitions 3 --record-bytes-max 64KiB",
    );
    // One catalog is in its log alone, one also in an applied state, and one in a snapshot.
    let changes = match (case.nodes, case.is_killed) {
        (1, true) => 0,
        (1, false) => CATALOG_CHANGES,
        _ => 70,
    };
    for change in 0..changes {
        run(
            node,
            &format!("topic alter reborn --retention-bytes {}MiB", 1 + change),
        );
    }
}

async fn write_sessions(node: &Node) {
    // The first release has forgotten this session, and appends again. Later ones see a repeat.
    let mut appends = vec![session("paused", 0, 0)];
    appends.extend((0..3).map(|sequence| session("steady", 0, sequence)));
    appends.extend([
        session("steady", 0, 1),
        session("fenced", 0, 0),
        session("fenced", 1, 0),
    ]);
    for asked in &appends {
        append(node, asked).await;
    }
    run(node, &format!("topic trim {SESSIONS_TOPIC} --before 2"));
}

fn write_records(node: &Node) {
    for compression in ["none", "lz4", "zstd", "gzip"] {
        let lines = (0..12).map(|number| format!("key-{}:{compression} {number}\n", number % 6));
        let flags = format!("--compression {compression} --header packed={compression}");
        let lines: String = lines.collect();
        for topic in ["orders", "trimmed", "emptied"] {
            produce(node, &format!("{topic} --key-separator : {flags}"), &lines);
        }
    }
    run(node, "topic trim trimmed --before 17");
    run(node, "topic trim emptied --before latest");
    let large: String = (0..30_000)
        .map(|number| format!("{:09} ", number % 7))
        .collect();
    // An upgrade copies a log in pieces of 1 MiB.
    for _ in 0..9 {
        produce(node, "large", &large);
    }
    produce(node, "reborn", "in the second topic of this name\n");
}

fn write_groups(node: &Node) {
    run(node, "quota set topic/orders bytes-in 1GiB");
    run(node, "quota set address requests 100000");
    produce(
        node,
        "orders --deliver-at 2026-01-01T00:00:00Z",
        "scheduled\n",
    );
    for mode in GROUPS {
        run(
            node,
            &format!("consume orders --group {mode} --mode {mode} --max 5"),
        );
    }
    run(
        node,
        "consume reborn --group failing --mode queue --attempts-max 1 --exec false",
    );
    run(node, "group alter queue --lease 45s");
    run(node, "group pause failing");
}

/// Asks the release about all that it has written.
async fn answers(release: &str, node: &Node) -> Answers {
    run(node, "cluster health --wait");
    let mut reads = vec!["topic list".to_owned()];
    for topic in TOPICS {
        reads.extend([
            format!("topic describe {topic}"),
            format!("consume {topic}"),
        ]);
    }
    reads.push("consume orders --from @2026-01-01T00:00:00Z".to_owned());
    let mut takes = Vec::new();
    if release != FIRST {
        reads.extend(["quota list", "group list", "dlq list failing"].map(String::from));
        reads.extend(GROUPS.map(|group| format!("group describe {group}")));
        takes.extend(GROUPS.map(|group| format!("consume --group {group}")));
    }
    let asked = |command: String| {
        let answer = ask(node, &command).expect("the release answers");
        assert!(
            !answer.is_empty() || command == "consume emptied",
            "{command}"
        );
        (command, answer)
    };
    let mut answers = Answers {
        reads: reads.into_iter().map(asked).collect(),
        ..Answers::default()
    };
    for (id, epoch, sequence) in [
        ("steady", 0, 1),
        ("steady", 0, 9),
        ("steady", 0, 3),
        ("fenced", 0, 1),
        ("paused", 0, 1),
    ] {
        let asked = session(id, epoch, sequence);
        let outcome = append(node, &asked).await;
        answers.appends.push((asked, outcome));
    }
    answers.takes = takes.into_iter().map(asked).collect();
    answers
}

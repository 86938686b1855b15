//! Writes each kind of stored data, through the command line of a release.

use support::{
    cluster::Node,
    releases::{KEYED_TOPIC, SESSIONS_TOPIC, append, produce_once, run, run_with},
};

use crate::{Case, produce, session};

/// So many changes make a catalog replace its log by a snapshot.
const CATALOG_CHANGES: usize = 1100;

pub(crate) const TOPICS: [&str; 7] = [
    "orders",
    "trimmed",
    "emptied",
    "large",
    "reborn",
    "last",
    SESSIONS_TOPIC,
];
pub(crate) const GROUPS: [&str; 3] = ["log", "queue", "queue-by-key"];
pub(crate) const IDEMPOTENCY_KEYS: [&str; 4] = ["before", "after", "later", "last"];

/// Two versions of a schema with a rule.
const SCHEMAS: [&str; 2] = [
    r#"syntax = "proto3"; import "buf/validate/validate.proto";
    message Sale { int32 total = 1 [(buf.validate.field).int32.gt = 0]; }"#,
    r#"syntax = "proto3"; import "buf/validate/validate.proto";
    message Sale { int32 total = 1 [(buf.validate.field).int32.gt = 0]; string item = 2; }"#,
];

/// Fills the topics, and returns the secrets of the tokens.
pub(crate) async fn contents(node: &Node) -> Vec<String> {
    sessions(node).await;
    records(node);
    groups(node);
    typed(node);
    losses(node);
    access(node)
}

pub(crate) fn topics(node: &Node, case: &Case) {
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

async fn sessions(node: &Node) {
    // This session began three days ago, so this is a repeat.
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

fn records(node: &Node) {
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

fn groups(node: &Node) {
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
    run(node, "topic alter failing.dlq --retention forever");
}

fn typed(node: &Node) {
    let with_schema =
        |command, schema: &str| run_with(node, command, schema.as_bytes()).expect("it succeeds");
    let create = "topic create typed --retention forever --proto - --message Sale";
    with_schema(create, SCHEMAS[0]);
    produce(node, "typed", "{\"total\":4}\n{\"total\":120}\n");
    with_schema("schema update typed --proto -", SCHEMAS[1]);
    produce(node, "typed", r#"{"item":"pot","total":150}"#);
    produce(node, "typed", r#"{"item":"cup","total":9}"#);
    produce(node, "typed", r#"{"item":"urn","total":900}"#);
    run(
        node,
        "consume typed --group filtered --mode queue --filter value.total>100 --max 1",
    );
    run(
        node,
        "schema update typed --validation count --allow-unknown-fields=true",
    );

    // A restored topic stays held.
    let location = tempfile::tempdir().expect("a directory");
    let location = location.path().display();
    run(node, &format!("backup create {location} --topic typed"));
    run(
        node,
        &format!("backup restore {location} --topic typed --as held"),
    );
}

/// Consumer groups that have lost, dropped, retried and scheduled records, and a topic that waits for them.
fn losses(node: &Node) {
    run(
        node,
        "topic create jobs --retention forever --keep-until-settled",
    );
    produce(node, "jobs", "0\n1\n2\n3\n4\n5\n");
    run(node, "consume jobs --group overtaken --max 1");
    run(node, "group alter overtaken --skip-damaged=true");
    run(node, "consume jobs --group dropping --mode queue --max 1");
    run(node, "group reset dropping --to 5");
    run(node, "topic trim jobs --before 3");
    run(
        node,
        "consume jobs --group retried --mode queue --attempts-max 1 --exec false",
    );
    run(node, "topic alter retried.dlq --retention forever");
    run(node, "dlq retry retried 0");
}

fn access(node: &Node) -> Vec<String> {
    let create = |arguments| {
        let secret =
            run_with(node, &format!("auth token create {arguments}"), b"").expect("a token");
        String::from_utf8(secret).expect("text").trim().to_owned()
    };
    let secrets = vec![
        create("shop --produce orders --consume stock.* --group log --member-of team"),
        create("retired --expires-in 30d"),
    ];
    run(node, "auth token revoke retired");
    run(
        node,
        "auth grant cert:operator --cluster backup --manage-group queue --create gone",
    );
    run(node, "auth revoke cert:operator --create gone");
    run(node, "quota set principal/token:shop requests 100000");
    // The audit log notes that the token lacks this permission.
    let read = run_with(node, "consume last --token-file -", secrets[0].as_bytes());
    read.expect("the node only reports");
    secrets
}

/// The first key is stored before the topic grows, which changes where keys are looked up.
pub(crate) async fn idempotency_keys(node: &Node) {
    run(
        node,
        &format!("topic create {KEYED_TOPIC} --retention forever"),
    );
    produce_once(node, IDEMPOTENCY_KEYS[0]).await;
    run(node, &format!("topic alter {KEYED_TOPIC} --partitions 4"));
    for key in &IDEMPOTENCY_KEYS[1..] {
        produce_once(node, key).await;
    }
}

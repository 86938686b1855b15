//! Asks a release about all that it has written.

use serde_json::Value;
use support::{
    cluster::Node,
    releases::{Answers, ExpiringAnswers, append, ask, principal, produce_once, run},
};

use crate::{
    session,
    writes::{GROUPS, IDEMPOTENCY_KEYS, TOPICS},
};

/// All that a data directory holds.
pub(crate) async fn all(node: &Node, secrets: &[String], time_seconds: i64) -> Answers {
    run(node, "cluster health --wait");
    let mut expiring = ExpiringAnswers {
        time_seconds,
        ..ExpiringAnswers::default()
    };
    for key in IDEMPOTENCY_KEYS {
        let outcome = produce_once(node, key).await;
        assert!(outcome.starts_with("duplicate"), "{key}: {outcome}");
        expiring.repeats.push((key.to_owned(), outcome));
    }
    let audit = "audit --principal token:shop --refused";
    expiring.reads.push(asked(node, audit));
    access(node, secrets, &mut expiring);
    let mut answers = Answers {
        expiring,
        ..contents(node)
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
    answers
}

/// Topics, schemas, quotas and consumer groups.
pub(crate) fn contents(node: &Node) -> Answers {
    let mut reads = vec!["topic list".to_owned()];
    for topic in TOPICS.iter().chain(&["typed", "held", "jobs"]) {
        reads.extend([
            format!("topic describe {topic}"),
            format!("consume {topic}"),
        ]);
    }
    let others = [
        "consume orders --from @2026-01-01T00:00:00Z",
        "schema list typed",
        "schema list held",
        "quota list",
        "group list",
        "dlq list failing",
        "dlq list retried",
        "group record retried jobs 3",
    ];
    reads.extend(others.map(String::from));
    let groups = [
        &GROUPS[..],
        &["filtered", "overtaken", "dropping", "retried"],
    ]
    .concat();
    reads.extend(groups.iter().map(|group| format!("group describe {group}")));
    let take = |group| asked(node, &format!("consume --group {group}"));
    Answers {
        reads: reads.iter().map(|it| asked(node, it)).collect(),
        takes: groups.iter().map(take).collect(),
        ..Answers::default()
    }
}

/// Tokens and grants.
pub(crate) fn access(node: &Node, secrets: &[String], answers: &mut ExpiringAnswers) {
    let reads = ["auth token list", "auth grants"];
    answers.reads.extend(reads.map(|it| asked(node, it)));
    let callers = secrets.iter().map(|it| (it.clone(), principal(node, it)));
    answers.callers.extend(callers);
}

pub(crate) fn asked(node: &Node, command: &str) -> (String, Vec<Value>) {
    let answer = ask(node, command).expect("the release answers");
    assert!(
        !answer.is_empty() || command == "consume emptied",
        "{command}"
    );
    (command.to_owned(), answer)
}

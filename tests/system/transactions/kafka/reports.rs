//! Faults that were reported for other brokers.

use std::time::Duration;

use support::pages::metric;

use super::*;

/// <https://jepsen.io/analyses/bufstream-0.1.0>
#[tokio::test]
async fn a_delayed_commit_or_abort_does_not_end_the_next_transaction() {
    let (node, mut writer) = start().await;
    for first in [COMMIT, ABORT] {
        let mut begun_here = writer.over(Kafka::to(&node).await);
        let mut unused = writer.over(Kafka::to(&node).await);
        unused.kafka.call(MetadataRequest::default()).await;
        assert_eq!(begun_here.add(&[0]).await, [Code::NONE]);
        // The client has left both connections with its end unanswered.
        writer.kafka = Kafka::to(&node).await;
        writer.write(0, "first").await;
        assert_eq!(writer.end(first).await, Code::NONE);
        writer.write(0, "second").await;
        for late in [&mut begun_here, &mut unused] {
            assert_eq!(late.end(first).await, Code::COORDINATOR_LOAD_IN_PROGRESS);
        }
        writer.write(1, "second").await;
        assert_eq!(writer.end(!first).await, Code::NONE);
    }
    assert_eq!(writer.values(0).await, ["first", "second"]);
    assert_eq!(writer.values(1).await, ["second"]);
}

#[tokio::test]
async fn an_end_passes_on_a_new_connection_at_once_and_on_an_old_one_when_repeated() {
    let (node, mut writer) = start().await;
    let mut old = writer.over(Kafka::to(&node).await);
    writer.write(0, "a").await;
    assert_eq!(old.end(COMMIT).await, Code::NONE);
    writer.write(0, "b").await;
    assert_eq!(old.end(COMMIT).await, Code::COORDINATOR_LOAD_IN_PROGRESS);
    assert_eq!(old.end(COMMIT).await, Code::NONE);
    writer.write(0, "c").await;
    // The node compares whole milliseconds.
    tokio::time::sleep(Duration::from_millis(2)).await;
    writer.kafka = Kafka::to(&node).await;
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    assert_eq!(writer.values(0).await, ["a", "b", "c"]);
}

/// KIP-890. Large records take long between the check of their transaction and their stage, so the abort overtakes some.
#[tokio::test]
async fn a_write_that_races_or_follows_the_abort_leaves_no_stage() {
    let (node, mut writer) = start().await;
    let large = "x".repeat(900_000);
    for round in 0..20 {
        assert_eq!(writer.init(600_000).await, Code::NONE);
        assert_eq!(writer.add(&[0]).await, [Code::NONE]);
        let mut late = writer.over(Kafka::to(&node).await);
        let abort = async {
            tokio::time::sleep(Duration::from_millis(round / 2)).await;
            assert_eq!(writer.end(ABORT).await, Code::NONE);
        };
        let (raced, ()) = tokio::join!(late.produce(0, &large), abort);
        assert!(
            matches!(raced, Ok(0) | Err(Code::INVALID_TXN_STATE)),
            "{raced:?}"
        );
        assert_eq!(late.produce(0, "late").await, Err(Code::INVALID_TXN_STATE));
    }
    assert_eq!(writer.init(600_000).await, Code::NONE);
    writer.write(0, "next").await;
    assert_eq!(writer.end(COMMIT).await, Code::NONE);
    let stages = || async {
        metric(node.node.address(), "kelda_partition_stages")
            .await
            .filter(|it| *it == 0.0)
    };
    eventually("no stage is left", stages).await;
    assert_eq!(writer.values(0).await, ["next"]);
}

/// <https://github.com/apache/kafka/pull/23204>. The timeout follows the outcomes, so it stays near the time of the commit.
#[tokio::test]
async fn a_commit_that_races_its_timeout_has_one_outcome_and_the_producer_goes_on() {
    let (_node, mut writer) = start().await;
    let (mut timeout_ms, mut committed, mut expired) = (1, Vec::new(), 0);
    while committed.len() < 15 || expired < 15 {
        let value = (committed.len() + expired).to_string();
        assert_eq!(writer.init(timeout_ms).await, Code::NONE);
        assert_eq!(writer.add(&[0, 1]).await, [Code::NONE; 2]);
        let produced = writer
            .produce(0, &value)
            .await
            .and(writer.produce(1, &value).await);
        tokio::time::sleep(Duration::from_millis(10)).await;
        let outcome = writer.end(COMMIT).await;
        assert_eq!(writer.end(COMMIT).await, outcome);
        if outcome == Code::NONE {
            assert_eq!(produced, Ok(committed.len() as i64));
            committed.push(value);
            timeout_ms -= 1 + timeout_ms / 8;
        } else {
            assert_eq!(outcome, Code::INVALID_PRODUCER_EPOCH);
            expired += 1;
            timeout_ms += 1 + timeout_ms / 8;
        }
    }
    assert_eq!(writer.values(0).await, committed);
    assert_eq!(writer.values(1).await, committed);
}

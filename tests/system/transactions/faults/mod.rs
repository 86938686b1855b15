//! Transactions on real nodes that fail. docs/internals/testing.md explains the checker and the planted faults.

mod aborted;
#[cfg(target_os = "linux")]
mod damage;
mod rolling;

use support::transaction_faults::{Kind, Verdict, run};

async fn holds(kinds: &[Kind]) -> Option<Verdict> {
    let verdict = Box::pin(run(kinds)).await?;
    println!("{verdict:#?}");
    assert!(verdict.violations.is_empty());
    Some(verdict)
}

#[ignore = "needs root: make test-all"]
#[tokio::test]
async fn transfers_keep_their_sum_and_two_queues_give_each_result_once_under_all_faults() {
    let kinds = [
        Kind::KillNode,
        Kind::PauseNode,
        Kind::IsolateNode,
        Kind::CutPower,
    ];
    if let Some(verdict) = holds(&kinds).await {
        assert!(verdict.refused > 0 && verdict.unknown > 0);
    }
}

/// Redpanda 6018: after an election, only the offsets of a transaction were committed.
#[tokio::test]
async fn outputs_and_offsets_stay_together_if_the_home_dies_between_any_two_steps() {
    holds(&[Kind::KillHome]).await;
}

#[tokio::test]
async fn slow_and_repeated_messages_neither_tear_nor_double_a_transaction() {
    holds(&[Kind::DelayStage, Kind::RepeatMessages]).await;
}

#[ignore = "needs root: make test-all"]
#[tokio::test]
async fn a_replaced_home_lets_nobody_drop_a_stage() {
    holds(&[Kind::ReplaceHome]).await;
}

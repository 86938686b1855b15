//! Transactions on real nodes that fail. docs/internals/faults.md explains the checker and the planted faults.

mod aborted;
#[cfg(target_os = "linux")]
mod damage;
mod rolling;

use support::faults::survive;

#[ignore = "needs root: make test-all"]
#[tokio::test]
async fn transfers_keep_their_sum_and_two_queues_give_each_result_once_under_all_faults() {
    let faults = "kill-node+pause-node+isolate-node+cut-power";
    if let Some(outcome) = survive("transactions", faults).await {
        assert!(outcome.count("refused") > 0 && outcome.count("unknown") > 0);
    }
}

/// Redpanda 6018: after an election, only the offsets of a transaction were committed.
#[tokio::test]
async fn outputs_and_offsets_stay_together_if_the_home_dies_between_any_two_steps() {
    survive("transactions", "kill-home").await;
}

#[tokio::test]
async fn slow_and_repeated_messages_neither_tear_nor_double_a_transaction() {
    survive("transactions", "delay-stage+repeat-messages").await;
}

#[ignore = "needs root: make test-all"]
#[tokio::test]
async fn a_replaced_home_lets_nobody_drop_a_stage() {
    survive("transactions", "replace-home").await;
}

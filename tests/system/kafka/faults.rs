//! The log checker, with franz-go and gRPC clients on one topic. `make chaos CHAOS=kafka` is the long run, which also judges time.

use support::faults::survive;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and Go: make test-all"]
async fn clients_with_default_timeouts_survive_a_kill_a_cut_and_a_power_cut() {
    survive("kafka", "kill-leader+cut-leader+cut-power").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and Go: make test-all"]
async fn clients_with_short_timeouts_survive_a_frozen_leader() {
    survive("kafka", "freeze-leader").await;
}

//! Each fault of consumer groups in short, with all three modes under load. The long run is `make chaos CHAOS=groups`.

use support::{faults::survive, workloads::groups::serve_as_member};

#[tokio::test]
async fn member_process() {
    serve_as_member().await;
}

#[tokio::test]
async fn members_that_join_leave_and_are_killed_repeat_only_records_in_flight() {
    survive("groups", "churn-members+churn-members+churn-members").await;
}

#[tokio::test]
async fn a_coordinator_that_is_killed_loses_and_repeats_nothing() {
    survive("groups", "kill-coordinator").await;
}

#[tokio::test]
async fn members_whose_node_is_killed_resume_and_repeat_nothing() {
    survive("groups", "kill-gateway").await;
}

#[tokio::test]
async fn a_member_without_credit_gets_nothing_and_hinders_nobody() {
    survive("groups", "stall-member").await;
}

#[tokio::test]
async fn a_member_that_was_frozen_past_its_lease_can_neither_ack_nor_commit() {
    survive("groups", "freeze-member").await;
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn a_member_whose_node_is_cut_off_loses_its_records_to_the_others() {
    survive("groups", "cut-gateway").await;
}

#[tokio::test]
async fn a_coordinator_whose_clock_jumps_neither_ends_nor_prolongs_leases() {
    survive("groups", "jump-coordinator-clock").await;
}

#[tokio::test]
async fn partitions_that_stay_in_a_rebalance_of_50_members_keep_their_epoch_and_flow() {
    survive("groups", "rebalance-members").await;
}

#[tokio::test]
async fn waiting_records_outlast_retention_resets_back_and_a_killed_coordinator() {
    survive("jobs", "kill-coordinator").await;
}

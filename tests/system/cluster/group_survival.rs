//! Each fault of consumer groups in short, with all three modes under load. The long run is `make chaos CHAOS=groups`.

use std::time::Duration;

use support::group_faults::{Kind, Plan, run, serve_as_member};

/// Injects a fault, and asserts that no rule is broken.
async fn survive(kind: Kind, rounds: u32) {
    let plan = Plan {
        rounds,
        pace: Duration::ZERO,
    };
    if let Some(outcome) = Box::pin(run(kind, plan)).await {
        assert!(outcome.found.is_empty(), "{:#?}", outcome.found);
        println!("{}: {outcome:?}", kind.name());
    }
}

#[tokio::test]
async fn member_process() {
    serve_as_member().await;
}

#[tokio::test]
async fn members_that_join_leave_and_are_killed_repeat_only_records_in_flight() {
    survive(Kind::ChurnMembers, 3).await;
}

#[tokio::test]
async fn a_coordinator_that_is_killed_loses_and_repeats_nothing() {
    survive(Kind::KillCoordinator, 1).await;
}

#[tokio::test]
async fn members_whose_node_is_killed_resume_and_repeat_nothing() {
    survive(Kind::KillGateway, 1).await;
}

#[tokio::test]
async fn a_member_without_credit_gets_nothing_and_hinders_nobody() {
    survive(Kind::StallMember, 1).await;
}

#[tokio::test]
async fn a_member_that_was_frozen_past_its_lease_can_neither_ack_nor_commit() {
    survive(Kind::FreezeMember, 1).await;
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn a_member_whose_node_is_cut_off_loses_its_records_to_the_others() {
    survive(Kind::CutGateway, 1).await;
}

#[tokio::test]
async fn a_coordinator_whose_clock_jumps_neither_ends_nor_prolongs_leases() {
    survive(Kind::JumpCoordinatorClock, 1).await;
}

#[tokio::test]
async fn partitions_that_stay_in_a_rebalance_of_50_members_keep_their_epoch_and_flow() {
    survive(Kind::RebalanceMembers, 0).await;
}

#[tokio::test]
async fn waiting_records_outlast_retention_resets_back_and_a_killed_coordinator() {
    survive(Kind::OvertakeQueues, 1).await;
}

//! The log checker, with franz-go and gRPC clients on one topic. `make chaos CHAOS=kafka` is the long run, which also judges time.

use std::time::Duration;

use support::faults::{Kind, Stage};

/// The first kind chooses the timeouts of franz-go.
async fn go_on_without_loss_duplicate_or_reset(kinds: &[Kind]) {
    let Some(mut stage) = Stage::start_with_kafka(kinds[0], Duration::ZERO).await else {
        return;
    };
    for kind in kinds {
        stage.inject(*kind).await;
        println!("gaps after {}: {:?}", kind.name(), stage.gaps());
    }
    stage.finish().await.assert_valid();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and Go: make test-all"]
async fn clients_with_default_timeouts_survive_a_kill_a_cut_and_a_power_cut() {
    go_on_without_loss_duplicate_or_reset(&[Kind::KillLeader, Kind::CutLeader, Kind::CutPower])
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and Go: make test-all"]
async fn clients_with_short_timeouts_survive_a_frozen_leader() {
    go_on_without_loss_duplicate_or_reset(&[Kind::FreezeLeader]).await;
}

//! The log checker, with franz-go and gRPC clients on one topic. `make chaos CHAOS=kafka` is the long run.

use std::time::Duration;

use support::faults::{KAFKA_GAP_MAX, Kind, Stage};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root and Go: make test-all"]
async fn clients_of_both_ports_go_on_without_loss_duplicate_or_reset_under_faults() {
    let Some(mut stage) = Stage::start_with_kafka(Duration::ZERO).await else {
        return;
    };
    for kind in [
        Kind::KillLeader,
        Kind::FreezeLeader,
        Kind::CutLeader,
        Kind::CutPower,
    ] {
        stage.inject(kind).await;
        println!("gaps after {}: {:?}", kind.name(), stage.gaps());
    }
    let outcome = stage.finish().await;
    outcome.assert_valid();
    assert!(outcome.gaps.iter().all(|gap| *gap <= KAFKA_GAP_MAX));
}

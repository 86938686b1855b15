//! A short run of `make chaos CHAOS=tiering`.

use std::time::Duration;

use support::faults::{Kind, Stage};

#[ignore = "needs SeaweedFS: make s3"]
#[tokio::test]
async fn after_faults_of_nodes_and_of_a_real_store_the_bucket_equals_the_committed_state() {
    let mut stage = Box::pin(Stage::start_with_tier(Duration::ZERO)).await;
    for kind in [Kind::FreezeStore, Kind::CutPower, Kind::StopStore] {
        stage.inject(kind).await;
    }
    stage.finish().await.assert_valid();
}

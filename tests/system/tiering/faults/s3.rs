//! A short run of `make chaos CHAOS=tiering`.

#[ignore = "needs SeaweedFS: make s3"]
#[tokio::test]
async fn after_faults_of_nodes_and_of_a_real_store_the_bucket_equals_the_committed_state() {
    support::faults::survive("tiering", "freeze-store+cut-power+kill-store").await;
}

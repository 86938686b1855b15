//! What a node frees when it falls idle.

use std::sync::Arc;

use kelda_server::{broker::Proof, middleware::auth::Authorizer};
use support::TestNode;

#[tokio::test]
async fn a_release_frees_the_records_that_were_decompressed_for_consumer_groups() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["tea"]).await;
    let proof = Proof::for_name(&Authorizer::unrestricted(), "orders").await;
    let (proof, reader) = (proof.unwrap(), node.node.broker().reader());
    let partitions = reader.readers(&proof, None, &[], true).await.unwrap();
    let cached = Arc::downgrade(&partitions[0].page(0).await.unwrap());
    assert!(cached.upgrade().is_some());

    node.node.release_memory().await;
    assert!(cached.upgrade().is_none());
    let page = partitions[0].page(0).await.unwrap();
    assert_eq!(page.records_from(0).count(), 1);
}

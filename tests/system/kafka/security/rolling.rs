//! Tokens during a rolling upgrade.

use support::releases::THIRD;

use super::{sasl::*, *};

async fn upgrade(nodes: &mut SecureCluster, at: usize) {
    let node = &mut nodes.cluster[at];
    assert!(node.terminate().await.success());
    node.options.build = Build::This;
    node.options.ports = node.options.ports.clone().with_kafka();
    node.start();
    nodes.ready().await;
}

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn a_token_works_beside_an_old_node_and_those_after_the_upgrade_have_scram() {
    let mut nodes = two_nodes(Build::Release(THIRD), Ports::cluster).await;
    upgrade(&mut nodes, 0).await;
    let early = nodes.token("app", vec![]).await;
    upgrade(&mut nodes, 1).await;
    let address = nodes.cluster[0].kafka_address().unwrap();
    let attempt = async |mechanism: &str, secret: &str| {
        let stream = nodes.secrets.anonymous().connect(address).await.unwrap();
        log_in(&mut Kafka::over(stream), mechanism, "app", secret).await
    };
    eventually("a new token has SCRAM", async || {
        attempt(SCRAM_256, &nodes.token("app", vec![]).await)
            .await
            .ok()
    })
    .await;
    attempt(PLAIN, &early).await.unwrap();
    attempt(SCRAM_256, &early)
        .await
        .unwrap_err()
        .assert_failed("use PLAIN");
}

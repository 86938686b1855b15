//! `kelda cluster drain --wait`.

use support::{cluster::Cluster, wait::eventually};

use super::{Run, ok, produce};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_wait_for_a_drain_succeeds_only_when_the_node_can_go() {
    let mut cluster = Cluster::start_with(&[["--rebalance-interval", "1s"]; 3]).await;
    cluster.create_topic("orders", 3, 1).await;
    for partition in 0..3 {
        produce(&cluster, partition).await;
    }
    // It has the only replica of a partition, which cannot move now.
    cluster[2].kill();
    eventually("the wait runs out", async || {
        let mut run = Run::against(&cluster, "cluster drain node3 --wait --timeout 2s");
        let code = run.code().await;
        assert_ne!(code, Some(0), "{}", run.stdout());
        // A request may time out instead, while the catalog elects.
        (code == Some(1) && run.stderr().contains("node3 is not empty yet")).then_some(())
    })
    .await;

    let waiting = Run::against(&cluster, "cluster drain node3 --wait --timeout 1m");
    waiting.prints("note: draining node node3").await;
    ok(&cluster, "cluster drain node3 --undo").await;
    waiting.fails(1, "was cancelled").await;
    Run::against(&cluster, "cluster drain node3 --wait --undo")
        .fails(2, "--undo")
        .await;

    cluster[2].start();
    cluster.ready().await;
    assert_eq!(
        ok(&cluster, "cluster drain node3 --wait").await,
        "node node3 is empty"
    );
    cluster[2].kill();
    assert_eq!(ok(&cluster, "consume orders").await, "one one one");
}

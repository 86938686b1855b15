//! The storage commands warn of a transaction that a node has stopped in the middle of.

use super::*;

#[tokio::test]
async fn check_says_that_a_half_published_transaction_would_tear_and_a_start_finishes_it() {
    let directory = tempfile::tempdir().unwrap();
    let start = || TestNode::start(config(Some(directory.path())));
    let node = start().await;
    node.create_topic("left", 1).await;
    let right = node.create_topic("right", 1).await;
    transact(&node.channel, appending([append("left", 0, &["whole"])]))
        .await
        .unwrap();
    let lock = Share::new(&right, 1, support::record("aborted"), true);
    lock.stage(&node).await.unwrap();
    let request = appending(["left", "right"].map(|it| append(it, 0, &["v"])));
    tokio::select! {
        ended = transact(&node.channel, request) => panic!("it has passed the lock: {ended:?}"),
        _ = eventually("one share is visible", async || node.values("left", 0, 1).await.pop()) => {}
    }
    node.node.shutdown().await;

    let mut check = Command::new(Build::This.path());
    check
        .args(["storage", "check", "--data-dir"])
        .arg(directory.path());
    let said = String::from_utf8(check.output().unwrap().stdout).unwrap();
    assert!(
        said.contains("torn transactions") && said.contains("no damage"),
        "{said}"
    );

    let node = start().await;
    lock.discard(&node).await;
    let published = eventually("the other share is visible", async || {
        node.values("right", 0, 0).await.pop()
    });
    assert_eq!(published.await, "v");
}

//! Backups and restores warn of torn transactions only when there can be any.

use super::*;
use crate::cluster::backup::operator::Operator;

#[tokio::test]
async fn a_backup_and_its_restore_say_when_they_may_tear_a_transaction() {
    let (node, directory) = (TestNode::ephemeral().await, tempfile::tempdir().unwrap());
    let warns = async |node: &TestNode, line: &str| {
        let said = kelda(node, directory.path(), &format!("backup {line}")).await;
        said.contains("only a part of some transactions")
    };
    node.create_topic("left", 1).await;
    let right = node.create_topic("right", 1).await;
    assert!(!warns(&node, "create unused --topic left").await);

    // The lock stops the transaction between its two publishes.
    let lock = Share::new(&right, 1, support::record("aborted"), true);
    lock.stage(&node).await.unwrap();
    let committing = transact(
        &node.channel,
        appending(["left", "right"].map(|it| append(it, 0, &["v"]))),
    );
    let tearing = async {
        eventually("one share is visible", || async {
            node.values("left", 0, 0).await.pop()
        })
        .await;
        let mut operator = Operator::of(Cluster::empty());
        operator.environment = vec![("KELDA_SERVER", node.node.address().to_string())];
        let torn = directory.path().join("torn");
        let line = format!("backup create {} --timeout 3s", torn.display());
        tokio::task::spawn_blocking(move || operator.says(&line, 6, "not of one moment"))
            .await
            .unwrap();
        lock.discard(&node).await;
    };
    // Its caller may give up meanwhile, but the transaction has committed.
    let _ = tokio::join!(committing, tearing);
    eventually("both shares are visible", || async {
        node.values("right", 0, 0).await.pop()
    })
    .await;
    assert!(warns(&node, "create some --topic left").await);
    assert!(!warns(&node, "create whole").await);
    assert!(warns(&node, "restore whole --topic left --as copy").await);

    for (location, right_values) in [("torn", &[][..]), ("whole", &["v"])] {
        let empty = TestNode::ephemeral().await;
        assert_eq!(
            warns(&empty, &format!("restore {location}")).await,
            right_values.is_empty()
        );
        assert_eq!(empty.values("left", 0, 0).await, ["v"]);
        assert_eq!(empty.values("right", 0, 0).await, right_values);
    }
}

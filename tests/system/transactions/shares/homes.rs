//! Stages end although their home is damaged, and a commit that loses a share ends, and is named as torn.

use std::fs;

use futures::future::join;
use kelda_proto::v1::transaction_service_client::TransactionServiceClient;
use support::record;

use super::*;
use crate::transactions::fixtures::run;

/// Flips a bit wherever the volumes of a stopped node have this text.
fn damage(directory: &Path, text: &str) {
    for file in fs::read_dir(directory).unwrap().flatten() {
        if file.file_name().to_string_lossy().starts_with("volume-") {
            let mut bytes = fs::read(file.path()).unwrap();
            for at in 0..bytes.len() {
                bytes[at] ^= u8::from(bytes[at..].starts_with(text.as_bytes()));
            }
            fs::write(file.path(), bytes).unwrap();
        }
    }
}

#[tokio::test]
async fn the_command_that_the_error_names_replaces_a_damaged_home_and_frees_its_locks() {
    let directory = tempfile::tempdir().unwrap();
    let start = || TestNode::start(config(Some(directory.path())));
    let node = start().await;
    let log = node.create_topic("log", 1).await;
    let send = async |node: &TestNode, key: &str| {
        let request = v1::TransactRequest {
            idempotency_key: key.to_owned(),
            ..appending([append("log", 0, &[key])])
        };
        transact(&node.channel, request).await
    };
    for key in ["spared", "unlucky"] {
        send(&node, key).await.unwrap();
    }
    // A repeat waits until the outcome is stored, which alone has the id as text.
    let id = send(&node, "unlucky").await.unwrap().transaction_id;
    node.node.shutdown().await;
    damage(directory.path(), &id);

    let node = start().await;
    let error = send(&node, "unlucky").await.unwrap_err();
    let home = &refused(Err::<(), _>(error.clone()), ErrorReason::CorruptData)["partition"];
    let mut lock = Share::new(&log, 1, record("aborted"), true);
    lock.0.transaction.as_mut().unwrap().home = home.parse().unwrap();
    lock.stage(&node).await.unwrap();

    let mut quoted = error.message().split('`');
    let named = quoted
        .find_map(|it| it.strip_prefix("kelda cluster "))
        .unwrap();
    let recover = format!("cluster {named} --yes");
    let said = kelda(&node, directory.path(), &recover).await;
    assert!(
        said.contains("recovered 1 partition") && said.contains("torn"),
        "{said}"
    );
    let again = kelda(&node, directory.path(), &recover).await;
    assert!(!again.contains("recovered"), "{again}");
    assert_eq!(node.produce_values("log", &["plain"]).await, 2);
    assert!(send(&node, "spared").await.unwrap().duplicate);
    assert!(!send(&node, "unlucky").await.unwrap().duplicate);
}

#[tokio::test]
async fn a_commit_that_waits_is_listed_and_counts_as_torn_when_its_topic_is_deleted() {
    let node = TestNode::ephemeral().await;
    node.create_topic("left", 1).await;
    let right = node.create_topic("right", 1).await;
    let lock = Share::new(&right, 1, record("aborted"), true);
    lock.stage(&node).await.unwrap();
    let deleting = async {
        eventually("one share is visible", async || {
            node.values("left", 0, 0).await.pop()
        })
        .await;
        let mut service = TransactionServiceClient::new(node.channel.clone());
        let listed = service
            .list_transactions(v1::ListTransactionsRequest::default())
            .await;
        let delete = v1::DeleteTopicRequest {
            name: right.name.clone(),
            topic_id: None,
        };
        node.topics().delete_topic(delete).await.unwrap();
        listed.unwrap().into_inner().transactions.remove(0)
    };
    let request = appending(["left", "right"].map(|it| append(it, 0, &["v"])));
    let (response, listed) = join(transact(&node.channel, request), deleting).await;
    let response = response.unwrap();
    assert_eq!(listed.transaction_id, response.transaction_id);
    assert_eq!(listed.state(), v1::TransactionState::Committing);
    assert_eq!(listed.topics, ["left", "right"]);
    let offsets = response
        .appends
        .iter()
        .map(|it| it.partitions[0].base_offset);
    assert!(offsets.eq([Some(0), None]), "{response:?}");
    assert_eq!(
        node.metric("kelda_transactions_torn_total").await,
        Some(1.0)
    );
}

/// Kills the only replica of `right` while a commit to it and to `left` waits for a lock. Returns the cluster, a running node, the
/// lock, and the line that names the transaction.
async fn lose_part_of_commit(locked: &str) -> (Cluster, usize, Share, String) {
    let mut cluster = Cluster::start_with(&[["--rebalance-interval=1h"]; 3]).await;
    cluster.create_topic("left", 1, 3).await;
    cluster.create_topic("right", 1, 1).await;
    let lost = cluster.leader("right", 0, None).await;
    let at = (lost + 1) % 3;
    let both = || appending(["left", "right"].map(|it| append(it, 0, &["v"])));
    let node = support::cluster::channel(cluster[at].address());
    eventually("a transaction commits", async || {
        transact(&node, both()).await.ok()
    })
    .await;
    operator::at_rest(&cluster, at).await;
    let lock = Share::new(&cluster.topic(at, locked).await, 1, record("lock"), true);
    lock.step_in(&cluster, at, None, Step::Stage(true)).await;
    let service = TransactionServiceClient::new(node.clone());
    let committing = eventually("the next one waits for the lock", async || {
        let request = v1::ListTransactionsRequest { age_ms_min: 1000 };
        let listed = service.clone().list_transactions(request).await.ok()?;
        let mut all = listed.into_inner().transactions.into_iter();
        all.find(|it| it.state() == v1::TransactionState::Committing)
    });
    let (_, waiting) = join(transact(&node, both()), committing).await;
    cluster[lost].kill();
    let id = waiting.transaction_id;
    let named = format!("transaction {id} lost its part in topic right\n");
    (cluster, at, lock, named)
}

#[tokio::test]
async fn a_forced_recovery_names_the_transaction_that_has_lost_its_records_and_exits_with_6() {
    let (cluster, at, _, named) = lose_part_of_commit("right").await;
    for (line, expected) in [
        ("cluster recover-partitions --yes", 6),
        ("transaction list", 0),
    ] {
        let (code, said) = run(&cluster, at, line).await;
        assert!(
            code == Some(expected) && said.contains(&named),
            "{code:?} {said}"
        );
        assert!(!said.contains("in topic left"), "{said}");
    }
}

#[tokio::test]
async fn a_forced_recovery_that_undoes_a_publish_tears_the_commit_that_waits_elsewhere() {
    let (cluster, at, lock, named) = lose_part_of_commit("left").await;
    let (_, said) = run(&cluster, at, "cluster recover-partitions --yes").await;
    assert!(said.contains("further ones may be torn"), "{said}");
    lock.step_in(&cluster, at, None, Step::Drop(true)).await;
    eventually("the commit ends as torn", async || {
        let (_, said) = run(&cluster, at, "transaction list").await;
        said.contains(&named).then_some(())
    })
    .await;
}

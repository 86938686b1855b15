//! Conditions, repeats and times to live.

use futures::future::join_all;
use support::{TestNode, cluster::Cluster, config, connect, pages::metric, wait::eventually};

use super::*;
use crate::tables::fixtures::{compact, create, indexed, keyed, produce};

#[tokio::test]
async fn a_write_is_stored_only_if_its_condition_holds() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    let put_if = |condition| send(channel, request("a", "v", Some(condition)));
    for condition in [Condition::IfRevision(0), Condition::IfPresent(true)] {
        let found = refused(put_if(condition).await, ErrorReason::RevisionMismatch);
        assert!(!found.contains_key("revision"));
    }
    assert_eq!(put_if(Condition::IfAbsent(true)).await.unwrap(), 0);
    assert_eq!(put_if(Condition::IfRevision(0)).await.unwrap(), 1);
    produce(channel, [keyed("a", Some("plain"))]).await.unwrap();
    for condition in [Condition::IfRevision(1), Condition::IfAbsent(true)] {
        let found = refused(put_if(condition).await, ErrorReason::RevisionMismatch);
        assert_eq!(found["revision"], "2");
    }
    assert_eq!(get(channel, "a").await.unwrap().value(), b"plain");
    delete(channel, "a").await;
    refused(get(channel, "a").await, ErrorReason::KeyNotFound);
    assert_eq!(put_if(Condition::IfAbsent(true)).await.unwrap(), 4);
    put(channel, "", "").await.unwrap();
    assert_eq!(get(channel, "").await.unwrap().value, Some(bytes("")));
}

#[tokio::test]
async fn of_many_writers_with_one_revision_exactly_one_wins() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    put(channel, "a", "").await.unwrap();
    // Large values make entries that would not wait for those before them.
    for (revision, size) in (0..).zip([1, 40_000, 1, 40_000]) {
        let write = request(
            "a",
            &"x".repeat(size),
            Some(Condition::IfRevision(revision)),
        );
        let all = join_all((0..30).map(|_| send(channel, write.clone()))).await;
        let (won, lost): (Vec<_>, Vec<_>) = all.into_iter().partition(Result::is_ok);
        assert_eq!(won.len(), 1);
        for result in lost {
            refused(result, ErrorReason::RevisionMismatch);
        }
    }
}

#[tokio::test]
async fn the_repeat_of_a_stored_write_succeeds_although_its_condition_fails_by_now() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 3, indexed()).await;
    let [mut by_writer, mut by_key] =
        ["a", "b"].map(|key| request(key, "first", Some(Condition::IfAbsent(true))));
    by_writer.writer = Some(v1::KeyWriter {
        id: "w".into(),
        sequence: 7,
    });
    by_key.idempotency_key = "once".into();
    for (key, write) in [("a", by_writer), ("b", by_key)] {
        let first = send(channel, write.clone()).await.unwrap();
        assert_eq!(send(channel, write.clone()).await.unwrap(), first);
        delete(channel, key).await;
        assert_eq!(send(channel, write).await.unwrap(), first);
        refused(get(channel, key).await, ErrorReason::KeyNotFound);
    }
}

#[tokio::test]
async fn a_late_attempt_of_a_refused_write_is_not_stored_even_after_a_crash() {
    let mut cluster = Cluster::single().await;
    let channel = &connect(cluster[0].address()).await;
    create(channel, 3, indexed()).await;
    let by_writer = |sequence| v1::PutKeyRequest {
        writer: Some(v1::KeyWriter {
            id: "w".into(),
            sequence,
        }),
        ..request("a", "worker", Some(Condition::IfAbsent(true)))
    };
    let by_key = |number: i32| v1::PutKeyRequest {
        idempotency_key: number.to_string(),
        ..request("b", "worker", Some(Condition::IfAbsent(true)))
    };
    let mut revisions = Vec::new();
    for (key, write) in [("a", by_writer(1)), ("b", by_key(1))] {
        let revision = put(channel, key, "holder").await.unwrap();
        let details = refused(send(channel, write).await, ErrorReason::RevisionMismatch);
        assert_eq!(details["revision"], revision.to_string());
        revisions.push(revision.to_string());
        delete(channel, key).await;
    }
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    let channel = &connect(cluster[0].address()).await;

    for (key, [late, next]) in [("a", [1, 2].map(by_writer)), ("b", [1, 2].map(by_key))] {
        let details = refused(send(channel, late).await, ErrorReason::RevisionMismatch);
        assert_eq!(details["revision"], revisions.remove(0));
        refused(get(channel, key).await, ErrorReason::KeyNotFound);
        send(channel, next).await.unwrap();
    }
}

#[tokio::test]
async fn keys_and_their_times_to_live_survive_a_pass_and_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    create(&node.channel, 1, indexed()).await;
    for key in ["renewed", "ends"] {
        let write = v1::PutKeyRequest {
            ttl_ms: Some(1000),
            ..request(key, "old", None)
        };
        send(&node.channel, write).await.unwrap();
    }
    put(&node.channel, "renewed", "new").await.unwrap();
    let before = get(&node.channel, "renewed").await.unwrap();
    compact(&node.channel).await;
    let node = node.restart(config(Some(directory.path()))).await;
    let ended = eventually("the key expires", async || {
        get(&node.channel, "ends").await.err()
    });
    refused::<()>(Err(ended.await), ErrorReason::KeyNotFound);
    assert_eq!(get(&node.channel, "renewed").await.unwrap(), before);
}

#[tokio::test]
async fn writes_to_a_present_key_share_entries_but_none_follows_its_deletion() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    put(channel, "a", "").await.unwrap();
    let update = || send(channel, request("a", "", Some(Condition::IfPresent(true))));
    let updates = |count| join_all((0..count).map(|_: u32| update()));
    let entries = || metric(node.node.address(), "kelda_storage_commit_entries_total");
    let before = entries().await.unwrap();
    assert!(updates(100).await.iter().all(Result::is_ok));
    assert!(entries().await.unwrap() - before < 100.0);

    let deletion = v1::DeleteKeyRequest {
        topic: TOPIC.into(),
        key: Some(bytes("a")),
        condition: Some(v1::delete_key_request::Condition::IfPresent(true)),
        ..Default::default()
    };
    let mut service = tables(channel);
    let (_, deleted, _) = tokio::join!(updates(10), service.delete_key(deletion), updates(50));
    deleted.unwrap();
    refused(get(channel, "a").await, ErrorReason::KeyNotFound);
}

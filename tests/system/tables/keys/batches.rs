//! Many gets in one call.

use kelda_proto::limits::{BATCH_GET_KEYS_MAX, RECORD_BYTES_MAX};
use support::TestNode;

use super::*;
use crate::tables::fixtures::{compact, create, indexed, keyed, produce};

async fn batch_get(channel: &Channel, keys: &[&str]) -> Result<Vec<v1::KeyResult>, Status> {
    let request = v1::BatchGetKeysRequest {
        topic: TOPIC.into(),
        keys: keys.iter().copied().map(bytes).collect(),
        topic_id: None,
    };
    let response = tables(channel).batch_get_keys(request).await?;
    Ok(response.into_inner().results)
}

#[tokio::test]
async fn a_batch_of_gets_has_the_values_of_all_partitions_in_the_order_of_its_keys() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 3, indexed()).await;
    let names = Vec::from_iter((0..50).map(|it: u32| "k".repeat(it as usize)));
    produce(channel, names.iter().map(|it| keyed(it, Some(it))))
        .await
        .unwrap();
    compact(channel).await;
    let mut keys = vec!["absent", "k", "absent"];
    keys.extend(names.iter().map(String::as_str));
    let (mut results, mut calls) = (Vec::new(), 0);
    while results.len() < keys.len() {
        results.extend(batch_get(channel, &keys[results.len()..]).await.unwrap());
        calls += 1;
        assert!(calls < 10);
    }
    let values = results.into_iter().map(|it| it.entry?.value);
    let expected = keys.iter().map(|it| (*it != "absent").then(|| bytes(it)));
    assert_eq!(Vec::from_iter(values), Vec::from_iter(expected));
}

#[tokio::test]
async fn a_batch_of_gets_ends_at_its_size_and_before_a_bad_key() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    put(channel, "large", &"v".repeat(400_000)).await.unwrap();
    let mut keys = vec!["large"; BATCH_GET_KEYS_MAX];
    keys[0] = "absent";
    assert!((1..=4).contains(&batch_get(channel, &keys).await.unwrap().len()));
    keys.push("one too many");
    let status = batch_get(channel, &keys).await.unwrap_err();
    assert!(status.message().contains("too many keys"), "{status:?}");

    let bad = "k".repeat(RECORD_BYTES_MAX + 1);
    assert_eq!(
        batch_get(channel, &["a", &bad, "b"]).await.unwrap().len(),
        1
    );
    refused(
        batch_get(channel, &[&bad, "b"]).await,
        ErrorReason::InvalidField,
    );
    refused(batch_get(channel, &[]).await, ErrorReason::InvalidField);
}

//! Lists, histories and watches.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelda_proto::v1::watch_keys_request::Keys;
use support::{TestNode, wait::soon};
use tonic::Streaming;

use super::*;
use crate::tables::fixtures::{compact, create, indexed, keyed, produce};

type Map = BTreeMap<Bytes, Bytes>;

struct Watcher {
    stream: Streaming<v1::WatchKeysResponse>,
    token: String,
}

impl Watcher {
    async fn open(channel: &Channel, keys: Keys, token: &str) -> Result<Self, Status> {
        let request = v1::WatchKeysRequest {
            topic: TOPIC.into(),
            keys: Some(keys),
            resume_token: token.into(),
            ..Default::default()
        };
        let stream = tables(channel).watch_keys(request).await?.into_inner();
        Ok(Self {
            stream,
            token: token.into(),
        })
    }

    /// Applies one message. Returns whether it is current.
    async fn step(&mut self, map: &mut Map) -> bool {
        let message = soon("a message", self.stream.message())
            .await
            .unwrap()
            .unwrap();
        for entry in message.entries {
            match entry.value {
                Some(value) => map.insert(entry.key, value),
                None => map.remove(&entry.key),
            };
        }
        self.token = message.resume_token;
        message.current
    }
}

async fn list(channel: &Channel, prefix: &str, page_size: i32) -> Map {
    list_with(channel, prefix, page_size, async |_| {}).await
}

/// Calls `act` with each key, before it asks for the next page.
async fn list_with(
    channel: &Channel,
    prefix: &str,
    page_size: i32,
    act: impl AsyncFn(String),
) -> Map {
    let mut request = v1::ListKeysRequest {
        topic: TOPIC.into(),
        prefix: bytes(prefix),
        page_size,
        ..Default::default()
    };
    let mut map = Map::new();
    loop {
        let page = tables(channel)
            .list_keys(request.clone())
            .await
            .unwrap()
            .into_inner();
        assert!(page.entries.len() <= page_size as usize);
        for entry in page.entries {
            act(String::from_utf8(entry.key.to_vec()).unwrap()).await;
            assert_eq!(map.insert(entry.key, entry.value.unwrap()), None);
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return map;
        }
    }
}

async fn fill(channel: &Channel, prefix: &str, count: usize, value: &str) {
    let records = (0..count).map(|it| keyed(&format!("{prefix}{it}"), Some(value)));
    produce(channel, records).await.unwrap();
}

#[tokio::test]
async fn a_list_has_each_present_key_of_its_prefix_once() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 3, indexed()).await;
    assert_eq!(list(channel, "", 1).await, Map::new());
    fill(channel, "a/", 50, "old").await;
    fill(channel, "b/", 50, "other").await;
    compact(channel).await;
    fill(channel, "a/", 20, "new").await;
    delete(channel, "a/49").await;
    let value = |it| bytes(if it < 20 { "new" } else { "old" });
    let expected: Map = (0..49)
        .map(|it| (bytes(&format!("a/{it}")), value(it)))
        .collect();
    for page_size in [1, 7, 1000] {
        assert_eq!(list(channel, "a/", page_size).await, expected);
    }
}

#[tokio::test]
async fn a_client_that_writes_each_listed_key_gets_it_once() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    fill(channel, "k", 5, "old").await;
    let write = async |key: String| {
        put(channel, &key, "new").await.unwrap();
    };
    assert_eq!(list_with(channel, "", 2, write).await.len(), 5);
}

#[tokio::test]
async fn a_list_ends_with_all_keys_although_all_change_between_its_pages() {
    for compacts in [false, true] {
        let node = TestNode::ephemeral().await;
        let channel = &node.channel;
        create(channel, 1, indexed()).await;
        let mut request = v1::ListKeysRequest {
            topic: TOPIC.into(),
            prefix: bytes("k"),
            keys_only: compacts,
            page_size: 7,
            ..Default::default()
        };
        let mut keys = BTreeSet::new();
        for _ in 0..20 {
            fill(channel, "k", 30, "v").await;
            fill(channel, "other", 5, "v").await;
            if compacts {
                compact(channel).await;
            }
            let page = tables(channel).list_keys(request.clone()).await;
            let page = page.unwrap().into_inner();
            assert!(page.entries.len() <= 7);
            assert!(
                page.entries
                    .iter()
                    .all(|it| it.value.is_none() == request.keys_only)
            );
            keys.extend(page.entries.into_iter().map(|it| it.key));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
        assert_eq!((keys.len(), &*request.page_token), (30, ""));
    }
}

#[tokio::test]
async fn a_hot_counter_does_not_keep_a_watch_from_becoming_current() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    let raise = || produce(channel, vec![keyed("counter", Some("v")); 100]);
    raise().await.unwrap();
    let reading = async {
        for keys in [Keys::Key(bytes("counter")), Keys::Prefix(bytes("c"))] {
            let mut watcher = Watcher::open(channel, keys, "").await.unwrap();
            let mut map = Map::new();
            while !watcher.step(&mut map).await {}
            assert_eq!(map.len(), 1);
        }
    };
    tokio::select! {
        () = soon("the watches are current", reading) => {}
        () = async { while raise().await.is_ok() {} } => panic!("a write has failed"),
    }
}

#[tokio::test]
async fn a_long_history_begins_at_its_first_record() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, streams()).await;
    produce(channel, vec![keyed("k", Some("v")); 9000])
        .await
        .unwrap();
    for (after_revision, first) in [(None, 0), (Some(100), 101)] {
        let request = v1::ListKeyRevisionsRequest {
            topic: TOPIC.into(),
            key: Some(bytes("k")),
            after_revision,
            page_size: 1,
            ..Default::default()
        };
        let page = tables(channel).list_key_revisions(request).await.unwrap();
        assert_eq!(page.get_ref().entries[0].revision, Some(first));
    }
}

#[tokio::test]
async fn a_list_has_a_key_whose_earlier_record_is_trimmed_ahead_of_it() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, streams()).await;
    fill(channel, "k", 3, "old").await;
    let overtake = async |key: String| {
        if key == "k0" {
            fill(channel, "other", 1, &"x".repeat(300_000)).await;
            put(channel, "k1", "new").await.unwrap();
            let trim = v1::DeleteRecordsRequest {
                topic: TOPIC.into(),
                partitions: vec![v1::PartitionTrim {
                    partition: 0,
                    records: Some(v1::partition_trim::Records::BeforeOffset(2)),
                }],
                topic_id: None,
            };
            node.topics().delete_records(trim).await.unwrap();
        }
    };
    assert_eq!(list_with(channel, "k", 1, overtake).await.len(), 3);
}

#[tokio::test]
async fn a_watch_that_resumes_amid_its_values_misses_no_change() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 2, indexed()).await;
    fill(channel, "a/", 6000, "old").await;
    let (keys, mut map) = (|| Keys::Prefix(bytes("a/")), Map::new());
    let mut first = Watcher::open(channel, keys(), "").await.unwrap();
    while map.is_empty() {
        assert!(!first.step(&mut map).await);
    }
    let seen = String::from_utf8(map.keys().next().unwrap().to_vec()).unwrap();
    fill(channel, "a/", 4000, "new").await;
    fill(channel, "b/", 10, "other").await;
    delete(channel, &seen).await;
    compact(channel).await;
    let mut second = Watcher::open(channel, keys(), &first.token).await.unwrap();
    while !second.step(&mut map).await {}
    assert_eq!(map.len(), 5999);
    assert_eq!(map, list(channel, "a/", 10_000).await);
}

#[tokio::test]
async fn a_watch_of_one_key_follows_it_and_is_told_of_a_missed_deletion() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(
        channel,
        1,
        v1::TopicConfig {
            tombstone_retention_ms: Some(0),
            ..indexed()
        },
    )
    .await;
    fill(channel, "k", 20, "old").await;
    let (key, mut map) = (|| Keys::Key(bytes("k1")), Map::new());
    let mut watcher = Watcher::open(channel, key(), "").await.unwrap();
    while !watcher.step(&mut map).await {}
    assert_eq!(map, [(bytes("k1"), bytes("old"))].into());
    let before = watcher.token.clone();
    delete(channel, "k1").await;
    while !map.is_empty() {
        assert!(watcher.step(&mut map).await);
    }
    put(channel, "last", "").await.unwrap();
    while compact(channel).await[0].tombstone_horizon == 0 {}
    for (token, reason) in [
        (before.as_str(), ErrorReason::DeletionsMissed),
        ("99.0.0", ErrorReason::TopicReplaced),
        ("x", ErrorReason::InvalidField),
    ] {
        refused(Watcher::open(channel, key(), token).await.map(drop), reason);
    }
}

#[tokio::test]
async fn without_compaction_the_records_of_a_key_are_read_in_order() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, streams()).await;
    put(channel, "k1", "before its deletion").await.unwrap();
    delete(channel, "k1").await;
    for _ in 0..5 {
        fill(channel, "k", 10, "event").await;
    }
    for (after_revision, expected) in [
        (None, &[3, 13, 23, 33, 43][..]),
        (Some(13), &[23, 33, 43]),
        (Some(i64::MAX), &[]),
    ] {
        let mut request = v1::ListKeyRevisionsRequest {
            topic: TOPIC.into(),
            key: Some(bytes("k1")),
            after_revision,
            page_size: 2,
            ..Default::default()
        };
        let mut revisions = Vec::new();
        loop {
            let page = tables(channel)
                .list_key_revisions(request.clone())
                .await
                .unwrap()
                .into_inner();
            revisions.extend(page.entries.iter().map(v1::KeyEntry::revision));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
        assert_eq!(revisions, expected);
    }
}

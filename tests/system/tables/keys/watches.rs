//! Many watches at a time, and slow ones.

use std::{collections::BTreeMap, net::SocketAddr};

use futures::future::try_join_all;
use kelda_proto::v1::watch_keys_request::Keys;
use support::{
    cluster::Cluster,
    connect, consume_service, pages,
    wait::{eventually, soon},
    workloads::tables::{admin::create_table, calls::text},
};
use tonic::{Streaming, transport::Endpoint};

use super::*;
use crate::tables::fixtures::{compact, create, indexed, keyed, produce};

type Watch = Streaming<v1::WatchKeysResponse>;

pub(super) fn key(key: &str) -> Keys {
    Keys::Key(bytes(key))
}

pub(super) fn prefix(prefix: &str) -> Keys {
    Keys::Prefix(bytes(prefix))
}

async fn open(channel: &Channel, keys: Keys) -> Result<Watch, Status> {
    let request = v1::WatchKeysRequest {
        topic: TOPIC.into(),
        keys: Some(keys),
        ..Default::default()
    };
    Ok(tables(channel).watch_keys(request).await?.into_inner())
}

async fn next(watch: &mut Watch) -> v1::WatchKeysResponse {
    soon("a message", watch.message()).await.unwrap().unwrap()
}

/// The keys of the next entries, of which there are at least so many.
async fn next_keys(watch: &mut Watch, count: usize) -> Vec<String> {
    let mut keys = Vec::new();
    let reading = async {
        while keys.len() < count {
            keys.extend(next(watch).await.entries.iter().map(|it| text(&it.key)));
        }
    };
    soon("the entries come", reading).await;
    keys
}

/// The node can send it only about one message ahead.
pub(super) fn narrow(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    endpoint.initial_stream_window_size(16 << 10).connect_lazy()
}

/// How many times other nodes have asked this one about keys.
async fn questions(node: SocketAddr) -> u64 {
    let page = pages::get(node, "/metrics").await.text();
    let is_count = |line: &&str| {
        line.starts_with("kelda_rpc_duration_seconds_count") && line.contains("PeerService/Table\"")
    };
    let count = |line: &str| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap();
    page.lines().filter(is_count).map(count).sum()
}

#[tokio::test]
async fn a_node_scans_once_for_all_its_watchers_and_each_gets_only_its_keys() {
    const IDLE: u64 = 100;
    let cluster = Cluster::start(3).await;
    create_table(&cluster, TOPIC).await;
    cluster.lead(TOPIC, 0).await;
    let (nodes, leader) = (cluster.channels(), cluster[0].address());
    let idle = (0..IDLE).map(|it| open(&nodes[1], key(&format!("idle-{it}"))));
    let _idle = try_join_all(idle).await.unwrap();
    let written = ["a", "ab", "abc", "ac", "b", "ab"];
    let mut watches = Vec::new();
    for (keys, expected) in [
        (key("ab"), &["ab", "ab"][..]),
        (prefix("ab"), &["ab", "abc", "ab"]),
        (prefix("ab"), &["ab", "abc", "ab"]),
        (prefix("abc"), &["abc"]),
        (prefix("a"), &["a", "ab", "abc", "ac", "ab"]),
        (prefix(""), &written),
    ] {
        watches.push((open(&nodes[1], keys).await.unwrap(), expected));
    }
    let before = questions(leader).await;
    for key in written {
        put(&nodes[0], key, "v").await.unwrap();
    }
    for (watch, expected) in &mut watches {
        assert_eq!(next_keys(watch, expected.len()).await, *expected);
    }
    let counted = async || Some(questions(leader).await - before).filter(|it| *it > 0);
    let asked = eventually("the page of metrics is made again", counted).await;
    assert!(asked < IDLE, "{asked} scans");
}

#[tokio::test]
async fn an_idle_watch_resumes_after_the_deletions_of_other_keys_are_gone() {
    let node = Cluster::single().await;
    let channel = &node.channels()[0];
    let config = v1::TopicConfig {
        tombstone_retention_ms: Some(0),
        ..indexed()
    };
    create(channel, 1, config).await;
    let mut idle = open(channel, key("idle")).await.unwrap();
    let mut all = open(channel, prefix("")).await.unwrap();
    delete(channel, "other").await;
    put(channel, "last", "v").await.unwrap();
    next_keys(&mut all, 2).await;
    while compact(channel).await[0].tombstone_horizon == 0 {}
    let first = next(&mut idle).await.resume_token;
    let request = v1::WatchKeysRequest {
        topic: TOPIC.into(),
        keys: Some(key("idle")),
        resume_token: next(&mut idle).await.resume_token,
        ..Default::default()
    };
    assert_ne!(request.resume_token, first, "the heartbeat has moved on");
    let resumed = tables(channel).watch_keys(request).await.unwrap();
    put(channel, "idle", "v").await.unwrap();
    for mut watch in [idle, resumed.into_inner()] {
        assert_eq!(next_keys(&mut watch, 1).await, ["idle"]);
    }
}

#[tokio::test]
async fn a_watcher_that_pauses_for_more_changes_than_its_node_keeps_gets_each_once() {
    let node = Cluster::single().await;
    let channel = &node.channels()[0];
    create(channel, 1, streams()).await;
    let mut paused = open(&narrow(node[0].address()), prefix("k")).await.unwrap();
    let keys: Vec<_> = (0..25).map(|it| format!("k{it}")).collect();
    for key in &keys {
        put(channel, key, &"v".repeat(500_000)).await.unwrap();
        put(channel, "other", "v").await.unwrap();
    }
    assert_eq!(next_keys(&mut paused, keys.len()).await, keys);
    put(channel, "k", "v").await.unwrap();
    assert_eq!(next_keys(&mut paused, 1).await, ["k"]);
}

#[tokio::test]
async fn a_watch_becomes_current_although_a_pass_overtakes_it_after_each_message() {
    const KEYS: usize = 8;
    let node = Cluster::single().await;
    let channel = &node.channels()[0];
    create(channel, 1, indexed()).await;
    // A message has room for one.
    let value = "v".repeat(140_000);
    let rewrite = async || {
        for key in 0..KEYS {
            let record = keyed(&format!("k{key}"), Some(&value));
            produce(channel, [record]).await.unwrap();
        }
        compact(channel).await;
    };
    rewrite().await;
    let mut watch = open(&narrow(node[0].address()), prefix("k")).await.unwrap();
    let mut revisions = BTreeMap::new();
    let mut take = async || {
        let message = next(&mut watch).await;
        for entry in message.entries {
            let earlier = revisions.insert(entry.key, entry.revision);
            assert!(earlier.flatten() < entry.revision, "a key is out of order");
        }
        let oldest = revisions.values().min().copied().flatten();
        (message.current, revisions.len(), oldest)
    };
    let mut rounds = 1;
    let count = loop {
        assert!(rounds < 4 * KEYS, "the watch does not become current");
        rewrite().await;
        rounds += 1;
        if let (true, count, _) = take().await {
            break count;
        }
    };
    assert_eq!(count, KEYS);
    rewrite().await;
    let last_round = Some((rounds * KEYS) as i64);
    soon("the last values come", async {
        while take().await.2 != last_round {}
    })
    .await;
}

#[tokio::test]
async fn watches_have_a_limit_of_their_own_and_leave_the_streams_to_others() {
    let node = Cluster::start_with(&[["--streams-max=1", "--watches-max=3"]]).await;
    let channel = &node.channels()[0];
    create(channel, 1, indexed()).await;
    let watches = try_join_all((0..3).map(|_| open(channel, key("k"))));
    let watches = watches.await.unwrap();
    let refusal = open(channel, key("k")).await.unwrap_err();
    assert!(refusal.message().contains("--watches-max"), "{refusal}");
    refused::<()>(Err(refusal), ErrorReason::Overloaded);
    let page = pages::get(node[0].address(), &format!("/topics/{TOPIC}/watch")).await;
    assert!(page.status == 429 && page.text().contains("--watches-max"));
    let follow = v1::ConsumeRequest {
        topic: TOPIC.into(),
        follow: true,
        ..Default::default()
    };
    consume_service(channel).consume(follow).await.unwrap();
    drop(watches);
    eventually("a permit comes back", async || {
        open(channel, key("k")).await.ok()
    })
    .await;
}

#[tokio::test]
async fn watches_leave_connections_to_others() {
    let node = Cluster::start_with(&[["--connections-max=16"]]).await;
    let address = node[0].address();
    create(&connect(address).await, 1, indexed()).await;
    let mut watches = Vec::new();
    let refusal = loop {
        match open(&connect(address).await, key("k")).await {
            Ok(watch) => watches.push(watch),
            Err(refusal) => break refusal,
        }
    };
    assert!(refusal.message().contains("--connections-max"), "{refusal}");
    put(&connect(address).await, "k", "v").await.unwrap();
    for watch in &mut watches {
        assert_eq!(next_keys(watch, 1).await, ["k"]);
    }
}

#[tokio::test]
async fn long_keys_count_in_the_budget_of_watches() {
    let node = Cluster::start_with(&[["--watches-max=100"]]).await;
    let channel = &node.channels()[0];
    create(channel, 1, indexed()).await;
    let (long, mut watches) = (key(&"k".repeat(1_000_000)), Vec::new());
    let refusal = loop {
        match open(channel, long.clone()).await {
            Ok(watch) => watches.push(watch),
            Err(refusal) => break refusal,
        }
    };
    assert!(refusal.message().contains("--watches-max"), "{refusal}");
    assert!((1..30).contains(&watches.len()), "{}", watches.len());
    open(channel, key("k")).await.unwrap();
}

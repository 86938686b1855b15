//! Many watches on one stream.

use std::collections::BTreeMap;

use futures::channel::mpsc;
use kelda_proto::v1::{
    multiplex_watches_request::Action, watch_keys_request::Keys, watch_update::Update,
};
use support::{
    cluster::Cluster,
    wait::{eventually, soon},
    workloads::tables::{admin::create_table, calls::text},
};
use tonic::Streaming;

use super::{
    watches::{key, narrow, prefix},
    *,
};
use crate::tables::fixtures::{create, indexed};

/// A stream, and what each of its watches has got.
struct Watches {
    requests: mpsc::UnboundedSender<v1::MultiplexWatchesRequest>,
    responses: Streaming<v1::MultiplexWatchesResponse>,
    seen: BTreeMap<u64, Seen>,
}

#[derive(Default)]
struct Seen {
    keys: Vec<String>,
    token: String,
    error: Option<ErrorReason>,
}

fn start(keys: Keys) -> v1::WatchKeysRequest {
    v1::WatchKeysRequest {
        topic: TOPIC.into(),
        keys: Some(keys),
        ..Default::default()
    }
}

impl Watches {
    async fn open(channel: &Channel) -> Self {
        let (requests, sent) = mpsc::unbounded();
        let responses = tables(channel).multiplex_watches(sent).await.unwrap();
        Self {
            requests,
            responses: responses.into_inner(),
            seen: BTreeMap::new(),
        }
    }

    fn send(&self, watch_id: u64, action: Option<Action>) {
        let request = v1::MultiplexWatchesRequest { watch_id, action };
        self.requests.unbounded_send(request).unwrap();
    }

    fn start(&self, id: u64, request: v1::WatchKeysRequest) {
        self.send(id, Some(Action::Start(request)));
    }

    fn cancel(&self, id: u64) {
        self.send(id, Some(Action::Cancel(v1::CancelWatch {})));
    }

    /// Returns the number of updates in the next response.
    async fn read(&mut self) -> Result<usize, Status> {
        let response = soon("a response", self.responses.message()).await?;
        let updates = response.expect("the stream goes on").updates;
        for update in &updates {
            let seen = self.seen.entry(update.watch_id).or_default();
            match update.update.as_ref().unwrap() {
                Update::Error(error) => seen.error = Some(ErrorReason::of(error)),
                Update::Message(message) => {
                    let keys = message.entries.iter().map(|it| text(&it.key));
                    seen.keys.extend(keys);
                    seen.token.clone_from(&message.resume_token);
                }
            }
        }
        Ok(updates.len())
    }

    /// Reads until a watch has had an update, and has at least so many entries or has ended.
    async fn until(&mut self, id: u64, entries: usize) -> &Seen {
        let is_done = |it: &Seen| it.keys.len() >= entries || it.error.is_some();
        soon("the updates come", async {
            while !self.seen.get(&id).is_some_and(is_done) {
                self.read().await.unwrap();
            }
        })
        .await;
        &self.seen[&id]
    }
}

#[tokio::test]
async fn each_watch_gets_its_keys_until_it_is_cancelled_and_resumes_at_another_node() {
    let cluster = Cluster::start(3).await;
    create_table(&cluster, TOPIC).await;
    let nodes = cluster.channels();
    put(&nodes[0], "a", "v").await.unwrap();
    let mut watches = Watches::open(&nodes[1]).await;
    watches.start(1, start(key("a")));
    watches.start(2, start(prefix("b")));
    assert_eq!(watches.until(1, 1).await.keys, ["a"]);
    watches.cancel(1);
    watches.start(3, start(key("a")));
    watches.until(3, 1).await;
    // The watches outlast the end of the requests.
    watches.requests.close_channel();
    for key in ["a", "c", "b1"] {
        put(&nodes[0], key, "v").await.unwrap();
    }
    assert_eq!(watches.until(3, 2).await.keys, ["a", "a"]);
    assert_eq!(watches.until(2, 1).await.keys, ["b1"]);
    assert_eq!(watches.seen[&1].keys, ["a"]);

    put(&nodes[0], "b2", "v").await.unwrap();
    let mut resumed = Watches::open(&nodes[2]).await;
    let mut request = start(prefix("b"));
    request.resume_token.clone_from(&watches.seen[&2].token);
    resumed.start(1, request);
    assert_eq!(resumed.until(1, 1).await.keys, ["b2"]);
}

#[tokio::test]
async fn more_watches_than_a_connection_has_streams_share_responses_and_a_heartbeat() {
    const WATCHES: u64 = 1000;
    let node = Cluster::single().await;
    let channel = &node.channels()[0];
    create(channel, 1, indexed()).await;
    let mut watches = Watches::open(channel).await;
    (1..=WATCHES).for_each(|id| watches.start(id, start(key("k"))));
    while watches.read().await.unwrap() > 0 {}
    assert_eq!(watches.seen.len() as u64, WATCHES);
    put(channel, "k", "v").await.unwrap();
    let mut responses = 0;
    while watches.seen.values().any(|it| it.keys != ["k"]) {
        watches.read().await.unwrap();
        responses += 1;
    }
    assert!(responses < WATCHES, "{responses}");
}

#[tokio::test]
async fn a_refused_watch_ends_alone_and_each_ended_one_gives_its_permit_back() {
    let node = Cluster::start_with(&[["--streams-max=1", "--watches-max=3"]]).await;
    let channel = &node.channels()[0];
    create(channel, 1, indexed()).await;
    let mut watches = Watches::open(channel).await;
    let mut malformed = start(key("k"));
    malformed.resume_token = "?".into();
    watches.start(1, malformed);
    let invalid = Some(ErrorReason::InvalidField);
    assert_eq!(watches.until(1, 0).await.error, invalid);
    (2..=4).for_each(|id| watches.start(id, start(key("k"))));
    let overloaded = Some(ErrorReason::Overloaded);
    assert_eq!(watches.until(4, 0).await.error, overloaded);
    watches.cancel(2);
    watches.start(5, start(key("k")));
    put(channel, "k", "v").await.unwrap();
    for id in [3, 5] {
        assert_eq!(watches.until(id, 1).await.keys, ["k"]);
    }
    drop(watches);
    eventually("all permits come back", async || {
        let mut first = tables(channel).watch_keys(start(key("k"))).await.ok()?;
        first.get_mut().message().await.unwrap();
        let _second = tables(channel).watch_keys(start(key("k"))).await.ok()?;
        tables(channel).watch_keys(start(key("k"))).await.ok()
    })
    .await;
}

#[tokio::test]
async fn a_request_that_breaks_a_rule_ends_the_stream_and_names_its_field() {
    let node = Cluster::single().await;
    let channel = &node.channels()[0];
    create(channel, 1, indexed()).await;
    let mut other_topic = start(key("k"));
    other_topic.topic = "other".into();
    for (is_first, id, request, field) in [
        (true, 1, None, "start"),
        (true, 0, Some(start(key("k"))), "watch_id"),
        (false, 1, Some(start(key("k"))), "watch_id"),
        (false, 2, Some(other_topic), "start.topic"),
        (false, 2, None, "action"),
    ] {
        let mut watches = Watches::open(channel).await;
        if !is_first {
            watches.start(1, start(key("k")));
            watches.until(1, 0).await;
        }
        watches.send(id, request.map(Action::Start));
        let refusal = watches.read().await.unwrap_err();
        assert!(refusal.message().contains(field), "{refusal}");
        refused::<()>(Err(refusal), ErrorReason::InvalidField);
    }
}

#[tokio::test]
async fn watches_whose_client_pauses_get_each_large_change_once() {
    let node = Cluster::single().await;
    let channel = &node.channels()[0];
    create(channel, 1, streams()).await;
    let mut paused = Watches::open(&narrow(node[0].address())).await;
    (1..=5).for_each(|id| paused.start(id, start(prefix("k"))));
    paused.until(5, 0).await;
    let keys: Vec<_> = (0..10).map(|it| format!("k{it}")).collect();
    for key in &keys {
        put(channel, key, &"v".repeat(1_000_000)).await.unwrap();
    }
    for id in 1..=5 {
        assert_eq!(paused.until(id, keys.len()).await.keys, keys);
    }
}

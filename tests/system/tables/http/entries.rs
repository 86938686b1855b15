//! Lists and watches.

use std::collections::BTreeSet;

use kelda_proto::v1::TopicConfig;
use serde_json::{Value, json};

use super::{
    Table,
    client::{Streaming, reason_in},
    expect, parse, refused,
};
use crate::tables::fixtures::{TOPIC, indexed, keyed, produce};

/// Reads events, and keeps their last id as an `EventSource` does.
struct Watcher {
    stream: Streaming,
    last_id: String,
}

impl Watcher {
    async fn open(table: &Table, last_id: &str) -> Self {
        let request = table
            .get("/watch?prefix=a")
            .header("accept", "text/event-stream");
        let stream = request.header("last-event-id", last_id).open().await;
        assert_eq!(stream.page.status, 200);
        Self {
            stream,
            last_id: String::new(),
        }
    }

    /// The data of the next event that is more than a position. It must have this name.
    async fn next(&mut self, expected: &str) -> Value {
        let mut name = String::new();
        loop {
            let line = self.stream.line().await.expect("the watch goes on");
            match line.split_once(": ") {
                Some(("event", value)) => name = value.to_owned(),
                Some(("id", value)) => self.last_id = value.to_owned(),
                Some(("data", value)) if name != "position" => {
                    assert_eq!(name, expected, "{value}");
                    return parse(value);
                }
                _ => name.clear(),
            }
        }
    }
}

#[tokio::test]
async fn a_list_has_all_its_pages_and_resumes_at_a_position() {
    let table = Table::with(2, indexed()).await;
    let records = (0..2500).map(|it| keyed(&format!("k{it}"), Some("x")));
    produce(&table.node.channel, records).await.unwrap();
    expect(table.request("DELETE", "/keys/k249"), 200).await;
    let all = table.lines("/keys").await;
    let keys = BTreeSet::from_iter(all.iter().map(|it| it["key"].as_str().unwrap()));
    assert_eq!((all.len(), keys.len()), (2499, 2499));
    assert_eq!(table.lines("/keys?prefix=k249").await.len(), 10);
    assert!(table.lines("/keys?prefix=none").await.is_empty());
    let first = table.lines("/keys?max=3").await;
    let next = format!(
        "/keys?max=1&from={}",
        first[2]["position"].as_str().unwrap()
    );
    assert_eq!(table.column(&next, "key").await, json!([all[3]["key"]]));
}

#[tokio::test]
async fn the_revisions_of_a_key_come_in_order() {
    let table = Table::with(
        1,
        TopicConfig {
            compact: None,
            ..indexed()
        },
    )
    .await;
    for key in ["a/1", "b", "a/1", "a/1"] {
        expect(table.put(&format!("/keys/{key}"), "x"), 200).await;
    }
    for (path, revisions) in [
        ("/revisions/a/1", json!([0, 2, 3])),
        ("/revisions/a/1?after=0&max=1", json!([2])),
        ("/revisions/a", json!([])),
    ] {
        assert_eq!(table.column(path, "revision").await, revisions, "{path}");
    }
}

#[tokio::test]
async fn a_watch_has_the_values_then_the_changes_and_resumes_at_its_last_id() {
    let table = Table::start().await;
    for (path, value) in [
        ("/keys/a1", "old"),
        ("/keys/a1", "new"),
        ("/keys/b", "other"),
    ] {
        expect(table.put(path, value), 200).await;
    }
    let mut watcher = Watcher::open(&table, "").await;
    assert_eq!(watcher.next("").await["value"], "new");
    watcher.next("current").await;
    expect(table.put("/keys/a2?ttl=100ms", "x\n\nid: 1"), 200).await;
    assert_eq!(watcher.next("").await["value"], "x\n\nid: 1");
    assert_eq!(watcher.next("").await["expired"], true);

    expect(table.request("DELETE", "/keys/a1"), 200).await;
    let mut watcher = Watcher::open(&table, &watcher.last_id).await;
    let deleted = watcher.next("").await;
    assert_eq!(
        json!([deleted["key"], deleted["deleted"]]),
        json!(["a1", true])
    );
    watcher.next("current").await;

    expect(
        table.rpc("TopicService/DeleteTopic", &json!({"name": TOPIC})),
        200,
    )
    .await;
    let ended = watcher.next("error").await;
    assert!(reason_in(&ended["error"]).contains("TOPIC"), "{ended}");
}

#[tokio::test]
async fn a_watch_that_has_missed_a_deletion_is_gone() {
    let table = Table::start().await;
    expect(table.put("/keys/a", "x"), 200).await;
    let mut watcher = Watcher::open(&table, "").await;
    watcher.next("").await;
    watcher.next("current").await;
    expect(table.request("DELETE", "/keys/a"), 200).await;
    let trim = json!({"topic": TOPIC, "partitions": [{"partition": 0, "all": true}]});
    expect(table.rpc("TopicService/DeleteRecords", &trim), 200).await;
    // Only a status stops an `EventSource` from reconnecting with this id for ever.
    let resumed = table
        .get("/watch?prefix=a")
        .header("accept", "text/event-stream");
    refused(
        resumed.header("last-event-id", &watcher.last_id),
        410,
        "DELETIONS_MISSED",
    )
    .await;
}

//! Keys, watches and local tables.

use std::time::Duration;

use futures::stream::{AbortHandle, Abortable, abortable};
use futures::{StreamExt as _, TryStreamExt as _};
use kelda_client::v1::{CompactTopicRequest, DescribeTableRequest};
use kelda_client::{
    Client, Condition, Entries, Entry, Error, KeyEvent, KeyEvents, PutOptions, Table,
};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::Answer;
use crate::wire::{self, Request};

pub(crate) struct Watching {
    events: Mutex<Abortable<KeyEvents>>,
    pub(crate) closer: AbortHandle,
}

impl Watching {
    pub(crate) async fn open(client: &Client, request: &Request) -> Result<Watching, Error> {
        let kv = client.kv(&request.topic);
        let (events, closer) = abortable(match request.key() {
            Some(key) => kv.watch(key).await?,
            None => kv.watch_prefix(request.key_prefix()).await?,
        });
        let events = Mutex::new(events);
        Ok(Watching { events, closer })
    }

    pub(crate) async fn next(&self) -> Answer {
        Ok(match self.events.lock().await.next().await.transpose()? {
            Some(KeyEvent::Entry(it)) => json!({"entry": entry(&it)}),
            Some(KeyEvent::Current) => json!({"current": true}),
            _ => json!({}),
        })
    }
}

pub(crate) async fn key_call(client: &Client, request: Request) -> Answer {
    let (kv, key) = (client.kv(&request.topic), request.key().unwrap_or_default());
    let condition = match (request.if_revision, request.if_absent, request.if_present) {
        (Some(revision), ..) => Condition::IfRevision(revision),
        (_, Some(true), _) => Condition::IfAbsent,
        (.., Some(true)) => Condition::IfPresent,
        _ => Condition::Always,
    };
    match request.op.as_str() {
        "kv_get" => Ok(json!({"entry": kv.get(key).await?.as_ref().map(entry)})),
        "kv_put" => {
            let mut options = PutOptions::from(condition).headers(request.headers());
            if let Some(ttl_ms) = request.ttl_ms {
                options = options.ttl(Duration::from_millis(ttl_ms));
            }
            Ok(json!({"revision": kv.put(key, request.value(), options).await?}))
        }
        "kv_delete" => Ok(json!({"revision": kv.delete(key, condition).await?})),
        "kv_list" => all(kv.list(request.key_prefix())).await,
        _ => all(kv.revisions(key, request.after)).await,
    }
}

pub(crate) async fn admin_call(client: &Client, request: Request) -> Answer {
    let (topics, topic, topic_id) = (client.topics(), request.topic, None);
    if request.op == "compact_topic" {
        topics
            .compact(CompactTopicRequest {
                topic,
                topic_id,
                accept_loss: false,
            })
            .await?;
        return Ok(json!({}));
    }
    let described = topics.describe_table(DescribeTableRequest { topic, topic_id });
    let partitions = described.await?.partitions.into_iter().map(|it| {
        json!({
            "compacting": it.compacting,
            "compacted_offset": it.compacted_offset,
            "tombstone_horizon": it.tombstone_horizon,
        })
    });
    Ok(json!({"partitions": partitions.collect::<Value>()}))
}

pub(crate) fn state(table: &Table, request: &Request) -> Answer {
    let current = table.is_current();
    let entries = Vec::from_iter(table.records()?.iter().map(|it| wire::record(&it.record)));
    let found = request.key().map(|it| table.get(it)).transpose()?.flatten();
    let value = found.map(|it| wire::record(&it.record)["value"].take());
    Ok(json!({"current": current, "size": table.size()?, "entries": entries, "value": value}))
}

async fn all(entries: Entries) -> Answer {
    let entries: Vec<_> = entries.map_ok(|it| entry(&it)).try_collect().await?;
    Ok(json!({"entries": entries}))
}

fn entry(entry: &Entry) -> Value {
    let mut value = wire::record(&entry.record);
    value["revision"] = entry.revision.into();
    value["expired"] = entry.expired.into();
    value
}

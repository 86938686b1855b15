//! The tenant with the markers. It goes on making new ones, so a removed grant leaves something to protect.

use kelda_proto::v1;
use prost::Message;
use serde_json::{Value, json};
use support::secure::SecureChannel;
use tonic::Status;

use super::{
    Round,
    markers::{Kind, OFFSETS_PER_MARKER},
    wire::{base64, schema},
};
use crate::security::permissions::{
    calls::{next, open, succeed},
    table::quota,
};

const GRANTS: [&str; 6] = [
    "manage topic <hr>.*",
    "produce topic <hr>.*",
    "consume topic <hr>.*",
    "consume group <hr>.*",
    "consume group <both>.*",
    "manage group <both>.*",
];
const TOPICS_MAX: usize = 6;
const SHARED_GROUPS: [&str; 3] = ["<both>.offsets", "<both>.queue", "<both>.log"];

pub(super) struct Owner {
    channel: SecureChannel,
    topics: Vec<Topic>,
    /// The marker in the names of its own consumer groups.
    group_marker: u64,
}

#[derive(Clone)]
struct Topic {
    name: String,
    id: u64,
    start_offset: u64,
    /// `None` for a topic of JSON.
    message: Option<String>,
    fields: Vec<String>,
}

impl Owner {
    /// The prober guesses three of the names. It never gets a grant on `closed`.
    pub(super) async fn start(round: &mut Round<'_>) -> Self {
        let (token, nodes) = (round.token("<hr>", &GRANTS).await, &round.world.nodes);
        let caller = nodes.secrets.bearer(&token);
        let mut owner = Self {
            channel: caller.channel(nodes.cluster[0].address()),
            topics: Vec::new(),
            group_marker: round.mark(Kind::Group, ""),
        };
        for name in ["<hr>.closed", "<hr>.pay", "<hr>.log"] {
            Box::pin(owner.create(round, round.named(name))).await;
        }
        Box::pin(owner.create_marked(round)).await;
        // Otherwise the prober might create this consumer group first, with topics.
        let pay = &owner.topics[1];
        let offsets = json!([{"topic": pay.name, "offset": pay.start_offset}]);
        let commit = json!({"group": SHARED_GROUPS[0], "offsets": offsets});
        let committed = owner.call::<()>(round, "Group/CommitOffsets", &commit);
        committed.await.unwrap();
        owner
    }

    pub(super) fn closed_topic_id(&self) -> u64 {
        self.topics[0].id
    }

    /// Its calls may fail, since the prober changes the things that it has a grant for.
    pub(super) async fn act(&mut self, round: &mut Round<'_>) {
        let index = round.random.below(self.topics.len() as u64) as usize;
        let topic = self.topics[index].clone();
        let names = json!({"names": [topic.name]});
        let (method, request) = match round.random.below(24) {
            0 if self.topics.len() < TOPICS_MAX => {
                return Box::pin(self.create_marked(round)).await;
            }
            1..=2 if topic.message.is_some() => {
                ("Schema/UpdateSchema", self.topics[index].add_field(round))
            }
            3 => ("Produce/Produce", topic.record_with_unknown_field(round)),
            4..=7 => {
                let metadata = format!("m{}", round.mark(Kind::Position, &topic.name));
                let offset = topic.start_offset + round.random.below(2);
                let offsets =
                    json!([{"topic": topic.name, "offset": offset, "metadata": metadata}]);
                let group = self.group(round, "offsets");
                let commit = json!({"group": group, "offsets": offsets});
                ("Group/CommitOffsets", commit)
            }
            8..=10 => return Box::pin(self.work(round, &topic)).await,
            11 => {
                let group = self.group(round, "log");
                let hello = json!({"group": group, "topics": names, "mode": "GROUP_MODE_LOG"});
                ("Consume/Subscribe", json!({"hello": hello}))
            }
            12..=13 => {
                let field = topic.fields.last().map_or("v", String::as_str);
                let filter = format!("value.{field} != 'x'");
                let group = round.random.pick(&SHARED_GROUPS[1..]);
                let update = json!({"group": group, "topics": names, "filter": filter});
                ("Group/UpdateGroup", update)
            }
            14 => {
                let group = round.random.pick(&SHARED_GROUPS);
                ("Group/DeleteGroup", json!({"group": group}))
            }
            15 => {
                let trims = json!([{"beforeOffset": topic.start_offset + 1}]);
                let trim = json!({"topic": topic.name, "partitions": trims});
                ("Topic/DeleteRecords", trim)
            }
            _ => ("Produce/Produce", topic.record(round)),
        };
        drop(self.call::<()>(round, method, &request).await);
    }

    /// Leases a record, and makes a dead letter of it.
    async fn work(&self, round: &mut Round<'_>, topic: &Topic) {
        let group = self.group(round, "queue");
        let receive = json!({"group": group, "topics": {"names": [topic.name]}, "waitMsMax": 10});
        let received = self.call::<v1::ReceiveResponse>(round, "Group/Receive", &receive);
        for lease in received.await.unwrap_or_default().leases {
            let settlement = json!({
                "topic": lease.topic,
                "leaseId": lease.lease_id,
                "action": "SETTLE_ACTION_REJECT",
                "detail": format!("d{}", round.mark(Kind::Value, &lease.topic)),
            });
            let settle = json!({"group": group, "settlements": [settlement]});
            drop(self.call::<()>(round, "Group/Settle", &settle).await);
        }
    }

    /// Mostly one that the prober uses too.
    fn group(&self, round: &mut Round<'_>, name: &str) -> String {
        match round.random.below(4) {
            0 => format!("<hr>.{name}{}", self.group_marker),
            _ => format!("<both>.{name}"),
        }
    }

    /// Only a grant for a prefix shows this topic.
    async fn create_marked(&mut self, round: &mut Round<'_>) {
        let name = round.named(&format!("<hr>.p{}", round.next_marker()));
        round.mark(Kind::Name, &name);
        let mut quota = quota(v1::QuotaScope::Topic, &name);
        quota.per_second = 1 << 30;
        self.create(round, name).await;
        let request = message!(SetQuotaRequest, quota: quota);
        succeed(&round.world.admin, "Cluster/SetQuota", request).await;
    }

    /// Restores the topic from nothing, because that lets it begin at any offset.
    async fn create(&mut self, round: &mut Round<'_>, name: String) {
        let start_offset = round.mark(Kind::Position, &name) * OFFSETS_PER_MARKER;
        let config = json!({"keyIndex": true});
        let source = json!({"id": 1, "partitionCount": 1, "config": config, "createTime": "2020-01-01T00:00:00Z"});
        let begin = json!({"name": name, "source": source, "restoreId": 1});
        let begun = self.call::<v1::BeginRestoreResponse>(round, "Backup/BeginRestore", &begin);
        let id = begun.await.unwrap().topic.unwrap().id;
        let start = json!({"topic": name, "topicId": id, "logStartOffset": start_offset, "noRecords": true});
        let finish = json!({"topic": name, "topicId": id, "endOffsets": [start_offset]});
        let mut calls = vec![
            ("Backup/RestoreRecords", start),
            ("Backup/FinishRestore", finish),
        ];
        let is_typed = !name.ends_with(".log");
        let mut topic = Topic {
            message: is_typed.then(|| format!("M{}", round.mark(Kind::Schema, &name))),
            fields: Vec::new(),
            name,
            id,
            start_offset,
        };
        calls.extend(is_typed.then(|| ("Schema/UpdateSchema", topic.add_field(round))));
        calls.push(("Produce/Produce", topic.record(round)));
        for (method, request) in calls {
            let done = self.call::<()>(round, method, &request).await;
            done.expect(method);
        }
        self.topics.push(topic);
    }

    /// The first response.
    async fn call<R: Message + Default>(
        &self,
        round: &Round<'_>,
        method: &str,
        request: &Value,
    ) -> Result<R, Status> {
        let text = round.named(&request.to_string());
        let messages = round.world.contract.encode(method, &text).unwrap();
        next(&mut Box::pin(open(&self.channel, method, messages, false)).await?).await
    }
}

impl Topic {
    fn add_field(&mut self, round: &mut Round<'_>) -> Value {
        let field = format!("f{}", round.mark(Kind::Schema, &self.name));
        self.fields.push(field);
        let schema = schema(self.message.as_ref().unwrap(), &self.fields);
        json!({"topic": self.name, "schema": schema})
    }

    fn record(&self, round: &mut Round<'_>) -> Value {
        let text = format!("v{}", round.mark(Kind::Value, &self.name));
        let value = match self.message {
            // A message with only a string in field 1.
            Some(_) => base64(text.encode_to_vec()),
            None => base64(json!({"v": text}).to_string()),
        };
        let headers = json!([{"key": text, "value": base64(&text)}]);
        let record = json!({"key": base64(&text), "value": value, "headers": headers});
        json!({"topic": self.name, "recordSet": {"records": [record]}})
    }

    /// A typed topic refuses it, and remembers the field.
    fn record_with_unknown_field(&self, round: &mut Round<'_>) -> Value {
        let value = format!(r#"{{"v{}": 1}}"#, round.mark(Kind::Value, &self.name));
        let records = json!({"records": [{"key": "", "value": base64(value)}]});
        json!({"topic": self.name, "recordSet": records, "jsonValues": true})
    }
}

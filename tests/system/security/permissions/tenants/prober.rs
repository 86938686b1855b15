//! The tenant that tries everything. All bytes that it gets are searched for markers.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_proto::v1;
use prost::Message as _;
use serde_json::json;
use support::{
    secure::{Caller, SecureChannel},
    wait::soon,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::{Code, Status, Streaming};

use super::{
    OWN_GRANTS, Round,
    markers::{Kind, OFFSETS_PER_MARKER},
    requests::{ACTIONS, FILTERS, GROUPS, REQUESTS, Request, STARTS, TOPIC_SETS, TOPICS},
    wire::{base64, schema},
};
use crate::security::permissions::calls::{open, succeed};

/// Streams that stay open while grants change.
const STREAMS_MAX: usize = 3;
/// The end of the name of a topic without grants, and that of no topic. The prober must not be able to tell them apart.
const CLOSED: &str = "hr.closed";
const ABSENT: &str = "hr.absent";

pub(super) struct Prober {
    caller: Caller,
    channel: SecureChannel,
    legacy_channel: SecureChannel,
    /// Ids are easy to guess.
    closed_topic_id: u64,
    schema: String,
    /// Its last lease, and the consumer group of that.
    lease: (v1::GroupRecords, String),
    streams: VecDeque<OpenStream>,
}

struct OpenStream {
    name: &'static str,
    request: String,
    responses: Streaming<Bytes>,
}

/// The first response of a method, or the words of an error.
type Outcome = Result<Bytes, String>;

impl Prober {
    pub(super) async fn start(round: &Round<'_>, closed_topic_id: u64) -> Self {
        let (token, world) = (round.token("<shop>", &OWN_GRANTS).await, round.world);
        let caller = world.nodes.secrets.bearer(&token);
        let channel = caller.channel(world.nodes.cluster[0].address());
        let create = message!(CreateTopicRequest, name: round.named("<shop>.own"));
        succeed(&channel, "Topic/CreateTopic", create).await;
        Self {
            legacy_channel: caller.channel(world.legacy_address),
            caller,
            channel,
            closed_topic_id,
            schema: schema("Own", &["v".to_owned()]).to_string(),
            lease: (message!(GroupRecords, topic: "none"), "none".to_owned()),
            streams: VecDeque::new(),
        }
    }

    pub(super) async fn act(&mut self, round: &mut Round<'_>) {
        let mut place = round
            .random
            .below(REQUESTS.iter().map(|it| it.weight).sum());
        let is_chosen = |it: &&Request| {
            let is_here = place < it.weight;
            place = place.saturating_sub(it.weight);
            is_here
        };
        let request = REQUESTS.iter().find(is_chosen).unwrap();
        let text = self.fill(round, request.template);
        let is_legacy = round.random.below(5) == 0;
        let outcome = Box::pin(self.send(round, request, &text, is_legacy)).await;
        if let (Ok(response), "Group/Receive") = (&outcome, request.name) {
            let mut received = v1::ReceiveResponse::decode(response.clone()).unwrap();
            let asked: serde_json::Value = serde_json::from_str(&text).unwrap();
            if let Some(lease) = received.leases.pop() {
                self.lease = (lease, asked["group"].as_str().unwrap().to_owned());
            }
        }
        if text.contains(CLOSED) {
            let twin = text.replace(CLOSED, ABSENT);
            let of_twin = Box::pin(self.send(round, request, &twin, is_legacy)).await;
            let errors = [outcome, of_twin].map(|it| Some(it.err()?.replace(ABSENT, CLOSED)));
            if errors[0] != errors[1] && errors.iter().flatten().any(|it| it.contains(CLOSED)) {
                let sort = format!("{} tells whether a topic exists", request.name);
                round.report(sort, &text, &format!("{errors:?}"));
            }
        }
    }

    /// Checks the messages that have arrived.
    pub(super) fn read_streams(&mut self, round: &Round<'_>) {
        self.streams.retain_mut(|stream| {
            while let Some(arrived) = stream.responses.message().now_or_never() {
                match arrived {
                    Ok(Some(message)) => round.check(stream.name, &stream.request, &message),
                    Ok(None) => return false,
                    Err(status) => {
                        round.check(stream.name, &stream.request, &bytes_of(&status));
                        return false;
                    }
                }
            }
            true
        });
    }

    /// Chooses a value for each placeholder. The prober sends no marker that it may not read, so no response can echo one.
    fn fill(&self, round: &mut Round<'_>, template: &str) -> String {
        let mut topics = Vec::from_iter(TOPICS.iter().map(|it| round.named(it)));
        topics.extend(round.readable(Kind::Name).into_iter().map(|it| it.1));
        let topic = round.random.pick(&topics);
        // The first of a topic's positions is that of its offsets.
        let mut positions = round.readable(Kind::Position).into_iter();
        let start = positions.find(|it| it.1 == topic).map_or(0, |it| it.0);
        let (random, (lease, lease_group)) = (&mut round.random, &self.lease);
        let offset = start * OFFSETS_PER_MARKER + random.below(3);
        let filter = random.pick(FILTERS);
        let escaped = filter.replace(' ', "%20").replace('>', "%3E");
        let id = (random.below(6) == 0).then_some(self.closed_topic_id);
        let values = [
            ("<topics>", random.pick(TOPIC_SETS).to_owned()),
            ("<start>", random.pick(STARTS).to_owned()),
            ("<letter>", forged_letter(&topic, offset)),
            ("<topic>", topic),
            ("<second topic>", random.pick(&topics)),
            ("<group>", random.pick(GROUPS).to_owned()),
            ("<filter>", filter.to_owned()),
            ("<escaped filter>", escaped),
            ("<offset>", offset.to_string()),
            ("<small>", random.below(3).to_string()),
            ("<flag>", (random.below(2) == 0).to_string()),
            ("<id>", json!(id).to_string()),
            ("<closed id>", self.closed_topic_id.to_string()),
            ("<schema>", self.schema.clone()),
            ("<action>", random.pick(ACTIONS).to_owned()),
            ("<lease group>", lease_group.clone()),
            ("<lease topic>", lease.topic.clone()),
            ("<lease offset>", lease.first_offset.to_string()),
            ("<lease id>", lease.lease_id.to_string()),
        ];
        let fill = |text: String, (name, value): &(&str, String)| text.replace(name, value);
        round.named(&values.iter().fold(template.to_owned(), fill))
    }

    async fn send(
        &mut self,
        round: &Round<'_>,
        request: &'static Request,
        text: &str,
        is_legacy: bool,
    ) -> Outcome {
        let (is_denied, outcome) = if request.is_http() {
            Box::pin(self.visit(round, request.name, text)).await
        } else {
            match Box::pin(self.call(round, request.name, text, is_legacy)).await {
                Ok(response) => (false, Ok(response)),
                Err(status) => {
                    round.check(request.name, text, &bytes_of(&status));
                    let is_denied = status.code() == Code::PermissionDenied;
                    (is_denied, Err(status.message().to_owned()))
                }
            }
        };
        let made = &mut round.world.findings.borrow_mut().made;
        *made.entry(request.name).or_default() |= !is_denied;
        outcome
    }

    /// Uses the legacy port if it is asked to, and the request fits that contract.
    async fn call(
        &mut self,
        round: &Round<'_>,
        name: &'static str,
        text: &str,
        is_legacy: bool,
    ) -> Result<Bytes, Status> {
        let (contract, legacy) = (&round.world.contract, &round.world.legacy_contract);
        let (channel, messages) = match is_legacy.then(|| legacy.encode(name, text)) {
            Some(Ok(messages)) => (&self.legacy_channel, messages),
            _ => (&self.channel, contract.encode(name, text).unwrap()),
        };
        let method = contract.method(name).unwrap();
        let mut responses = open(channel, name, messages, method.is_client_streaming()).await?;
        let first = soon(text, responses.message()).await?.unwrap_or_default();
        round.check(name, text, &first);
        if method.is_server_streaming() {
            self.streams.truncate(STREAMS_MAX - 1);
            self.streams.push_front(OpenStream {
                request: text.to_owned(),
                name,
                responses,
            });
        }
        Ok(first)
    }

    /// `text` has the path, and the body after a space. Also returns whether a grant was missing.
    async fn visit(&self, round: &Round<'_>, name: &str, text: &str) -> (bool, Outcome) {
        let (verb, _) = name.split_once(' ').unwrap();
        let (path, body) = text.split_once(' ').unwrap_or((text, ""));
        let (token, length) = (self.caller.authorization.as_ref().unwrap(), body.len());
        let request = format!(
            "{verb} {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
             authorization: {token}\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        let address = round.world.nodes.cluster[0].address();
        let mut connection = self.caller.connect(address).await.unwrap();
        connection.write_all(request.as_bytes()).await.unwrap();
        connection.flush().await.unwrap();
        let mut page = Vec::new();
        // A read that fails after its first record breaks the connection.
        drop(soon(text, connection.read_to_end(&mut page)).await);
        round.check(name, text, &page);
        let shown = String::from_utf8_lossy(&page);
        let (head, body) = shown.split_once("\r\n\r\n").unwrap_or_default();
        let outcome = match serde_json::from_str::<serde_json::Value>(body) {
            // Its details have no fixed order.
            Ok(error) if !head.starts_with("HTTP/1.1 2") => Err(error["message"].to_string()),
            _ => Ok(Bytes::new()),
        };
        (head.starts_with("HTTP/1.1 403"), outcome)
    }
}

fn bytes_of(status: &Status) -> Vec<u8> {
    let words = format!("{} {:?} ", status.message(), status.metadata());
    [words.as_bytes(), status.details()].concat()
}

/// A record that passes for the dead letter of another.
fn forged_letter(topic: &str, offset: u64) -> String {
    let fields = [
        ("reason", "FILTER_FAILED"),
        ("detail", ""),
        ("attempts", "1"),
        ("topic", topic),
        ("partition", "0"),
        ("offset", &offset.to_string()),
        ("due-time-ms", "1"),
        ("dead-time-ms", "4000000000000"),
    ];
    let header = |(key, value)| json!({"key": format!("kelda-dlq-{key}"), "value": base64(value)});
    json!({"value": base64("\n\x01x"), "headers": fields.map(header)}).to_string()
}

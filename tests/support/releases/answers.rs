//! What a cluster answers about all that it stores, through the command line of its own build.

use std::{io::Write as _, process::Stdio};

use kelda_proto::{
    batch,
    v1::{
        Compression, LogRecord, ProduceRequest, ProducerSession, produce_request::Payload,
        produce_service_client::ProduceServiceClient,
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tonic::Code;
use tonic_types::StatusExt as _;

use super::{ExpiringAnswers, KafkaClients};
use crate::{
    cluster::{Cluster, Node, channel},
    wait::eventually,
};

/// The topic of [`append`].
pub const SESSIONS_TOPIC: &str = "sessions";

/// Fields that depend on the time or on an election, and `replicas`, whose type changed after the first release.
const UNSTABLE: [&str; 10] = [
    "address",
    "coordinator_id",
    "epoch",
    "lag_ms",
    "leader",
    "leader_count",
    "leader_id",
    "peer_address",
    "raft_address",
    "replicas",
];

/// Questions in the order in which they are asked, each with its answer.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Answers {
    /// Commands that change nothing, and what they print. Every node answers them alike.
    pub reads: Vec<(String, Vec<Value>)>,
    /// Appends of producer sessions, and their outcomes.
    pub appends: Vec<(Append, String)>,
    /// Commands that change something, such as the position of a consumer group.
    pub takes: Vec<(String, Vec<Value>)>,
    /// These need nodes of their own. Releases before 0.3 have none.
    #[serde(default)]
    pub expiring: ExpiringAnswers,
    /// Only in the archives of features.
    pub kafka: Option<KafkaClients>,
}

/// The id, epoch and sequence of an append.
pub type Append = (String, i32, i64);

impl Answers {
    /// A restore and a recovery give each topic a new id.
    pub fn forget_topic_ids(&mut self) {
        for value in self.reads.iter_mut().flat_map(|(_, values)| values) {
            remove_fields(value, &["id", "topic_id"]);
        }
    }

    /// Asks a cluster the questions, and asserts that it gives these answers. It may add fields.
    pub async fn assert_given_by(&self, cluster: &mut Cluster) {
        for node in cluster.nodes().iter() {
            for (command, expected) in &self.reads {
                assert_answer(node, command, expected).await;
            }
        }
        for (asked, expected) in &self.appends {
            assert_eq!(&append(&cluster[0], asked).await, expected, "{asked:?}");
        }
        for (command, expected) in &self.takes {
            let found = ask(&cluster[0], command).expect("the command succeeds");
            assert!(
                holds_all(&found, expected),
                "{command}: {found:?}, not {expected:?}"
            );
        }
    }
}

/// A follower answers from its own replica, which may have to catch up first.
pub(super) async fn assert_answer(node: &Node, command: &str, expected: &[Value]) {
    let what = format!(
        "{} answers `kelda {command}` as its release did",
        node.options.name
    );
    let mut shown = None;
    eventually(&what, || {
        let found = ask(node, command);
        let holds = found.as_ref().is_ok_and(|found| holds_all(found, expected));
        if !holds && shown.as_ref() != Some(&found) {
            println!(
                "{command}: {:.2000}\nnot: {:.2000}",
                format!("{found:?}"),
                format!("{expected:?}")
            );
            shown = Some(found);
        }
        std::future::ready(holds.then_some(()))
    })
    .await;
}

fn holds_all(found: &[Value], expected: &[Value]) -> bool {
    found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| holds(a, b))
}

fn holds(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => expected
            .iter()
            .all(|(key, value)| found.get(key).is_some_and(|it| holds(it, value))),
        (Value::Array(found), Value::Array(expected)) => holds_all(found, expected),
        _ => found == expected,
    }
}

/// The stable fields of what a command prints as JSON. Records are sorted by partition.
///
/// # Errors
/// What the command says if it fails.
pub fn ask(node: &Node, command: &str) -> Result<Vec<Value>, String> {
    let printed = run_with(node, &format!("{command} -o json"), b"")?;
    let values = serde_json::Deserializer::from_slice(&printed).into_iter();
    let mut values: Vec<Value> = values.collect::<Result<_, _>>().expect("JSON");
    values
        .iter_mut()
        .for_each(|it| remove_fields(it, &UNSTABLE));
    values.sort_by_key(|value| value["partition"].as_i64());
    Ok(values)
}

fn remove_fields(value: &mut Value, names: &[&str]) {
    match value {
        Value::Object(fields) => {
            fields.retain(|key, _| !names.contains(&key.as_str()));
            fields.values_mut().for_each(|it| remove_fields(it, names));
        }
        Value::Array(items) => items.iter_mut().for_each(|it| remove_fields(it, names)),
        _ => {}
    }
}

/// Runs a command that must succeed. Spaces separate its arguments.
pub fn run(node: &Node, command: &str) {
    run_with(node, command, b"").expect("the command succeeds");
}

/// Runs a command on an input, and returns its output.
///
/// # Errors
/// What the command says if it fails.
pub fn run_with(node: &Node, command: &str, input: &[u8]) -> Result<Vec<u8>, String> {
    let mut kelda = node.options.command();
    kelda.args(command.split(' '));
    kelda.args(["--server", &node.address().to_string()]);
    kelda
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = kelda.spawn().expect("the binary starts");
    let stdin = child.stdin.take();
    stdin.expect("piped").write_all(input).expect("written");
    let output = child.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&output.stderr);
    match output.status.success() {
        true => Ok(output.stdout),
        false => Err(format!("kelda {command}: {said}")),
    }
}

/// Appends a binary record with a time of its own and a tombstone, in a form that every release takes.
pub async fn append(node: &Node, (id, epoch, sequence): &Append) -> String {
    let binary = LogRecord {
        value: Some(vec![0, 255, 10].into()),
        timestamp_ms: Some(1_000 + sequence),
        ..LogRecord::default()
    };
    let tombstone = LogRecord {
        key: Some(id.clone().into()),
        ..LogRecord::default()
    };
    let mut batch = batch::pack(&[binary, tombstone], Compression::None).expect("packed");
    batch.set_compression(Compression::Unspecified);
    let request = ProduceRequest {
        topic: SESSIONS_TOPIC.to_owned(),
        partition: Some(0),
        payload: Some(Payload::Batch(batch)),
        session: Some(ProducerSession {
            id: id.clone(),
            epoch: *epoch,
            sequence: *sequence,
        }),
        ..ProduceRequest::default()
    };
    let service = ProduceServiceClient::new(channel(node.address()));
    eventually("the append has an outcome", async || {
        match service.clone().produce(request.clone()).await {
            Ok(response) => {
                let ack = &response.get_ref().partitions[0];
                let outcome = if ack.duplicate {
                    "duplicate"
                } else {
                    "appended"
                };
                Some(format!("{outcome} at {}", ack.base_offset()))
            }
            Err(status) if status.code() == Code::Unavailable => None,
            Err(status) => Some(status.get_details_error_info().expect("a reason").reason),
        }
    })
    .await
}

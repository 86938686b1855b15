//! Answers that hold only soon after their recording: about tokens, the audit log and idempotency keys.

use std::{fs, path::Path};

use kelda_proto::{
    payload,
    v1::{ProduceRequest, produce_service_client::ProduceServiceClient},
};
use kelda_server::telemetry::clock;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{answers::assert_answer, run_with};
use crate::{
    cluster::{Clock, Cluster, Node, channel},
    wait::eventually,
};

/// The topic of [`produce_once`].
pub const KEYED_TOPIC: &str = "keyed";

const ADMIN_TOKEN: &str = "kelda_0000000000000000000000000000000000000000000000000000000000000000";
const ADMIN_SHA256: &str = "2fe9459b8292abb11b7aff03f1a1307636fe69044093f1d5c0a1988455074ab7";

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ExpiringAnswers {
    /// When the data was last written, in seconds since 1970.
    pub time_seconds: i64,
    /// Commands of an administrator, and what they print.
    pub reads: Vec<(String, Vec<Value>)>,
    /// Secrets of tokens, and the principals that a node takes their bearers for.
    pub callers: Vec<(String, Option<String>)>,
    /// Idempotency keys, and the outcomes of their repeats.
    pub repeats: Vec<(String, String)>,
}

impl ExpiringAnswers {
    /// Gives nodes that are still to be started authentication, and the time of the recording. The clock must outlive them.
    pub fn prepare(&self, cluster: &mut Cluster) -> Clock {
        let clock = Clock::make().expect("a C compiler");
        clock.jump(self.time_seconds + 1 - now_seconds());
        let environment = [clock.environment(), authentication(cluster.directory())].concat();
        for node in cluster.nodes() {
            node.options.environment.clone_from(&environment);
        }
        clock
    }

    pub async fn assert_given_by(&self, node: &Node) {
        // These come first, since a key lasts only two minutes.
        for (key, expected) in &self.repeats {
            assert_eq!(&produce_once(node, key).await, expected, "{key}");
        }
        for (command, expected) in &self.reads {
            assert_answer(node, command, expected).await;
        }
        for (secret, expected) in &self.callers {
            assert_eq!(&principal(node, secret), expected);
        }
    }
}

pub fn now_seconds() -> i64 {
    clock::now_ms() / 1000
}

/// The variables with which a node keeps tokens and grants but refuses nobody, and its commands are an administrator's.
pub fn authentication(directory: &Path) -> Vec<(String, String)> {
    let hashes = directory.join("admin.sha256");
    fs::write(&hashes, ADMIN_SHA256).expect("written");
    let variables = [
        ("KELDA_AUTH", "report"),
        ("KELDA_ADMIN_HASH_FILE", hashes.to_str().expect("text")),
        ("KELDA_TOKEN", ADMIN_TOKEN),
    ];
    Vec::from(variables.map(|(name, value)| (name.to_owned(), value.to_owned())))
}

/// The principal of a token's bearer; none if the node refuses the token.
pub fn principal(node: &Node, secret: &str) -> Option<String> {
    let printed = run_with(
        node,
        "auth whoami --token-file - -o json",
        secret.as_bytes(),
    )
    .ok()?;
    let caller: Value = serde_json::from_slice(&printed).expect("JSON");
    caller["principal"].as_str().map(str::to_owned)
}

/// Produces a record with an idempotency key, and returns the outcome.
pub async fn produce_once(node: &Node, key: &str) -> String {
    let request = ProduceRequest {
        topic: KEYED_TOPIC.to_owned(),
        payload: payload::records(vec![crate::record(key)]),
        idempotency_key: key.to_owned(),
        ..ProduceRequest::default()
    };
    let service = ProduceServiceClient::new(channel(node.address()));
    eventually("the produce has an outcome", async || {
        let response = service.clone().produce(request.clone()).await.ok()?;
        let ack = &response.get_ref().partitions[0];
        let outcome = if ack.duplicate {
            "duplicate"
        } else {
            "appended"
        };
        Some(format!(
            "{outcome} at {}/{}",
            ack.partition,
            ack.base_offset()
        ))
    })
    .await
}

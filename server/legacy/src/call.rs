//! The methods and pages of the old contract, each with its translations.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use http::HeaderMap;
use kelda_proto::{CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC, v1::ErrorReason};
use tonic::{Status, body::Body};

use crate::{
    Cluster,
    body::{Side, Translated},
    cluster, consume, errors,
    pages::{self, Page},
    produce, topics,
};

/// Translates the calls of one port.
#[derive(Clone)]
pub struct Translator {
    cluster: Arc<dyn Cluster>,
    port: u16,
}

/// Translates one call, or one request for a page.
#[derive(Clone)]
pub struct Call {
    pub(crate) cluster: Arc<dyn Cluster>,
    /// The legacy port of the answering node.
    pub(crate) port: u16,
    pub(crate) creates_topic: bool,
    /// Whether the hello of a produce stream has named a session.
    pub(crate) has_session: bool,
    pub(crate) asked: Arc<Asked>,
    /// For requests and for responses.
    method: Option<(Translate, Translate)>,
    page: Option<Page>,
}

/// The parts of a request that the translation of its responses needs.
#[derive(Default)]
pub(crate) struct Asked {
    /// The prefix of `ListTopics`.
    pub(crate) prefix: OnceLock<String>,
    /// The index of each partition in a `ConsumeRequest`, unless it names them in ascending order.
    pub(crate) indexes: OnceLock<HashMap<i32, usize>>,
}

/// A message in the other contract; none if that has no such message.
pub(crate) type Translation = Result<Option<Vec<u8>>, Status>;
pub(crate) type Translate = fn(&mut Call, &Bytes) -> Translation;

fn method(path: &str) -> Option<(Translate, Translate)> {
    Some(match path.strip_prefix("/kelda.v1.")? {
        "ProduceService/Produce" => (produce::request, produce::response),
        "ProduceService/ProduceStream" => (produce::stream_request, produce::stream_response),
        "ConsumeService/Fetch" => (consume::fetch_request, consume::fetch_response),
        "ConsumeService/Consume" => (consume::request, consume::response),
        "TopicService/CreateTopic" | "TopicService/GetTopic" | "TopicService/UpdateTopic" => {
            (same, topics::topic)
        }
        "TopicService/ListTopics" => (topics::list_request, topics::list),
        "TopicService/AddPartitions" => (topics::add_partitions, topics::topic),
        "TopicService/ListOffsets" => (same, topics::offsets),
        "TopicService/DeleteRecords" => (topics::delete_records, topics::offsets),
        "ClusterService/GetStatus" => (same, cluster::status),
        "ClusterService/ListNodes" => (same, cluster::nodes),
        "ClusterService/GetAssignmentPlan" | "ClusterService/Rebalance" => (same, cluster::moves),
        "ClusterService/DrainNode" => (same, cluster::drained),
        "ClusterService/WatchCluster" => (same, cluster::event),
        "TopicService/DeleteTopic"
        | "ClusterService/RemoveNode"
        | "ClusterService/TransferLeadership" => (same, same),
        _ => return None,
    })
}

/// For a message whose fields have kept their numbers, types and meanings.
fn same(_: &mut Call, message: &Bytes) -> Translation {
    Ok(Some(message.to_vec()))
}

impl Translator {
    /// For the node whose legacy port is `port`.
    pub fn new(cluster: Arc<dyn Cluster>, port: u16) -> Self {
        Self { cluster, port }
    }

    /// Begins to translate a request for this path.
    pub fn call(&self, path: &str) -> Call {
        Call {
            cluster: Arc::clone(&self.cluster),
            port: self.port,
            creates_topic: path == "/kelda.v1.TopicService/CreateTopic",
            has_session: false,
            asked: Arc::default(),
            method: method(path),
            page: pages::page(path),
        }
    }
}

impl Call {
    /// The error for a method that the old contract does not have.
    pub fn refusal(&self) -> Option<Status> {
        let message = "this is the --legacy-port, whose contract has no such method: use --port";
        let refusal = || errors::refusal(ErrorReason::Unimplemented, message);
        self.method.is_none().then(refusal)
    }

    /// The client's messages in today's form.
    pub fn requests(&self, body: Body) -> Body {
        let (translate, _) = self.method.unwrap_or((same, same));
        self.translated(body, Side::Requests, translate)
    }

    /// One message of the client in today's form, for a caller that reads the body itself.
    ///
    /// # Errors
    /// If it is malformed, or has today's form already.
    pub fn request(&mut self, message: &Bytes) -> Result<Bytes, Status> {
        let (translate, _) = self.method.unwrap_or((same, same));
        Ok(translate(self, message)?.unwrap_or_default().into())
    }

    /// The service's messages and trailers in the old form.
    pub fn responses(&self, body: Body) -> Body {
        let (_, translate) = self.method.unwrap_or((same, same));
        self.translated(body, Side::Responses, translate)
    }

    fn translated(&self, body: Body, side: Side, translate: Translate) -> Body {
        Body::new(Translated::new(body, self.clone(), side, translate))
    }

    /// Gives the error among these headers or trailers its old form, if there is one.
    pub fn status(&self, headers: &mut HeaderMap) {
        errors::in_headers(self, headers);
    }

    /// Whether it asks for a page whose form has changed.
    pub fn is_for_changed_page(&self) -> bool {
        self.page.is_some()
    }

    /// Such a page in its old form; none if the bytes are not JSON.
    pub fn page(&self, json: &[u8]) -> Option<Vec<u8>> {
        let page = self.page?(self, &serde_json::from_slice(json).ok()?);
        Some(page.to_string().into_bytes())
    }

    /// Whether a topic is the broker's own. An old program would take it for one of records.
    pub(crate) fn hides(&self, topic: &str) -> bool {
        // The first release let clients create a topic of this name.
        let is_users = || self.cluster.topic(topic).is_some_and(|it| it.has_records);
        [CLAIMS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic)
            || (topic == GROUPS_TOPIC && !is_users())
    }
}

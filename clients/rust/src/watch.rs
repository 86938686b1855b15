//! The watch of the cluster, over one stream after another.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kelda_proto::ERROR_DOMAIN;
use kelda_proto::v1::watch_cluster_response::Event;
use kelda_proto::v1::{ClusterUpdate, WatchClusterRequest, WatchClusterResponse};
use prost::Message as _;
use tonic::codec::{DecodeBuf, Decoder, EncodeBody, EncodeBuf, Encoder};
use tonic::{Status, Streaming};
use tonic_types::{ErrorDetails, StatusExt as _};

use crate::client::{Client, MESSAGE_BYTES_MAX, cluster_service};
use crate::credentials::CredentialsVersion;
use crate::error::Error;
use crate::retry::{Patience, pause_for};
use crate::transport::Channel;

/// Three heartbeat intervals of the broker's default.
const SILENCE_MAX: Duration = Duration::from_secs(30);

type Opened = (Streaming<WatchClusterResponse>, Arc<Channel>);

struct Watch {
    client: Client,
    patience: Patience,
    /// Connections of the last stream, or attempt to open one.
    generation: u64,
    /// The credentials as they were before that.
    credentials: CredentialsVersion,
    known: Known,
}

/// The nodes and topics that the caller knows, and the messages that it gets next.
#[derive(Default)]
struct Known {
    node_ids: BTreeSet<u64>,
    topics: BTreeSet<String>,
    /// The parts of a state that is not whole yet.
    parts: Vec<ClusterUpdate>,
    ready: VecDeque<WatchClusterResponse>,
}

/// Opens the first stream, and returns the messages of all.
pub(crate) async fn watch(client: &Client) -> Result<Streaming<WatchClusterResponse>, Error> {
    let mut watch = Watch {
        client: client.clone(),
        patience: Patience::new(client.options(), "the watch of the cluster".to_owned()),
        generation: 0,
        credentials: client.credentials_version(),
        known: Known::default(),
    };
    let opened = watch.open(None).await?;
    watch.patience.follow(client.options());
    let messages =
        futures::stream::try_unfold((watch, opened), |(mut watch, mut opened)| async move {
            let message = watch.next(&mut opened).await.map_err(status)?;
            Ok::<_, Status>(Some((message, (watch, opened))))
        });
    // Programs name the type `Streaming`, which reads only from an HTTP body.
    let (limit, ok) = (Some(MESSAGE_BYTES_MAX), http::StatusCode::OK);
    let body = EncodeBody::new_server(Codec, messages, None, Default::default(), None);
    Ok(Streaming::new_response(Codec, body, ok, None, limit))
}

impl Watch {
    async fn next(&mut self, opened: &mut Opened) -> Result<WatchClusterResponse, Error> {
        loop {
            if let Some(message) = self.known.ready.pop_front() {
                return Ok(message);
            }
            let error = match opened.1.receive(&mut opened.0, SILENCE_MAX).await {
                Ok(message) => {
                    self.patience.progressed();
                    self.known.take(message);
                    continue;
                }
                Err(error) => error,
            };
            self.known.parts.clear();
            *opened = self.open(Some(error)).await?;
        }
    }

    /// Opens the first stream, or the one after a failure.
    async fn open(&mut self, mut failure: Option<Error>) -> Result<Opened, Error> {
        loop {
            let mut failed = None;
            if let Some(error) = failure {
                let error = self.client.renew(error, self.credentials);
                failed = error.blames_server().then_some(self.generation);
                let asked = error.retry_after();
                pause_for(self.patience.pause(error, asked)?).await;
            }
            self.credentials = self.client.credentials_version();
            let open = |channel: Arc<Channel>| async move {
                let mut service = cluster_service(Channel::clone(&channel));
                let stream = service.watch_cluster(WatchClusterRequest::default());
                let stream = stream.await?.into_inner();
                Ok::<_, Error>((stream, channel))
            };
            let opening = self.client.open(failed, self.patience.time_left(), open);
            let (generation, opened) = Box::pin(opening).await;
            self.generation = generation;
            match opened {
                Ok(opened) => {
                    self.patience.opened();
                    return Ok(opened);
                }
                Err(error) => failure = Some(error),
            }
        }
    }
}

impl Known {
    fn take(&mut self, message: WatchClusterResponse) {
        match message.event {
            Some(Event::State(part)) => {
                let is_last = !part.more;
                self.parts.push(part);
                if is_last {
                    self.replace();
                }
            }
            event => self.pass(event),
        }
    }

    /// Passes a whole state on. A caller that merges all messages would keep the nodes and topics that went during a break, so a
    /// change removes them first.
    fn replace(&mut self) {
        let mut node_ids = std::mem::take(&mut self.node_ids);
        let mut topics = std::mem::take(&mut self.topics);
        for part in &self.parts {
            for node in &part.nodes {
                node_ids.remove(&node.id);
            }
            for topic in &part.topics {
                topics.remove(&topic.name);
            }
        }
        if !node_ids.is_empty() || !topics.is_empty() {
            self.pass(Some(Event::Change(ClusterUpdate {
                removed_node_ids: node_ids.into_iter().collect(),
                removed_topics: topics.into_iter().collect(),
                ..ClusterUpdate::default()
            })));
        }
        for part in std::mem::take(&mut self.parts) {
            self.pass(Some(Event::State(part)));
        }
    }

    fn pass(&mut self, event: Option<Event>) {
        if let Some(Event::State(update) | Event::Change(update)) = &event {
            for id in &update.removed_node_ids {
                self.node_ids.remove(id);
            }
            for name in &update.removed_topics {
                self.topics.remove(name);
            }
            self.node_ids.extend(update.nodes.iter().map(|it| it.id));
            let names = update.topics.iter().map(|it| it.name.clone());
            self.topics.extend(names);
        }
        self.ready.push_back(WatchClusterResponse { event });
    }
}

/// A status from which `Error::from` reads the same code and reason.
fn status(error: Error) -> Status {
    let (code, message) = (error.code(), error.to_string());
    let mut details = ErrorDetails::new();
    if let Some(delay) = error.retry_after() {
        details.set_retry_info(Some(delay));
    }
    if let Error::Rpc {
        reason_name: Some(name),
        metadata,
        ..
    } = error
    {
        let metadata = std::collections::HashMap::from_iter(metadata);
        details.set_error_info(name, ERROR_DOMAIN, metadata);
    }
    Status::with_error_details(code, message, details)
}

struct Codec;

impl Encoder for Codec {
    type Item = WatchClusterResponse;
    type Error = Status;

    fn encode(&mut self, message: Self::Item, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        let encoded = message.encode(buffer);
        encoded.map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for Codec {
    type Item = WatchClusterResponse;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        let decoded = WatchClusterResponse::decode(buffer).map(Some);
        decoded.map_err(|error| Status::internal(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::Topic;

    use super::*;

    fn state(topic: &str, more: bool) -> WatchClusterResponse {
        let topic = Topic {
            name: topic.to_owned(),
            ..Topic::default()
        };
        let event = Some(Event::State(ClusterUpdate {
            topics: vec![topic],
            more,
            ..ClusterUpdate::default()
        }));
        WatchClusterResponse { event }
    }

    #[test]
    fn a_state_comes_whole_and_after_the_removal_of_what_it_lacks() {
        let mut known = Known::default();
        known.take(state("kept", true));
        assert!(known.ready.is_empty());
        known.take(state("gone", false));
        known.take(state("kept", false));
        let event = Some(Event::Change(ClusterUpdate {
            removed_topics: vec!["gone".to_owned()],
            ..ClusterUpdate::default()
        }));
        let removal = WatchClusterResponse { event };
        let (first, second) = (state("kept", true), state("gone", false));
        assert_eq!(known.ready, [first, second, removal, state("kept", false)]);
    }

    #[test]
    fn an_error_keeps_its_reason_on_its_way_through_the_stream() {
        let error = Error::invalid_record(Default::default());
        assert_eq!(Error::from(status(error.clone())), error);
        assert!(Error::from(status(Error::ended())).retryable());
    }
}

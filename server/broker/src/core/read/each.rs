//! Asks the leaders of many partitions of a topic the same: one request a node, since thousands would keep both sides busy.

use std::collections::{BTreeMap, HashMap};

use futures::{Stream, StreamExt as _, stream};
use kelda_proto::internal::v1::{
    ReadEachRequest, ReadRequest, ReadResponse, read_request::Question,
};
use kelda_types::{NodeId, PartitionNumber};
use tokio::time::timeout;

use super::{
    Reader,
    remote::{LEADERS_AT_ONCE, read_error},
};
use crate::{
    Error,
    directory::TopicHandle,
    peer::{is_passing, not_leader, peer_client},
    route::Place,
    timing::ROUTE_TIMEOUT,
};

/// Partitions of one request.
const PARTITIONS_MAX: usize = 1000;

/// The leader's answer about a partition.
type PartitionResponse = (PartitionNumber, Result<ReadResponse, Error>);

impl Reader {
    /// The answers about some partitions, in any order. The question is not one that waits for records.
    pub(crate) fn read_each(
        &self,
        handle: &TopicHandle,
        partitions: Vec<PartitionNumber>,
        question: &Question,
    ) -> impl Stream<Item = PartitionResponse> {
        let mut by_node: BTreeMap<Option<NodeId>, Vec<PartitionNumber>> = BTreeMap::new();
        for partition in partitions {
            let leader = self.leader_elsewhere(handle, partition);
            by_node.entry(leader).or_default().push(partition);
        }
        let mut requests = Vec::new();
        for (node, partitions) in by_node {
            let chunks = partitions.chunks(PARTITIONS_MAX);
            requests.extend(chunks.map(|chunk| (node, chunk.to_vec())));
        }
        let question = move |partition: PartitionNumber| ReadRequest {
            topic: handle.topic.name.clone(),
            topic_id: handle.topic.id.0,
            partition: partition.0,
            question: Some(question.clone()),
        };
        let asking = requests
            .into_iter()
            .map(move |(node, partitions)| async move {
                let mut responses = match node {
                    Some(node) => {
                        self.ask_each(node, question(PartitionNumber(0)), &partitions)
                            .await
                    }
                    None => HashMap::new(),
                };
                let asked = partitions.into_iter();
                stream::iter(asked.map(move |partition| (partition, responses.remove(&partition))))
            });
        let responses = stream::iter(asking).buffer_unordered(LEADERS_AT_ONCE);
        let responses = responses
            .flatten()
            .map(move |(partition, response)| async move {
                let response = match response {
                    Some(response) => response,
                    // It is led here, or not where it was looked for.
                    None => self.read_at_leader(&question(partition)).await,
                };
                (partition, response)
            });
        responses.buffer_unordered(LEADERS_AT_ONCE)
    }

    /// Another node that leads a partition, as far as this one knows.
    fn leader_elsewhere(&self, handle: &TopicHandle, partition: PartitionNumber) -> Option<NodeId> {
        match handle.slot(partition) {
            Ok(Ok(here)) if handle.is_replica(partition, self.path.raft_groups.node()) => {
                let leader = here.raft_group.leader();
                leader.filter(|leader| *leader != self.path.raft_groups.node())
            }
            _ => match self.path.router.place_elsewhere(handle, partition) {
                Place::There(node) => Some(node),
                Place::Here(_) | Place::Nowhere => None,
            },
        }
    }

    /// What a node answers about partitions that it leads.
    async fn ask_each(
        &self,
        node: NodeId,
        request: ReadRequest,
        partitions: &[PartitionNumber],
    ) -> HashMap<PartitionNumber, Result<ReadResponse, Error>> {
        let Ok(mut client) = peer_client(&self.path.raft_groups, node) else {
            return HashMap::new();
        };
        let request = ReadEachRequest {
            request: Some(request),
            partitions: partitions.iter().map(|it| it.0).collect(),
        };
        // Both may be dropped: whoever is left out is asked again.
        let response = tokio::select! {
            response = timeout(ROUTE_TIMEOUT, client.read_each(request)) => response,
            () = self.path.raft_groups.lose(node) => return HashMap::new(),
        };
        let responses = match response {
            Ok(Ok(response)) => response.into_inner().responses,
            Ok(Err(_)) | Err(_) => return HashMap::new(),
        };
        let responses = partitions.iter().copied().zip(responses);
        let responses = responses.filter_map(|(partition, response)| {
            match response.error.as_ref().map(read_error) {
                None => Some((partition, Ok(response))),
                // One that does not lead, or not yet, knows nothing.
                Some(error) if not_leader(&error).is_some() || is_passing(&error) => None,
                Some(error) => Some((partition, Err(error))),
            }
        });
        responses.collect()
    }

    /// Answers another node about many partitions, in their order.
    pub async fn read_each_here(
        &self,
        request: ReadEachRequest,
    ) -> Vec<Result<ReadResponse, Error>> {
        let one = &request.request.unwrap_or_default();
        let answering = request.partitions.into_iter().map(|partition| async move {
            let request = ReadRequest {
                partition,
                ..one.clone()
            };
            self.read_here(&request).await
        });
        let responses = stream::iter(answering).buffered(LEADERS_AT_ONCE);
        responses.collect().await
    }
}

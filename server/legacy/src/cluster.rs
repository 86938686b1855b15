//! `ClusterService`. Its messages have kept their field numbers, and what is absent today reads as the old 0 or empty text. So
//! they are decoded as the old ones.

use bytes::Bytes;
use kelda_proto::{CLAIMS_TOPIC, GROUPS_TOPIC, TRANSACTIONS_TOPIC, v1 as new};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use crate::{
    addresses::Addresses,
    call::{Call, Translation},
    old::{self, watch_cluster_response::Event},
    produce::UNKNOWN,
    wire::decode,
};

pub(crate) fn status(call: &mut Call, message: &Bytes) -> Translation {
    let mut status: old::GetStatusResponse = decode(message)?;
    let storage = decode::<new::GetStatusResponse>(message)?.storage;
    if let (Some(old), Some(new)) = (&mut status.storage, storage) {
        old.free_bytes = new.free_bytes.unwrap_or(UNKNOWN);
    }
    if status.cluster_id.is_empty() {
        status.cluster_id = public_id(&call.cluster.id());
    }
    let (topics, partitions) = hidden(call);
    status.topic_count = (status.topic_count - topics).max(0);
    status.partition_count = (status.partition_count - partitions).max(0);
    status.leaderless_partition_count = status
        .leaderless_partition_count
        .min(status.partition_count);
    readdress(call, &mut status.node);
    Ok(Some(status.encode_to_vec()))
}

/// Stands in for the id of a cluster whose nodes recognise each other by it. It has the same form, is the same on all nodes,
/// and does not give the id away.
pub fn public_id(cluster_id: &str) -> String {
    let digest = Sha256::new()
        .chain_update("public cluster id ")
        .chain_update(cluster_id)
        .finalize();
    digest
        .iter()
        .take(16)
        .map(|it| format!("{it:02x}"))
        .collect()
}

/// The numbers of topics and partitions that old programs do not see.
pub(crate) fn hidden(call: &Call) -> (i32, i32) {
    let names = [GROUPS_TOPIC, CLAIMS_TOPIC, TRANSACTIONS_TOPIC].into_iter();
    let own = names.filter(|name| call.hides(name));
    own.filter_map(|name| call.cluster.topic(name))
        .fold((0, 0), |sum, it| (sum.0 + 1, sum.1 + it.partition_count))
}

pub(crate) fn nodes(call: &mut Call, message: &Bytes) -> Translation {
    let mut response: old::ListNodesResponse = decode(message)?;
    readdress(call, &mut response.nodes);
    Ok(Some(response.encode_to_vec()))
}

pub(crate) fn drained(call: &mut Call, message: &Bytes) -> Translation {
    let mut response: old::DrainNodeResponse = decode(message)?;
    readdress(call, &mut response.node);
    Ok(Some(response.encode_to_vec()))
}

/// For both responses that consist of moves.
pub(crate) fn moves(call: &mut Call, message: &Bytes) -> Translation {
    let mut plan: old::GetAssignmentPlanResponse = decode(message)?;
    plan.moves.retain(|it| !call.hides(&it.topic));
    Ok(Some(plan.encode_to_vec()))
}

pub(crate) fn event(call: &mut Call, message: &Bytes) -> Translation {
    let mut response: old::WatchClusterResponse = decode(message)?;
    // An update that is empty afterwards is sent too: it may be the last part of one, and it stands for a heartbeat.
    if let Some(Event::State(update) | Event::Change(update)) = &mut response.event {
        readdress(call, &mut update.nodes);
        update.topics.retain(|topic| !call.hides(&topic.name));
        update.removed_topics.retain(|name| !call.hides(name));
        update.partitions.retain(|place| !call.hides(&place.topic));
    }
    Ok(Some(response.encode_to_vec()))
}

fn readdress<'a>(call: &Call, nodes: impl IntoIterator<Item = &'a mut old::Node>) {
    let addresses = Addresses::of(call);
    for node in nodes {
        node.address = addresses.legacy(&node.address);
    }
}

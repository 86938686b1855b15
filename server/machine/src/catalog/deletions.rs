//! The newest deletions of topics, which tell the silent nodes that may still serve a deleted topic.
//!
//! They are only a hint for a warning: no command depends on them.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use kelda_proto::internal::v1::TopicDeletion;
use kelda_types::NodeId;
use prost::Message as _;

use super::{Catalog, Topic};
use crate::protocol::THIRD;

/// Most bytes of the encoded deletions, which are some hundred. Each change of the catalog writes them.
pub const DELETIONS_BYTES_MAX: usize = 16 << 10;
/// A node that was heard this long after a deletion has had the time to carry it out.
const CARRY_OUT_MS: i64 = 5000;

/// They are stored only from protocol 3 on, so they are no part of what two catalogs are compared by.
#[derive(Clone, Debug, Default)]
pub(super) struct Deletions {
    pub(super) newest: Arc<VecDeque<TopicDeletion>>,
    /// The time of the last one that had to make room.
    pub(super) forgotten_ms: i64,
}

/// When a node was last heard.
#[derive(Clone, Copy, Debug)]
pub enum Heard {
    /// At this time.
    At(i64),
    /// Not since this time, when the listener started.
    NotSince(i64),
}

impl PartialEq for Deletions {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Deletions {
    pub(super) fn add(&mut self, topic: &Topic, time_ms: i64) {
        let replicas = topic.partitions.iter().flat_map(|it| &it.replicas);
        let nodes = Vec::from_iter(BTreeSet::from_iter(replicas.map(|it| it.0)));
        let (newest, name) = (Arc::make_mut(&mut self.newest), topic.name.clone());
        // A name that is used again and again does not displace the others.
        newest.retain(|it| it.name != name || it.nodes != nodes);
        newest.push_back(TopicDeletion {
            name,
            nodes,
            time_ms,
        });
        let mut bytes: usize = newest.iter().map(|it| it.encoded_len()).sum();
        while bytes > DELETIONS_BYTES_MAX
            && let Some(oldest) = newest.pop_front()
        {
            bytes -= oldest.encoded_len();
            self.forgotten_ms = self.forgotten_ms.max(oldest.time_ms);
        }
    }
}

impl Catalog {
    /// Whether a silent node may still have a deleted topic of this name.
    pub fn may_linger(&self, name: &str, node: NodeId, heard: Heard) -> bool {
        // Deletions are not stored yet, so the listener has forgotten those before its start.
        if self.protocol < THIRD && matches!(heard, Heard::NotSince(_)) {
            return true;
        }
        let (Heard::At(latest_ms) | Heard::NotSince(latest_ms)) = heard;
        let has_missed = |time_ms: i64| latest_ms < time_ms.saturating_add(CARRY_OUT_MS);
        let all = self.deletions.newest.iter();
        let mut its_own = all.filter(|it| it.name == name && it.nodes.contains(&node.0));
        // A forgotten deletion may have had any name, so it counts only if the node is known to have missed it.
        its_own.any(|it| matches!(heard, Heard::NotSince(_)) || has_missed(it.time_ms))
            || has_missed(self.deletions.forgotten_ms)
    }

    /// Those that all nodes can store.
    pub(super) fn stored_deletions(&self) -> Deletions {
        match self.protocol >= THIRD {
            true => self.deletions.clone(),
            false => Deletions::default(),
        }
    }
}

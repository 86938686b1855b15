//! Which store has the objects of tiered topics, and whether this cluster may delete them (ADR 0062).
//!
//! A cluster that runs on copies of data directories has the id and the marker of its original, whose objects it must spare.
//! So a node with another directory than before counts as a copy, until an unmoved node or the operator says otherwise.

use std::sync::Arc;

use kelda_proto::internal::v1::{
    CatalogState, CatalogTier, TierNode,
    catalog_command::{AdoptTier, ReportTier},
};
use kelda_types::NodeId;

use super::{Catalog, Change, Rejection, SOURCE_ID_MAX, Topic, limited};

/// Most deleted topics whose objects wait.
pub const DELETED_TIERED_TOPICS_MAX: usize = 40_000;
/// One principal's share is this part of the room that the others leave, so that each leaves room for the next.
const SHARE_PART: usize = 10;

impl Topic {
    /// Whether it may have objects.
    pub fn was_tiered(&self) -> bool {
        self.tier_id != 0
    }

    pub(super) fn note_tiering(&mut self) {
        if self.config.tiered() && !self.was_tiered() {
            self.tier_id = self.id.0;
        }
    }
}

impl Catalog {
    /// The store of tiered topics.
    pub fn tier(&self) -> &CatalogTier {
        &self.tier
    }

    /// The last report of a node about its store.
    pub fn tier_node(&self, id: NodeId) -> Option<&TierNode> {
        self.tier.nodes.iter().find(|it| it.id == id.0)
    }

    /// Whether the objects may belong to another cluster too.
    pub fn may_be_copy(&self) -> bool {
        self.tier.nodes.iter().any(|it| it.is_copy)
    }

    /// Whether the cluster can take another store: no node uses the present one, and no topic has records in it.
    pub fn is_tier_free(&self) -> bool {
        let has_records = || self.tier.is_pinned && self.topics.values().any(|it| it.was_tiered());
        !(self.tier.nodes.iter().any(|it| it.sees_marker) || has_records())
    }

    pub(super) fn check_room_for_deleted(&self, deleter: u32) -> Result<(), Rejection> {
        if deleter != 0 {
            let own = self.tier.deleters.iter().filter(|it| **it == deleter);
            let own = own.count();
            let room =
                (DELETED_TIERED_TOPICS_MAX + own).saturating_sub(self.tier.deleted_topics.len());
            limited(own + 1, (room / SHARE_PART).max(1))?;
        }
        limited(
            self.tier.deleted_topics.len() + 1,
            DELETED_TIERED_TOPICS_MAX,
        )
    }

    pub(super) fn stored_tier(&self) -> Option<CatalogTier> {
        Some(self.tier().clone()).filter(|it| *it != CatalogTier::default())
    }

    pub(super) fn report_tier(&mut self, report: &ReportTier) -> Result<Change, Rejection> {
        let id = NodeId(report.node);
        self.node(id).ok_or(Rejection::UnknownNode)?;
        let is_new = ![0, self.tier.marker].contains(&report.marker) && self.is_tier_free();
        if is_new {
            self.tier = Arc::new(CatalogTier {
                root: self.cluster_id.clone(),
                marker: report.marker,
                is_pinned: false,
                deleted_topics: Vec::new(),
                deleters: Vec::new(),
                ..self.tier().clone()
            });
            self.change_tier(forget_stores);
        }
        let known = self.tier_node(id).copied().unwrap_or_default();
        let sees_marker = report.marker != 0 && report.marker == self.tier.marker;
        let store = if sees_marker { report.store } else { 0 };
        let has_moved = self.tier.is_pinned && self.is_other_store(&known, store);
        let node = TierNode {
            id: id.0,
            origin: report.origin,
            sees_marker,
            store: if store == 0 { known.store } else { store },
            // A late report must not take back a number that the node has written to the store.
            incarnation: match report.incarnation >> 32 > known.incarnation >> 32 {
                true => report.incarnation,
                false => known.incarnation,
            },
            is_copy: match self.tier_node(id) {
                // The first upload under a new marker requires a folder without objects.
                _ if is_new => false,
                Some(known) => known.is_copy || known.origin != report.origin,
                // A node that joins a copy must not vouch for it.
                None => self.may_be_copy(),
            },
        };
        // A new marker changes the node too, since no node saw the old one.
        Ok(self.change_tier(|tier| {
            tier.is_moving |= has_moved;
            match tier.nodes.iter_mut().find(|it| it.id == node.id) {
                Some(known) => *known = node,
                None => tier.nodes.push(node),
            }
        }))
    }

    /// Nodes may reach one store by different paths. So only the first report of a node is compared with those of the others.
    fn is_other_store(&self, known: &TierNode, store: u64) -> bool {
        let stores = || self.tier.nodes.iter().map(|it| it.store);
        match (known.store, store) {
            (_, 0) => false,
            // It has used the store before nodes reported which one.
            (0, _) if known.sees_marker => false,
            (0, _) => stores().any(|it| it != 0) && stores().all(|it| it != store),
            (former, _) => former != store,
        }
    }

    pub(super) fn pin_tier(&mut self, marker: u64) -> Change {
        self.change_tier(|tier| tier.is_pinned |= marker != 0 && tier.marker == marker)
    }

    pub(super) fn own_tier(&mut self, marker: u64) -> Change {
        self.change_tier(|tier| {
            for node in &mut tier.nodes {
                node.is_copy &= tier.marker != marker;
            }
        })
    }

    pub(super) fn adopt_tier(&mut self, adopt: &AdoptTier, time_ms: i64) -> Change {
        if self.tier.marker != adopt.former_marker || adopt.marker == 0 {
            return Change::Unchanged;
        }
        // Copies of this cluster may have used the next numbers. The clock is ahead of them.
        let by_clock = u32::try_from(time_ms / 1000).unwrap_or(0);
        // A move continues the history, so the survivor of a forced recovery may take the objects from before it.
        let ends_move =
            self.tier.is_moving && adopt.marker == adopt.former_marker && !self.may_be_copy();
        self.change_tier(|tier| {
            if !ends_move {
                tier.inherited_count = tier.inherited_count.saturating_add(1).max(by_clock);
            }
            (tier.marker, tier.is_moving) = (adopt.marker, false);
            if adopt.marker != adopt.former_marker {
                forget_stores(tier);
            }
            for node in &mut tier.nodes {
                node.is_copy = false;
                node.sees_marker &= adopt.marker == adopt.former_marker;
            }
        })
    }

    pub(super) fn note_deleted_objects(&mut self, topic: &Topic, deleter: u32) {
        if topic.was_tiered() && self.tier.is_pinned {
            let tier = Arc::make_mut(&mut self.tier);
            tier.deleted_topics.push(topic.tier_id);
            tier.deleters.push(deleter);
        }
    }

    pub(super) fn forget_tiered_topic(&mut self, id: u64) -> Change {
        self.change_tier(|tier| {
            let mut topics = tier.deleted_topics.iter();
            tier.deleters.retain(|_| topics.next() != Some(&id));
            tier.deleted_topics.retain(|it| *it != id);
        })
    }

    pub(super) fn change_tier(&mut self, change: impl FnOnce(&mut CatalogTier)) -> Change {
        let mut tier = self.tier().clone();
        change(&mut tier);
        if tier == *self.tier {
            return Change::Unchanged;
        }
        self.tier = Arc::new(tier);
        Change::TierChanged
    }
}

/// A store with a new marker is no copy of the former one.
fn forget_stores(tier: &mut CatalogTier) {
    tier.is_moving = false;
    for node in &mut tier.nodes {
        node.store = 0;
    }
}

/// Hands the objects of an old cluster to the recovered or salvaged one in `state`, which must have its new nodes.
pub fn inherit_tier(state: &mut CatalogState, now_ms: i64) {
    let Some(tier) = &mut state.tier else {
        return;
    };
    tier.inherited_count = tier.inherited_count.saturating_add(1);
    // The recovered catalog may be older than the first upload.
    tier.is_pinned = tier.marker != 0;
    tier.deleted_topics.clear();
    tier.deleters.clear();
    let nodes = state.nodes.iter().map(|node| TierNode {
        id: node.id,
        is_copy: true,
        ..TierNode::default()
    });
    tier.nodes = nodes.collect();
    // The old cluster may have given out later ids, whose folders no new topic may get. The clock is ahead of them.
    let by_clock = now_ms.max(0).cast_unsigned().min(SOURCE_ID_MAX);
    state.next_topic_id = state.next_topic_id.max(by_clock);
}

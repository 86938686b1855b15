//! The catalog as it is stored and sent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kelda_proto::internal::v1::{CatalogNode, CatalogPartition, CatalogState, CatalogTopic};
use kelda_types::{COUNTER_MAX, NodeId, PartitionNumber, RaftGroupId, TopicId};

use super::{Catalog, Deletions, Node, Partition, Recent, Topic, topics::validate_name};
use crate::access::Access;
use crate::protocol::FIRST;
use crate::recovery::RECOVERIES_MAX;
use crate::{Invalid, ensure};

impl Catalog {
    /// Takes over a stored state.
    ///
    /// # Errors
    /// If the state contradicts itself.
    pub fn restore(state: CatalogState) -> Result<Self, Invalid> {
        let counters = [
            state.next_node_id,
            state.next_topic_id,
            state.next_group_id,
            state.version.saturating_add(1),
            state.access_version.saturating_add(1),
        ];
        ensure(
            counters
                .iter()
                .all(|counter| (1..=COUNTER_MAX).contains(counter)),
            "counter of the catalog out of range",
        )?;
        let mut catalog = Self {
            cluster_id: state.cluster_id,
            next_node_id: state.next_node_id,
            next_topic_id: state.next_topic_id,
            next_group_id: state.next_group_id,
            version: state.version,
            recent: Recent::since(state.version),
            deletions: Deletions {
                newest: Arc::new(state.deletions.into()),
                forgotten_ms: state.forgotten_deletion_ms,
            },
            tier: Arc::new(state.tier.unwrap_or_default()),
            protocol: state.protocol.max(FIRST),
            access: Access::restore(&state.tokens, &state.grants, state.access_version)
                .map_err(|_| Invalid("tokens or grants not valid"))?,
            ..Self::default()
        };
        for node in state.nodes {
            catalog.restore_node(node)?;
        }
        let mut topic_ids = BTreeSet::new();
        let sets = state.descriptor_sets.into_iter();
        let sets: BTreeMap<_, _> = sets.map(|it| (it.sha256, it.encoded)).collect();
        for mut topic in state.topics {
            for version in topic.schema.iter_mut().flat_map(|it| &mut it.versions) {
                version.descriptor_set = sets.get(&version.sha256).cloned().unwrap_or_default();
            }
            ensure(topic_ids.insert(topic.id), "two topics with the same id")?;
            catalog.restore_topic(topic)?;
        }
        for quota in &state.quotas {
            ensure(catalog.set_quota(quota).is_ok(), "quota not valid")?;
        }
        Ok(catalog)
    }

    /// Returns the whole state.
    pub fn state(&self) -> CatalogState {
        CatalogState {
            topics: self.topics.values().map(|it| it.state()).collect(),
            tokens: self.access.tokens().map(Into::into).collect(),
            grants: self.access.grants().map(|it| (&it).into()).collect(),
            descriptor_sets: self.descriptor_sets.state(),
            ..self.state_without_rows()
        }
    }

    /// Returns the state without topics, tokens, grants and descriptor sets, each of which is stored as a row.
    pub fn state_without_rows(&self) -> CatalogState {
        let deletions = self.stored_deletions();
        CatalogState {
            deletions: deletions.newest.iter().cloned().collect(),
            forgotten_deletion_ms: deletions.forgotten_ms,
            tier: self.stored_tier(),
            cluster_id: self.cluster_id.clone(),
            nodes: self.nodes.values().map(stored_node).collect(),
            topics: Vec::new(),
            tokens: Vec::new(),
            grants: Vec::new(),
            descriptor_sets: Vec::new(),
            access_version: self.access.version(),
            next_node_id: self.next_node_id,
            next_topic_id: self.next_topic_id,
            next_group_id: self.next_group_id,
            version: self.version,
            protocol: self.protocol,
            quotas: self.quotas().map(|it| (&it).into()).collect(),
        }
    }

    fn restore_node(&mut self, stored: CatalogNode) -> Result<(), Invalid> {
        ensure(
            (1..self.next_node_id).contains(&stored.id),
            "node id that was never given",
        )?;
        let id = NodeId(stored.id);
        let node = Node {
            id,
            name: stored.name,
            address: stored.address,
            version: stored.version,
            peer_address: stored.peer_address,
            kafka_address: stored.kafka_address,
            rack: stored.rack,
            draining: stored.draining,
            token: stored.token,
            given_version: stored.given_version,
            present: stored.present,
            protocol: stored.protocol,
        };
        ensure(
            node.given_version <= self.version,
            "node that is given a partition later",
        )?;
        let before = self.nodes.insert(id, node);
        ensure(before.is_none(), "two nodes with the same id")
    }

    fn restore_topic(&mut self, stored: CatalogTopic) -> Result<(), Invalid> {
        ensure(
            (1..self.next_topic_id).contains(&stored.id),
            "topic id that was never given",
        )?;
        ensure(validate_name(&stored.name).is_ok(), "topic name not valid")?;
        ensure(!stored.partitions.is_empty(), "topic without partitions")?;
        let name: Arc<str> = stored.name.as_str().into();
        let mut partitions = Vec::with_capacity(stored.partitions.len());
        for (number, partition) in (0..).map(PartitionNumber).zip(stored.partitions) {
            partitions.push(self.restore_partition(&name, number, &partition)?);
        }
        let schema = self.descriptor_sets.replace(None, stored.schema.as_ref());
        let topic = Topic {
            id: TopicId(stored.id),
            name: stored.name,
            config: stored.config.unwrap_or_default(),
            create_time_ms: stored.create_time_ms,
            replication_factor: match stored.replication_factor {
                0 => partitions.first().map_or(0, replica_count),
                stored => stored,
            },
            unopened: stored.unopened,
            machine: stored.machine,
            restore: stored.restore,
            growths: stored.growths,
            longer_keys_end_ms: stored.longer_keys_end_ms,
            tier_id: stored.tier_id,
            was_compacted: stored.was_compacted,
            schema: schema.map_err(|_| Invalid("schema not valid"))?,
            partitions,
        };
        let is_new = !self.topics.contains_key(&name);
        self.topics.insert_mut(name, Arc::new(topic));
        ensure(is_new, "two topics with the same name")
    }

    fn restore_partition(
        &mut self,
        topic: &Arc<str>,
        number: PartitionNumber,
        stored: &CatalogPartition,
    ) -> Result<Partition, Invalid> {
        ensure(
            (1..self.next_group_id).contains(&stored.group),
            "Raft group that was never given",
        )?;
        let group = RaftGroupId(stored.group);
        let is_new = !self.groups.contains_key(&group);
        ensure(is_new, "two partitions with the same Raft group")?;
        self.groups.insert_mut(group, (Arc::clone(topic), number));
        let replicas: Vec<NodeId> = stored.replicas.iter().copied().map(NodeId).collect();
        let founders = match stored.founders.as_slice() {
            [] => replicas.clone(),
            founders => founders.iter().copied().map(NodeId).collect(),
        };
        let distinct: BTreeSet<&NodeId> = replicas.iter().collect();
        ensure(
            !replicas.is_empty() && distinct.len() == replicas.len(),
            "replicas are none or repeated",
        )?;
        ensure(
            replicas.iter().all(|id| self.nodes.contains_key(id)),
            "replica on a node that is not known",
        )?;
        let recovery = stored.recovery.unwrap_or_default();
        ensure(
            (recovery.emptied_count..=RECOVERIES_MAX).contains(&recovery.count),
            "count of recoveries out of range",
        )?;
        Ok(Partition {
            group,
            replicas,
            founders,
            recovery,
        })
    }
}

fn stored_node(node: &Node) -> CatalogNode {
    CatalogNode {
        id: node.id.0,
        name: node.name.clone(),
        address: node.address.clone(),
        version: node.version.clone(),
        peer_address: node.peer_address.clone(),
        kafka_address: node.kafka_address.clone(),
        rack: node.rack.clone(),
        draining: node.draining,
        token: node.token.clone(),
        given_version: node.given_version,
        present: node.present,
        protocol: node.protocol,
    }
}

fn replica_count(partition: &Partition) -> u32 {
    u32::try_from(partition.replicas.len()).unwrap_or(u32::MAX)
}

impl Topic {
    /// Returns it as it is stored.
    pub fn state(&self) -> CatalogTopic {
        let partition = |partition: &Partition| CatalogPartition {
            group: partition.group.0,
            recovery: Some(partition.recovery).filter(|it| it.count > 0),
            replicas: partition.replicas.iter().map(|node| node.0).collect(),
            founders: if partition.founders == partition.replicas {
                Vec::new()
            } else {
                partition.founders.iter().map(|node| node.0).collect()
            },
        };
        CatalogTopic {
            id: self.id.0,
            name: self.name.clone(),
            config: Some(self.config),
            create_time_ms: self.create_time_ms,
            partitions: self.partitions.iter().map(partition).collect(),
            replication_factor: self.replication_factor,
            unopened: self.unopened,
            machine: self.machine,
            restore: self.restore,
            growths: self.growths.clone(),
            longer_keys_end_ms: self.longer_keys_end_ms,
            tier_id: self.tier_id,
            was_compacted: self.was_compacted,
            schema: self.schema_state(),
        }
    }
}

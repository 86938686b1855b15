//! What the node says of itself and of the cluster.

use std::{sync::Arc, time::Instant};

use kelda_proto::{limits, v1};
use prost_types::Timestamp;
use tokio::sync::Mutex;

use crate::{
    broker::{Broker, Error, blocking::run_blocking},
    consensus::CatalogView,
    types::NodeId,
};

/// What the last look at all partitions has found, and when it began.
pub(in crate::broker) type LastScan = Arc<Mutex<Option<(Instant, Scan)>>>;

/// What takes a look at all partitions.
#[derive(Clone)]
pub(in crate::broker) struct Scan {
    node: Option<v1::Node>,
    leaderless_partitions: usize,
}

impl Broker {
    /// Nodes, topics and partitions, as far as this node knows.
    pub fn catalog(&self) -> CatalogView {
        self.shared.catalog.view()
    }

    /// Status of this node, and of the cluster as it sees it.
    pub async fn status(&self) -> Result<v1::GetStatusResponse, Error> {
        // Before the look, so that what it finds is not older.
        let ready = *self.shared.ready.borrow();
        let found = self.scan_partitions().await?;
        let catalog = self.shared.catalog.view();
        let disk = self.disk_status()?;
        let tells_cluster_id = self.shared.tells_cluster_id;
        let cluster_id = tells_cluster_id.then(|| catalog.cluster_id().to_owned());
        Ok(v1::GetStatusResponse {
            cluster_id,
            node: found.node,
            ready,
            catalog_leader_id: self
                .shared
                .catalog
                .group()
                .leader_in_touch()
                .map(|leader| leader.0),
            node_count: count(catalog.nodes().count()),
            topic_count: count(catalog.topic_count()),
            partition_count: count(catalog.partition_count()),
            leaderless_partition_count: count(found.leaderless_partitions),
            storage: Some(v1::StorageStatus {
                used_bytes: disk.used_bytes.cast_signed(),
                free_bytes: disk.free_on_disk(),
                floor_bytes: disk.floor_bytes.cast_signed(),
                writable: self.shared.storage.takes_records(),
                reusable_bytes: disk.reusable_bytes.cast_signed(),
            }),
            limits: Some(self.limits()),
            start_time: Some(timestamp(self.shared.start_time_ms)),
        })
    }

    /// Looks at all partitions. Those who ask meanwhile share the next look: each takes long if there are thousands, and
    /// other calls would wait for it.
    async fn scan_partitions(&self) -> Result<Scan, Error> {
        let came = Instant::now();
        let mut last = Arc::clone(&self.shared.last_scan).lock_owned().await;
        if let Some((begun, found)) = &*last
            && *begun >= came
        {
            return Ok(found.clone());
        }
        let broker = self.clone();
        let scan = move || {
            let begun = Instant::now();
            let found = Scan {
                node: broker.this_node(&broker.shared.catalog.view()),
                leaderless_partitions: broker.leaderless_partitions(),
            };
            // Also if who asked has gone: the next look begins when this one has ended.
            *last = Some((begun, found.clone()));
            found
        };
        run_blocking(scan).await
    }

    /// Partitions that have no leader, as far as this node can tell: those with a replica here know, and of the others
    /// most replicas must be heard of.
    pub(in crate::broker) fn leaderless_partitions(&self) -> usize {
        let directory = self.directory();
        let places = directory
            .topics()
            .flat_map(|handle| handle.topic.partitions.iter().zip(handle.slots()));
        let leaderless = places.filter(|(placed, slot)| match slot {
            Ok(partition) => partition.raft_group.leader_in_touch().is_none(),
            Err(_) => !self.most_others_are_heard(&placed.replicas),
        });
        leaderless.count()
    }

    /// Whether most of these replicas are on other nodes that give signs of life.
    fn most_others_are_heard(&self, replicas: &[NodeId]) -> bool {
        let (me, raft_groups) = (self.node(), &self.shared.raft_groups);
        let heard = replicas
            .iter()
            .filter(|node| **node != me && raft_groups.lives(**node));
        heard.count() * 2 > replicas.len()
    }

    /// Partitions of this node that are quiesced.
    pub(in crate::broker) fn quiesced_partitions(&self) -> usize {
        let directory = self.directory();
        let partitions = directory.partitions();
        partitions
            .filter(|partition| partition.raft_group.is_quiet())
            .count()
    }

    /// Sum of the terms of the partitions that have a replica here.
    pub(in crate::broker) fn partition_terms(&self) -> u64 {
        let directory = self.directory();
        let slots = directory.topics().flat_map(|topic| topic.slots());
        let open = slots.filter_map(|slot| slot.as_ref().ok());
        open.map(|partition| partition.raft_group.term()).sum()
    }

    /// What this broker accepts.
    pub fn limits(&self) -> v1::Limits {
        v1::Limits {
            record_bytes_max: count(limits::RECORD_BYTES_MAX),
            batch_bytes_max: count(limits::BATCH_BYTES_MAX),
            request_bytes_max: count(limits::REQUEST_BYTES_MAX),
            batch_records_max: count(limits::BATCH_RECORDS_MAX),
            record_headers_max: count(limits::RECORD_HEADERS_MAX),
            decompressed_bytes_max: count(limits::DECOMPRESSED_BYTES_MAX),
            partition_sessions_max: count(limits::PARTITION_SESSIONS_MAX),
            zstd_window_bytes_max: count(limits::ZSTD_WINDOW_BYTES_MAX),
            session_bytes_max: i64::try_from(self.shared.raft_groups.session_bytes_max())
                .unwrap_or(i64::MAX),
        }
    }
}

/// A count as the contract has it; none of them comes near its bound.
pub(in crate::broker) fn count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

pub(in crate::broker) fn timestamp(time_ms: i64) -> Timestamp {
    let nanos = time_ms.rem_euclid(1000) * 1_000_000;
    Timestamp {
        seconds: time_ms.div_euclid(1000),
        nanos: i32::try_from(nanos).unwrap_or_default(),
    }
}

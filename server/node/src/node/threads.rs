//! Starts the threads of a node.

use std::{sync::Arc, time::Duration};

use kelda_sys::release_free_pages;
use tokio::{runtime::Handle, time::timeout};

use super::{StartError, VERSION};
use crate::{
    config::Config,
    rpc,
    telemetry::{Thread, on_each_worker, otlp::Export},
};

/// A hung mount may hold the threads of the tier for ever.
const TIER_TIMEOUT: Duration = Duration::from_secs(1);

/// Threads of a node beside those of its connections, its storage and gossip.
pub(super) struct Threads {
    /// Each partition stays on one of them.
    pub(super) raft: Vec<Thread>,
    pub(super) metadata: Thread,
    pub(super) background: Thread,
    pub(super) pulse: Thread,
    /// Only with `--tier`. A stop does not wait for it.
    pub(super) tier: Option<Thread>,
    pub(super) export: Option<Export>,
    /// Tells storage whether the node still exists.
    pub(super) owner: Arc<()>,
}

impl Threads {
    pub(super) fn start(config: &Config) -> Result<Self, StartError> {
        let start = |name| Thread::start(name).map_err(StartError::Thread);
        // The connections to other nodes run on the node's main runtime, whoever calls.
        let raft = (0..config.worker_count()).map(|_| Thread::start_without_sockets("kelda-raft"));
        let raft = raft.collect::<Result<_, _>>().map_err(StartError::Thread)?;
        let tier = config.tier.store.as_ref().map(|_| start("kelda-tier"));
        Ok(Self {
            raft,
            metadata: start("metadata")?,
            background: start("background")?,
            pulse: start("pulse")?,
            tier: tier.transpose()?,
            export: Export::start(config.otlp()?, config.proxies()?, &config.node_id, VERSION)?,
            owner: Arc::default(),
        })
    }

    /// Only its own thread can release the pages that the allocator keeps for it. This reaches `others` and the current runtime too.
    pub(super) async fn release_free_pages(&self, others: &[&Handle]) {
        for thread in self.raft.iter().chain([&self.metadata, &self.background]) {
            thread.on_each_thread(release_free_pages).await;
        }
        if let Some(thread) = &self.tier {
            let _ = timeout(TIER_TIMEOUT, thread.on_each_thread(release_free_pages)).await;
        }
        for runtime in others {
            on_each_worker(runtime, release_free_pages).await;
        }
        on_each_worker(&Handle::current(), release_free_pages).await;
    }

    /// Names the cluster in the export. Without a gossip key its id admits to the cluster, so it is not for dashboards.
    pub(super) fn joined(&self, config: &Config, cluster_id: &str) {
        match &self.export {
            Some(export) if config.broker().tells_cluster_id => export.joined(cluster_id),
            Some(export) => export.joined(&rpc::public_id(cluster_id)),
            None => {}
        }
    }
}

//! Only a leader uploads and reads objects, so a node without the cluster's store hands its tiered partitions over.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kelda_consensus::Groups;
use kelda_machine::catalog::{Catalog, TopicRange};
use kelda_proto::internal::v1::catalog_command::{Command, ReportTier};
use kelda_types::NodeId;
use tokio::{sync::watch, time::sleep};

use super::Tier;
use crate::{directory::Directory, log::Log, maintenance::deleting::logs};

/// If the marker comes or goes for all nodes, they have this long to report it before anything moves.
const PAUSE: Duration = Duration::from_secs(2);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// The nodes that lack the store while a topic needs it and another node has it. Failed requests do not change that.
pub(crate) fn nodes_without_store(catalog: &Catalog) -> BTreeSet<NodeId> {
    if !catalog.tier().nodes.iter().any(|it| it.sees_marker) {
        return BTreeSet::new();
    }
    let nodes = catalog.nodes().map(|node| node.id);
    let mut nodes: BTreeSet<_> = nodes.filter(|id| !has_store(catalog, *id)).collect();
    let mut topics = catalog.topics_from(TopicRange::default());
    if !nodes.is_empty() && !topics.any(|it| it.was_tiered()) {
        nodes.clear();
    }
    nodes
}

fn has_store(catalog: &Catalog, node: NodeId) -> bool {
    catalog.tier_node(node).is_some_and(|it| it.sees_marker)
}

/// Runs until the broker ends.
pub(crate) async fn run(
    tier: Arc<Tier>,
    directory: watch::Receiver<Arc<Directory>>,
    raft_groups: Groups,
) {
    let mut catalog = tier.catalog.watch();
    let lacks_store = |it: &Catalog| nodes_without_store(it).contains(&tier.node);
    while catalog
        .wait_for(|it| lacks_store(it) || correction(&tier, it).is_some())
        .await
        .is_ok()
    {
        let report = correction(&tier, &tier.catalog.view());
        if let Some(report) = report {
            tier.commit(Command::ReportTier(report)).await;
        }
        sleep(PAUSE).await;
        for log in led_logs(&directory) {
            hand_over(&tier, &log, &raft_groups).await;
        }
    }
}

/// A node that has restarted without `--tier` runs no probe, so it withdraws its last report here.
fn correction(tier: &Tier, catalog: &Catalog) -> Option<ReportTier> {
    let known = catalog.tier_node(tier.node)?;
    (known.sees_marker && tier.config.is_none()).then_some(ReportTier {
        node: known.id,
        origin: known.origin,
        marker: 0,
    })
}

fn led_logs(directory: &watch::Receiver<Arc<Directory>>) -> Vec<Arc<Log>> {
    let (directory, mut led) = (directory.borrow().clone(), Vec::new());
    for topic in directory.topics().filter(|it| it.topic.was_tiered()) {
        led.extend(logs(topic).into_iter().filter(|it| it.may_lead()).cloned());
    }
    led
}

async fn hand_over(tier: &Tier, log: &Log, raft_groups: &Groups) {
    let (catalog, raft_group) = (tier.catalog.view(), log.raft_group.group());
    if has_store(&catalog, tier.node) {
        return;
    }
    for next in raft_group.members().voters {
        // A node with a slow link would hand the partition back.
        let is_fit = has_store(&catalog, next) && !raft_groups.is_far(next);
        if is_fit && raft_group.transfer_to(next, HAND_OVER_TIMEOUT).await {
            return;
        }
    }
}

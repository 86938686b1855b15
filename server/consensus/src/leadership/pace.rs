//! Whether a member has so much of the log that it can begin to vote or to lead: what it lacks then holds up all that is
//! committed after it. Bytes and entries do not say how long that takes, so it is measured.

use std::{collections::BTreeSet, time::Duration};

use kelda_types::NodeId;
use openraft::{Instant as _, RaftMetrics, async_runtime::WatchReceiver};
use tokio::time::Instant;

use crate::{Group, TypeConfig};

/// How long a member may take for what it lacks, beside the time that an answer is on its way.
const LACK_MAX: Duration = Duration::from_millis(100);
/// How long an answer may be on its way.
const ANSWER_MAX: Duration = Duration::from_secs(1);

impl Group {
    /// Whether this node leads and all of these have everything that the log has now, or get it at once.
    pub(crate) async fn keep_pace(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let me = *self.raft.node_id();
        let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != me).collect();
        let end = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.replication.is_none() {
                return false;
            }
            metrics.last_log_index
        };
        let have_all = |metrics: &RaftMetrics<TypeConfig>| {
            let matched = metrics.replication.as_ref();
            others.iter().all(|node| {
                let matched = matched.and_then(|matched| matched.get(node)?.as_ref());
                // One that has never answered has nothing, however short the log is.
                matched.is_some_and(|id| Some(id.index) >= end)
            })
        };
        if have_all(&self.raft.metrics().borrow_watched()) {
            return true;
        }
        let asked = Instant::now();
        if self.raft.trigger().heartbeat().await.is_err() {
            return false;
        }
        let have_answered = |metrics: &RaftMetrics<TypeConfig>| {
            let answered = metrics.heartbeat.as_ref();
            others.iter().all(|node| {
                let sent = answered.and_then(|answered| answered.get(node)?.as_ref());
                sent.is_some_and(|sent| sent.elapsed() <= asked.elapsed())
            })
        };
        let answered = self.raft.wait(Some(ANSWER_MAX));
        let answered = answered.metrics(
            |metrics| have_all(metrics) || have_answered(metrics),
            "the members answer",
        );
        match answered.await {
            Ok(metrics) if have_all(&metrics) => return true,
            Ok(_) => {}
            Err(_) => return false,
        }
        let caught_up = self.raft.wait(Some(LACK_MAX));
        let caught_up = caught_up.metrics(have_all, "the members have the log");
        caught_up.await.is_ok()
    }
}

//! Calls of operators that are given up before they are answered.

use std::time::Duration;

use kelda_proto::v1::{RebalanceRequest, TransferLeadershipRequest};
use tokio::time::timeout;

use super::{Stage, stage::TOPIC};
use crate::cluster::operator::service;

/// How long they are waited for, in milliseconds.
const PATIENCE: [u64; 8] = [1, 2, 3, 5, 8, 13, 21, 55];

pub(super) async fn cancel(stage: &mut Stage) {
    let ids = stage.cluster.ids().await;
    let asked = stage.leader().await;
    let mut service = service(&stage.cluster, asked).await;
    stage.workload.mark();
    for (patience, node) in PATIENCE.into_iter().zip(ids.iter().cycle()) {
        let patience = Duration::from_millis(patience);
        let transfer = TransferLeadershipRequest {
            topic: TOPIC.to_owned(),
            partition: 0,
            node_id: *node,
            topic_id: None,
        };
        // Whether it is answered after all does not matter.
        let _ = timeout(patience, service.transfer_leadership(transfer)).await;
        let _ = timeout(patience, service.rebalance(RebalanceRequest {})).await;
    }
    stage.note_gap().await;
    stage.get_on().await;
}

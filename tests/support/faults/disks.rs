//! Data that is not what the node has written.

use tonic::Status;

use super::{Stage, restarts, stage::TOPIC};
use crate::{
    cluster::{Damage, operator},
    wait::eventually,
};

/// The group of partition 0.
const GROUP: u64 = 1;

/// A node that comes back with a directory of before is found out, and joins as a new one.
pub(super) async fn put_back(stage: &mut Stage) {
    let old = stage.leader().await;
    stage.cluster[old].pause();
    let copy = stage.cluster[old].copy();
    stage.cluster[old].resume();
    stage.get_on().await;
    stage.workload.mark();
    stage.cluster[old].kill();
    stage.cluster[old].put_back(&copy);
    stage.cluster[old].start();
    let ended = stage.cluster[old].ended().await;
    let log = stage.cluster[old].log();
    assert!(!ended.success() && log.contains("is an old copy"));
    stage.note_gap().await;
    restarts::begin_anew(stage, old).await;
}

/// A replica that cannot be opened is replaced.
pub(super) async fn damage(stage: &mut Stage) {
    let at = stage.leader().await;
    let before = replaced(stage, at);
    stage.workload.mark();
    stage.cluster[at].kill();
    stage.cluster[at].damage(GROUP, Damage::End);
    stage.cluster[at].start();
    stage.note_gap().await;
    eventually("the damaged replica is replaced", async || {
        (replaced(stage, at) > before).then_some(())
    })
    .await;
    lead(stage, at).await;
}

/// One that cannot be read everywhere is replaced once somebody reads it there.
pub(super) async fn read_error(stage: &mut Stage) {
    let at = stage.leader().await;
    let before = replaced(stage, at);
    stage.workload.mark();
    stage.cluster[at].kill();
    stage.cluster[at].make_unreadable(GROUP);
    stage.cluster[at].start();
    stage.note_gap().await;
    stage.ready().await;
    eventually("the replica is replaced", async || {
        // Only leaders are read. It may have been found out already.
        let _ = transfer(stage, at).await;
        (replaced(stage, at) > before).then_some(())
    })
    .await;
    lead(stage, at).await;
    // Its disk is well again: other data will be in those places.
    stage.cluster[at].kill();
    stage.cluster[at].options.environment.clear();
    stage.cluster[at].start();
}

/// Asks for a node to lead the partition.
async fn transfer(stage: &Stage, at: usize) -> Result<(), Status> {
    let node = stage.cluster.ids().await[at];
    operator::transfer(&stage.cluster, at, TOPIC, node).await
}

/// Waits until a node leads the partition: so it votes again, and the next fault does not hit a group of two.
async fn lead(stage: &Stage, at: usize) {
    eventually("the new replica leads", async || {
        transfer(stage, at).await.ok()
    })
    .await;
}

/// How many damaged replicas a node has replaced.
fn replaced(stage: &Stage, at: usize) -> usize {
    let log = stage.cluster[at].log();
    log.matches("damaged replica was emptied").count()
}

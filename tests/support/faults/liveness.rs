//! Within a minute, every partition whose majority runs must take writes again.

use std::time::{Duration, Instant};

use futures::future::join_all;
use tonic::Status;

use crate::{
    cluster::{Cluster, operator},
    wait::eventually,
    workloads::operations::{GROWING, MOVING},
};

const LIMIT: Duration = Duration::from_secs(60);

/// Until `is_judged`, a checker would take a further record for a violation. So its partitions only need a leader here, and
/// its workload writes. The same always holds for the broker's own topics.
pub(super) async fn check(cluster: &mut Cluster, is_judged: bool) {
    let (began, ids) = (Instant::now(), cluster.ids().await);
    let running = Vec::from_iter((0..ids.len()).filter(|at| cluster[*at].runs()));
    let runs = |id: &u64| running.iter().any(|at| ids[*at] == *id);
    let (asked, node) = (running[0], &cluster.channels()[running[0]]);
    let stuck = loop {
        let all = eventually("partitions are listed", || operator::places(cluster, asked)).await;
        let stuck = join_all(all.iter().map(async |it| {
            let live = it.replica_ids.iter().filter(|id| runs(id)).count();
            // A partition that moves may still need a node that is not listed.
            let is_excused = running.len() < ids.len()
                && (live * 2 <= it.replica_ids.len() || it.topic == MOVING);
            let is_free = is_judged || [MOVING, GROWING].contains(&&*it.topic);
            let count = all.iter().filter(|other| other.topic == it.topic).count();
            let leader = it.leader_id.filter(runs);
            let refusal = match is_free && !it.topic.starts_with("__") {
                _ if is_excused => None,
                true => operator::write(node, &it.topic, it.partition, count, "alive")
                    .await
                    .err(),
                false => leader.is_none().then(|| Status::unavailable("no leader")),
            };
            Some((
                it.topic.clone(),
                it.partition,
                leader,
                refusal?.message().to_owned(),
            ))
        }));
        let stuck = Vec::from_iter(stuck.await.into_iter().flatten());
        if stuck.is_empty() || began.elapsed() > LIMIT {
            break stuck;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    assert!(stuck.is_empty(), "no write within {LIMIT:?}: {stuck:?}");
    if is_judged {
        cluster.create_topic("last", 1, 1).await;
    }
}

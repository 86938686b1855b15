//! The schedule of faults. `planted.sh` shows that it finds three real bugs.

use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::FutureExt as _;
use support::{
    cluster::{Cluster, Options},
    power::Power,
    wait::eventually,
};

use super::{
    admin::{channels, create_table, describe, lead},
    workload::{QUIET_TOPIC, Workload},
};
use crate::tables::fixtures::TOPIC;

const NODES: usize = 3;
/// Passes last, purges follow them soon, and only faults move leaders.
const ARGUMENTS: [&str; 4] = [
    "--compaction-bytes-per-second=2MiB",
    "--retention-interval=100ms",
    "--volume-bytes=4MiB",
    "--rebalance-interval=1h",
];
/// Acknowledged writes of each hot key before a fault, and while it lasts or after it.
const WRITES_BEFORE: usize = 25;
const WRITES_AFTER: usize = 5;

#[derive(Clone, Copy, Debug)]
enum Fault {
    CutPower,
    IsolateLeader,
    /// The followers get its entries, and it gets no answers.
    DeafenLeader,
    KillLeader,
    PauseLeader,
    MoveLeader,
}

/// The first power cut makes all replicas read their bases from the disk. The last one tests all that the others have left.
const SCHEDULE: [Fault; 7] = [
    Fault::CutPower,
    Fault::IsolateLeader,
    Fault::KillLeader,
    Fault::PauseLeader,
    Fault::MoveLeader,
    Fault::DeafenLeader,
    Fault::CutPower,
];

#[ignore = "needs root and Go: make linearizability"]
#[tokio::test]
async fn calls_about_keys_are_linearizable_under_kills_pauses_cut_networks_and_power_cuts() {
    let power = Power::on();
    let options = |options: Options| Options {
        arguments: ARGUMENTS.map(String::from).to_vec(),
        environment: power.environment(&options.name),
        ..options
    };
    let Some(mut cluster) = Cluster::start_apart_with(NODES, options).await else {
        return;
    };
    create_table(&cluster, TOPIC).await;
    create_table(&cluster, QUIET_TOPIC).await;
    let workload = Workload::new(channels(&cluster));
    workload.prepare().await;
    let run = async {
        tokio::select! {
            () = Box::pin(workload.run()) => unreachable!("the clients never stop"),
            () = Box::pin(run_schedule(&mut cluster, &power, &workload)) => {}
        }
    };
    // If the cluster stalls, a violation before that says more than the timeout.
    let ended = AssertUnwindSafe(run).catch_unwind().await;
    workload.history.assert_linearizable(cluster.directory());
    ended.unwrap_or_else(|panic| resume_unwind(panic));
    workload.history.assert_varied();
    println!("passes: {}", workload.passes());
    assert!(workload.passes() >= 2 * SCHEDULE.len());
    let node = &workload.history.nodes[0];
    let state = eventually("the table is described", || describe(node, TOPIC)).await;
    assert!(state.tombstone_horizon > 0, "no tombstone was dropped");
    assert!(!state.has_lost_records);
}

async fn run_schedule(cluster: &mut Cluster, power: &Power, workload: &Workload) {
    for fault in SCHEDULE {
        workload.next_round();
        workload.pass().await;
        workload.progress(WRITES_BEFORE).await;
        let leader = cluster.leader(TOPIC, 0, None).await;
        let (time_ms, name) = (
            workload.history.now_ns() / 1_000_000,
            &cluster[leader].options.name,
        );
        println!("{time_ms} ms: {fault:?} while {name} leads");
        inject(fault, leader, cluster, power, workload).await;
        cluster.ready().await;
        // The old leader has missed writes and passes, and only a leader shows its state.
        lead(cluster, leader).await;
        tokio::join!(
            workload.progress(WRITES_AFTER),
            workload.read_all(),
            workload.pass()
        );
    }
}

async fn inject(
    fault: Fault,
    leader: usize,
    cluster: &mut Cluster,
    power: &Power,
    workload: &Workload,
) {
    let others = [1, 2].map(|step| (leader + step) % NODES);
    match fault {
        Fault::CutPower => {
            assert!(power.cut(cluster.nodes()) > 0, "no write was undone");
            for node in cluster.nodes() {
                node.start();
            }
        }
        Fault::IsolateLeader | Fault::DeafenLeader => {
            for other in others {
                cluster.network().cut(other, leader);
                if matches!(fault, Fault::IsolateLeader) {
                    cluster.network().cut(leader, other);
                }
            }
            replaced(cluster, leader, workload).await;
            workload.probe(leader).await;
            cluster.network().heal();
        }
        Fault::KillLeader => {
            cluster[leader].kill();
            replaced(cluster, leader, workload).await;
            // The second pass purges entries that the killed node lacks.
            workload.pass().await;
            workload.pass().await;
            cluster[leader].start();
        }
        Fault::PauseLeader => {
            cluster[leader].pause();
            replaced(cluster, leader, workload).await;
            // The probes wait in its socket, and race with the news of the election.
            tokio::join!(workload.probe(leader), async {
                workload.progress(1).await;
                cluster[leader].resume();
            });
        }
        Fault::MoveLeader => {
            for other in others {
                lead(cluster, other).await;
                workload.progress(WRITES_AFTER).await;
            }
        }
    }
}

/// Waits until another leader has changed every hot key, so that any answer from the old one's state is stale.
async fn replaced(cluster: &Cluster, old: usize, workload: &Workload) {
    workload.progress(WRITES_AFTER).await;
    cluster.leader(TOPIC, (old + 1) % NODES, Some(old)).await;
}

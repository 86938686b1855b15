//! Nodes that take longer for a vote than its timeout, as those do that are short of CPU time.

use super::ask::{self, TOPIC};
use support::{
    PATIENCE,
    cluster::{Cluster, Options, Ports, operator::settled},
    power::Power,
    wait::eventually_after,
};

/// A candidate waits 1.6 s for a silent voter.
const WRITE_MS: usize = 1800;

#[tokio::test]
async fn nodes_that_are_slow_to_vote_elect_a_leader() {
    let (power, mut cluster) = (Power::on(), Cluster::empty());
    let names = ["node1", "node2", "node3"];
    let nodes = names.map(|name| Options {
        environment: power.environment(name),
        ..Options::new(name, &Ports::cluster())
    });
    cluster.found(nodes.into()).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(&cluster, 0, 3).await;
    cluster.lead(TOPIC, 2).await;

    for name in names {
        power.delay_writes(name, WRITE_MS);
    }
    cluster[2].kill();
    let produce = async || ask::produce_once(cluster[0].address(), "x").await.ok();
    eventually_after(PATIENCE, "the survivors take a record", produce).await;
}

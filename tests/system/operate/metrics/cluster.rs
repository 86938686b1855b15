//! Metrics of what nodes do with each other.

use std::net::SocketAddr;

use super::{SOME_SECONDS, network, of_topic, produce, shows, within};
use support::{
    cluster::{Cluster, operator::settled},
    connect,
    pages::metric,
    record,
    wait::eventually,
};

/// Creates a partition with three replicas, and returns the places of its leader and its followers.
async fn replicated(cluster: &Cluster) -> [usize; 3] {
    cluster.create_topic("orders", 1, 3).await;
    settled(cluster, 0, 3).await;
    let leader = cluster.leader("orders", 0, None).await;
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

fn of_peer(name: &str, at: usize) -> String {
    format!(r#"{name}{{peer="node{}"}}"#, at + 1)
}

/// Produces one record, however many attempts that takes.
async fn append(node: SocketAddr, bytes: usize) {
    let channel = connect(node).await;
    let attempt = async || {
        produce(&channel, vec![record(&"x".repeat(bytes))])
            .await
            .ok()
    };
    eventually("a record is produced", attempt).await;
}

#[tokio::test]
async fn forwarding_a_wrong_clock_and_a_dead_leader_show_at_the_right_nodes() {
    let Some(mut cluster) = Cluster::start_with_clocks(3).await else {
        return;
    };
    let [leader, follower, third] = replicated(&cluster).await;
    let at = cluster.addresses();
    append(at[follower], 500_000).await;
    within(
        at[follower],
        "kelda_forward_duration_seconds_sum",
        SOME_SECONDS,
    )
    .await;
    shows(at[follower], &of_topic("records", "in", "orders"), 1.0).await;
    within(at[follower], &network("peer", "out"), 500e3..).await;
    within(at[third], &network("peer", "in"), 500e3..).await;
    within(at[third], &network("peer", "out"), 1.0..500e3).await;
    within(
        at[third],
        r#"kelda_open_connections{plane="peer"}"#,
        2.0..40.0,
    )
    .await;
    for direction in ["in", "out"] {
        within(at[third], &network("gossip", direction), 1.0..100e3).await;
    }
    within(at[leader], "kelda_produce_records_total", 1.0..).await;
    let again = metric(at[leader], &of_topic("records", "in", "orders")).await;
    assert_eq!(again, None, "a forwarded record counts once");

    cluster.clock(third).jump(5);
    let skew = |peer| of_peer("kelda_clock_skew_seconds", peer);
    within(at[follower], &skew(third), 4.5..5.1).await;
    within(at[follower], &skew(leader), -0.5..0.1).await;
    within(at[third], &skew(follower), -5.5..-4.9).await;

    lose_and_regain_the_leader(&mut cluster).await;
}

async fn lose_and_regain_the_leader(cluster: &mut Cluster) {
    let at = cluster.addresses();
    let dead = cluster.leader("orders", 0, None).await;
    let silences = of_peer("kelda_peer_silences_total", dead);
    let counters = [
        "kelda_elections_total",
        "kelda_leader_changes_total",
        &silences,
    ];
    let survivors = [(dead + 1) % 3, (dead + 2) % 3];
    let mut before = [[0.0; 3]; 3];
    for node in survivors {
        for (value, series) in before[node].iter_mut().zip(counters) {
            *value = within(at[node], series, ..).await;
        }
    }
    cluster[dead].kill();
    let next = cluster.leader("orders", survivors[0], Some(dead)).await;
    let (leader, follower) = (at[next], at[3 - dead - next]);
    for (value, series) in before[next].into_iter().zip(counters) {
        within(leader, series, value + 1.0..value + 10.0).await;
    }
    for (node, led) in [(leader, 1.0), (follower, 0.0)] {
        shows(node, "kelda_silent_nodes", 1.0).await;
        shows(node, "kelda_replicas", 1.0).await;
        shows(node, "kelda_led_partitions", led).await;
        shows(node, "kelda_under_replicated_partitions", led).await;
    }
    let lag = of_peer("kelda_replica_lag_entries", dead);
    let entries = within(leader, &lag, 1.0..).await;
    append(leader, 1).await;
    append(leader, 1).await;
    // An election or a repeated attempt adds an entry.
    within(leader, &lag, entries + 2.0..entries + 6.0).await;

    cluster[dead].start();
    for series in [
        &lag,
        "kelda_under_replicated_partitions",
        "kelda_silent_nodes",
    ] {
        shows(leader, series, 0.0).await;
    }
}

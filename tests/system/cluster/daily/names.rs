//! People read the names of nodes, and programs their ids.

use support::{
    cluster::{Cluster, Options, Ports},
    wait::eventually,
};

use super::{Run, ok, produce};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_errors_and_the_log_call_nodes_by_name() {
    let mut cluster = Cluster::empty();
    cluster
        .found(vec![Options::new("oak", &Ports::cluster())])
        .await;
    cluster.create_topic("orders", 1, 1).await;
    produce(&cluster, 0).await;
    let member = Run::against(
        &cluster,
        "consume orders --group workers --follow --timeout 1m",
    );
    member.prints("one\n").await;
    for (line, text) in [
        ("topic describe orders", "0 oak oak 0 1"),
        ("topic describe orders -o json", r#""leader_id": 1"#),
        ("cluster status", "catalog leader: oak node: oak (id 1,"),
        ("group describe workers", "coordinator: oak"),
        ("group describe workers", " oak 1 0 "),
    ] {
        let printed = ok(&cluster, line).await;
        assert!(printed.contains(text), "{line}: {printed}");
    }
    drop(member);
    let watch = Run::against(&cluster, "cluster watch");
    watch
        .prints("orders is assigned to nodes oak, leader: oak")
        .await;
    Run::against(&cluster, "cluster remove 1")
        .fails(1, "node oak is the last")
        .await;
    Run::against(&cluster, "cluster drain 1")
        .fails(1, "without node oak")
        .await;

    let elm = cluster.join("elm");
    cluster.ready().await;
    watch.prints("node elm (id 2) is").await;
    eventually("a move is logged", async || {
        cluster[0].log().find("old_replica_names=\"oak\"")
    })
    .await;
    cluster[elm].kill();
    eventually("the silence is logged", async || {
        cluster[0].log().find("node=2 node_name=elm")
    })
    .await;
}

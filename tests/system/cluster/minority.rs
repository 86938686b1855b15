//! A node that has lost the others says so, and who asks it for what it cannot do hears why, soon.

use std::{
    net::SocketAddr,
    process::{Output, Stdio},
    time::{Duration, Instant},
};

use kelda_proto::v1::{
    CreateTopicRequest, GetAssignmentPlanRequest, GetStatusRequest, GetTopicRequest,
    ListNodesRequest, TransferLeadershipRequest, cluster_service_client::ClusterServiceClient,
    topic_service_client::TopicServiceClient,
};
use tonic::Status;

use super::ask::{self, TOPIC};
use support::{cluster::Cluster, connect, pages, wait::eventually};

/// A node looks for a leader for five seconds, and then says that there is none. The rest is for a busy machine.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);
/// Less than a look for a leader takes.
const AT_ONCE: Duration = Duration::from_secs(4);
/// By default a command repeats for ten seconds what is refused. The rest is for its start and its end.
const COMMAND_MAX: Duration = Duration::from_secs(12);

/// Checks that a node refuses a call, and in time.
async fn is_refused<T>(call: impl Future<Output = Result<T, Status>>) {
    let started = Instant::now();
    let refused = call.await.map(drop).expect_err("it needs a majority");
    let took = started.elapsed();
    assert!(took < REFUSED_WITHIN, "after {took:?}: {refused:?}");
}

async fn calls_are_refused_soon(address: SocketAddr) {
    let channel = connect(address).await;
    let mut topics = TopicServiceClient::new(channel.clone());
    let mut cluster = ClusterServiceClient::new(channel);
    let create = CreateTopicRequest {
        name: "other".to_owned(),
        ..Default::default()
    };
    let transfer = TransferLeadershipRequest {
        topic: TOPIC.to_owned(),
        partition: 0,
        node_id: 1,
        topic_id: None,
    };
    is_refused(topics.create_topic(create)).await;
    is_refused(ask::produce(address, "refused")).await;
    is_refused(cluster.get_assignment_plan(GetAssignmentPlanRequest::default())).await;
    is_refused(cluster.transfer_leadership(transfer)).await;
}

/// Runs a command of a user against one node with the patience that it has by default, and checks that it ends in time.
async fn run(cluster: &Cluster, node: usize, arguments: &[&str]) -> Output {
    let mut command = cluster[node].options.command();
    command
        .args(arguments)
        .args(["--server", &cluster.addresses()[node].to_string()])
        .stdin(Stdio::null());
    let started = Instant::now();
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = output.await.expect("no panic").expect("the binary starts");
    assert!(started.elapsed() < COMMAND_MAX, "{arguments:?}");
    output
}

fn error(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

async fn commands_end_soon_and_say_why(cluster: &Cluster, left: usize) {
    let created = run(cluster, left, &["topic", "create", "other"]).await;
    assert_eq!(created.status.code(), Some(1));
    assert!(
        error(&created).contains("catalog has no leader"),
        "{}",
        error(&created)
    );
    let consumed = run(cluster, left, &["consume", TOPIC]).await;
    assert_eq!(consumed.status.code(), Some(1));
    assert!(
        error(&consumed).contains("has no leader"),
        "{}",
        error(&consumed)
    );
    let health = run(cluster, left, &["cluster", "health"]).await;
    let text = String::from_utf8_lossy(&health.stdout).into_owned();
    let own = &cluster[left].options.name;
    let silent = text.lines().find(|it| it.starts_with("silent nodes"));
    assert!(
        silent.is_some_and(|it| !it.contains(own.as_str())),
        "it does not call itself silent: {text}"
    );
    assert!(
        text.contains("partitions without a leader:      2"),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_says_so_and_refuses_soon() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 2, 3).await;
    ask::produce(cluster.addresses()[0], "before")
        .await
        .expect("acknowledged");
    let left = cluster.leader(TOPIC, 0, None).await;
    let others = [(left + 1) % 3, (left + 2) % 3];
    for other in others {
        cluster[other].kill();
    }
    let channel = connect(cluster.addresses()[left]).await;
    let mut service = ClusterServiceClient::new(channel.clone());
    let status = eventually("the node has noticed", async || {
        let status = service.clone().get_status(GetStatusRequest {}).await;
        let status = status.ok()?.into_inner();
        (!status.ready).then_some(status)
    })
    .await;
    assert_eq!(status.leaderless_partition_count, 2);
    assert_eq!(status.catalog_leader_id, None);
    let topic = TopicServiceClient::new(channel)
        .get_topic(GetTopicRequest {
            name: TOPIC.to_owned(),
            topic_id: None,
        })
        .await;
    let topic = topic
        .expect("it is known")
        .into_inner()
        .topic
        .expect("given");
    assert!(
        topic.partitions.iter().all(|it| it.leader_id.is_none()),
        "{topic:?}"
    );

    calls_are_refused_soon(cluster.addresses()[left]).await;
    commands_end_soon_and_say_why(&cluster, left).await;
    // By now it has been out of touch for long, and does not look for a leader before it refuses.
    let produce = ask::produce(cluster.addresses()[left], "refused");
    let answer = tokio::time::timeout(AT_ONCE, produce).await;
    answer.expect("at once").expect_err("it needs a majority");

    for other in others {
        cluster[other].start();
    }
    cluster.ready().await;
    let nodes = service
        .list_nodes(ListNodesRequest {})
        .await
        .expect("answered");
    assert_eq!(nodes.into_inner().nodes.len(), 3);
    ask::produce(cluster.addresses()[left], "after")
        .await
        .expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_removed_is_not_ready_any_more() {
    let cluster = Cluster::start(4).await;
    // Of the lowest id: it is the one that asks the others for signs of life.
    let ids = cluster.ids().await;
    let lowest = ids.iter().min().expect("there are some");
    let removed = ids.iter().position(|id| id == lowest).expect("one of them");
    let address = cluster.addresses()[removed];
    cluster.remove_node(removed).await;
    eventually("it is not ready", async || {
        let health = pages::get(address, "/health").await;
        (health.status == 503).then_some(())
    })
    .await;
    let mut service = ClusterServiceClient::new(connect(address).await);
    let status = service.get_status(GetStatusRequest {}).await;
    assert!(!status.expect("it answers").into_inner().ready);
}

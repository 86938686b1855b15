//! Schemas on several nodes, and after crashes.

use std::process::Command;

use kelda_proto::{
    internal::v1::{
        ForwardRequest, forward_response::outcome::Outcome, peer_service_client::PeerServiceClient,
    },
    v1::cluster_service_client::ClusterServiceClient,
};
use support::{
    cluster::{Build, Cluster, channel},
    wait::eventually,
};
use tonic::{Code, Request};

use super::*;

/// Repeats a call as a client would, until its outcome is final.
async fn settled<T, F: Future<Output = Result<T, Status>>>(
    call: impl Fn() -> F,
) -> Result<T, Status> {
    eventually("the outcome is final", || async {
        Some(call().await).filter(|it| !it.as_ref().is_err_and(|it| it.code() == Code::Unavailable))
    })
    .await
}

fn sequenced(sequence: i64, record: v1::LogRecord) -> v1::ProduceRequest {
    let mut request = request(TOPIC, vec![record]);
    request.session = Some(v1::ProducerSession {
        id: "till".to_owned(),
        epoch: 0,
        sequence,
    });
    request
}

async fn in_session(
    channel: &Channel,
    sequence: i64,
    record: v1::LogRecord,
) -> Result<v1::PartitionAck, Status> {
    let request = sequenced(sequence, record);
    Ok(settled(|| produce(channel, request.clone()))
        .await?
        .partitions
        .remove(0))
}

/// Forwards an append to the leader, as a node does that has not heard of the schema.
async fn forward_unchecked(cluster: &Cluster, append: &v1::ProduceRequest) -> Option<Outcome> {
    for (at, address) in cluster.addresses().into_iter().enumerate() {
        let status = ClusterServiceClient::new(channel(address))
            .get_status(v1::GetStatusRequest {})
            .await;
        let to = status.ok()?.into_inner().node?.id;
        let mut request = Request::new(ForwardRequest {
            appends: vec![append.clone()],
            ..Default::default()
        });
        let headers = request.metadata_mut();
        headers.insert("kelda-cluster", cluster[at].cluster_id().parse().ok()?);
        headers.insert("kelda-age", 0.into());
        headers.insert("kelda-from", (to % 3 + 1).into());
        headers.insert("kelda-to", to.into());
        let mut peer = PeerServiceClient::new(channel(cluster[at].peer_address()?));
        let mut response = peer.forward(request).await.ok()?.into_inner();
        let outcome = response.outcomes.pop()?.outcome?;
        if !matches!(outcome, Outcome::Error(_)) {
            return Some(outcome);
        }
    }
    None
}

/// A new cluster raises its protocol version in the background.
async fn add_version(channel: &Channel, schema: &v1::Schema) {
    eventually("the version is added", || async {
        update_schema(channel, TOPIC, schema.clone()).await.ok()
    })
    .await;
}

#[tokio::test]
async fn every_node_validates_recognises_repeats_and_refuses_nothing_by_an_old_version() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let nodes: Vec<_> = cluster.addresses().into_iter().map(channel).collect();
    in_session(&nodes[0], 0, raw("untyped")).await.unwrap();
    add_version(&nodes[1], &order_schema()).await;
    for node in &nodes {
        settled(|| get(node, 1)).await.unwrap();
        assert!(in_session(node, 0, raw("untyped")).await.unwrap().duplicate);
        refused(
            in_session(node, 1, raw(WIDER_ORDER)).await,
            ErrorReason::InvalidRecord,
        );
    }
    let copy = sequenced(1, raw(WIDER_ORDER));
    let late = eventually("the leader answers", || forward_unchecked(&cluster, &copy)).await;
    assert_eq!(late, Outcome::StaleSchema(true));
    eventually("the counts of all nodes add up", || async {
        (counts(&nodes[2]).await[2] >= 3).then_some(())
    })
    .await;

    cluster[2].pause();
    add_version(&nodes[0], &wider("gift")).await;
    assert!(get(&nodes[0], 0).await.unwrap().stats.unwrap().incomplete);
    // The request waits in the socket, so it races with the news of the version.
    let resume = async {
        tokio::task::yield_now().await;
        cluster[2].resume();
    };
    let (produced, ()) = tokio::join!(in_session(&nodes[2], 1, raw(WIDER_ORDER)), resume);
    assert_eq!(produced.unwrap().base_offset, Some(1));
}

#[tokio::test]
async fn versions_outlast_a_crash_a_salvage_and_a_recovery_and_reach_a_new_node_by_snapshot() {
    let mut cluster = Cluster::start(1).await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let first = channel(cluster[0].address());
    for schema in [order_schema(), stricter()] {
        add_version(&first, &schema).await;
    }
    let before = history(&first).await;
    assert_eq!(before.len(), 2);
    let restart = async |cluster: &mut Cluster, at: usize| {
        cluster[at].start();
        cluster.ready().await;
        let node = channel(cluster[at].address());
        assert_eq!(history(&node).await, before);
        refused(
            settled(|| send(&node, order("a", 5))).await,
            ErrorReason::InvalidRecord,
        );
    };
    cluster[0].kill();
    restart(&mut cluster, 0).await;
    for tool in [
        ["cluster", "recover", "--yes"],
        ["storage", "salvage", "--data-dir"],
    ] {
        cluster[0].kill();
        let new = tempfile::tempdir().unwrap();
        let mut command = Command::new(Build::This.path());
        command
            .env("XDG_CONFIG_HOME", cluster.directory())
            .env("KELDA_SERVER", cluster[0].address().to_string());
        command
            .args(tool)
            .arg(cluster[0].directory())
            .arg("--to")
            .arg(new.path());
        let output = command.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        cluster[0].put_back(&new);
        restart(&mut cluster, 0).await;
    }
    // The log of the new directory has none of the commands.
    let at = cluster.join("node2");
    cluster.ready().await;
    cluster[at].terminate().await;
    restart(&mut cluster, at).await;
}

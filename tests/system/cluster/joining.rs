//! Who asks to be taken in is not believed: what it says of itself is checked, it proves the key, and it is given nothing
//! before it has come.

use kelda_proto::{
    internal::v1::{
        CatalogNode, JoinRequest, JoinResponse, peer_service_client::PeerServiceClient,
    },
    v1::{
        CreateTopicRequest, GetTopicRequest, ListNodesRequest, Node, Topic,
        cluster_service_client::ClusterServiceClient, topic_service_client::TopicServiceClient,
    },
};
use tonic::{Code, Status};

use super::{
    ask::{self, TOPIC},
    bootstrap::QUICK,
};
use support::{
    cluster::{Cluster, key_file},
    connect,
    wait::eventually,
};

/// Asks a node to take in another one.
async fn join(cluster: &Cluster, node: CatalogNode) -> Result<JoinResponse, Status> {
    let address = cluster[0].peer_address().expect("of a cluster");
    let mut service = PeerServiceClient::new(connect(address).await);
    let request = JoinRequest {
        node: Some(node),
        ..Default::default()
    };
    Ok(service.join(request).await?.into_inner())
}

fn ghost(name: &str) -> CatalogNode {
    CatalogNode {
        name: name.to_owned(),
        address: "127.0.0.1:1".to_owned(),
        peer_address: format!("{name}.invalid:1"),
        version: "0.1.0".to_owned(),
        protocol: kelda_server::machine::protocol::PROTOCOL,
        ..Default::default()
    }
}

async fn nodes(cluster: &Cluster) -> Vec<Node> {
    let mut service = ClusterServiceClient::new(connect(cluster[0].address()).await);
    let nodes = service.list_nodes(ListNodesRequest {}).await;
    nodes.expect("answered").into_inner().nodes
}

async fn create(
    cluster: &Cluster,
    name: &str,
    partitions: i32,
    replicas: i32,
) -> Result<Topic, Status> {
    let mut service = TopicServiceClient::new(connect(cluster[0].address()).await);
    let request = CreateTopicRequest {
        name: name.to_owned(),
        partition_count: partitions,
        replication_factor: replicas,
        ..Default::default()
    };
    let created = service.create_topic(request).await?.into_inner();
    Ok(created.topic.expect("the topic"))
}

async fn exists(cluster: &Cluster, name: &str) -> bool {
    let mut service = TopicServiceClient::new(connect(cluster[0].address()).await);
    let name = name.to_owned();
    match service
        .get_topic(GetTopicRequest {
            name,
            topic_id: None,
        })
        .await
    {
        Ok(_) => true,
        Err(status) if status.code() == Code::NotFound => false,
        Err(status) => panic!("it is known whether the topic exists: {status:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_never_come_get_no_replicas() {
    let cluster = Cluster::start(1).await;
    for number in 1..=4 {
        let answer = join(&cluster, ghost(&format!("ghost{number}"))).await;
        let answer = answer.expect("answered");
        assert_ne!(answer.node_id, 0, "{answer:?}");
    }
    let refused = create(&cluster, TOPIC, 1, 3)
        .await
        .expect_err("one node is there");
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");
    assert!(!exists(&cluster, TOPIC).await);
    let topic = create(&cluster, TOPIC, 8, 0)
        .await
        .expect("one node is enough");
    let own = nodes(&cluster).await.iter().map(|node| node.id).min();
    for partition in &topic.partitions {
        assert_eq!(partition.leader_id, own, "{partition:?}");
        let replicas: Vec<u64> = partition.replicas.iter().map(|it| it.node_id).collect();
        assert_eq!(replicas, Vec::from_iter(own));
    }
    ask::produce(cluster[0].address(), "to the one that is there")
        .await
        .expect("written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_says_nonsense_of_itself_is_not_taken_in() {
    let cluster = Cluster::start(1).await;
    let long = "x".repeat(3 << 20);
    let nonsense = [
        ghost(""),
        ghost(&long),
        ghost("a\u{1b}[2Jb"),
        CatalogNode {
            peer_address: String::new(),
            ..ghost("a")
        },
        CatalogNode {
            address: "nowhere".to_owned(),
            ..ghost("a")
        },
        CatalogNode {
            version: "1\n2".to_owned(),
            ..ghost("a")
        },
        // As the first release asks.
        CatalogNode {
            protocol: 0,
            ..ghost("a")
        },
    ];
    for node in nonsense {
        let said: String = format!("{node:?}").chars().take(200).collect();
        let answer = join(&cluster, node).await.expect("answered");
        assert_eq!(answer.node_id, 0, "{said}");
        assert!(!answer.refusal.is_empty() && !answer.try_again, "{said}");
    }
    assert_eq!(nodes(&cluster).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_key_or_none_stays_outside() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = |name: &str, key: &str| key_file(&directory, name, &key.repeat(32));
    let (right, wrong) = (file("right", "5e"), file("wrong", "e5"));
    let with = |key| [&QUICK[..], &["--gossip-key-file", key]].concat();
    let mut cluster = Cluster::start_with(&[with(&right), with(&right)]).await;
    let stranger = cluster.join_with("stranger", &with(&wrong));
    let plain = cluster.join_with("plain", &QUICK);
    for (at, reason) in [(stranger, "another key"), (plain, "has none")] {
        eventually("it says why it is not let in", async || {
            cluster[at].log().contains(reason).then_some(())
        })
        .await;
    }
    assert_eq!(nodes(&cluster).await.len(), 2);
    // Nor does one that was in before, and comes back with another key.
    assert!(cluster[1].terminate().await.success());
    cluster[1].options.arguments = with(&wrong).iter().map(ToString::to_string).collect();
    cluster[1].start();
    eventually("it is refused", async || {
        let log = cluster[0].log();
        log.contains("refused a call from another node")
            .then_some(())
    })
    .await;
}

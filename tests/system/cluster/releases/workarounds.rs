//! Release 0.4 uses some requests and texts for a second purpose. They keep that meaning.

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, group_service_client::GroupServiceClient,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};
use support::{
    TestNode,
    cluster::{Build, Cluster, Node, Options, Ports, channel},
    releases::LATEST,
    secure::{Secrets, SecureCluster},
    wait::eventually,
};

fn reason(status: tonic::Status) -> Option<ErrorReason> {
    kelda_client::Error::from(status).reason()
}

fn queue(name: &str) -> v1::CreateGroupRequest {
    let mut request = v1::CreateGroupRequest {
        group: name.to_owned(),
        mode: v1::GroupMode::Queue.into(),
        ..Default::default()
    };
    request.topics.get_or_insert_default().names = vec!["orders".to_owned()];
    request
}

/// `kelda apply` sends this before it lists the topics.
#[tokio::test]
async fn a_node_catches_up_with_the_catalog_before_it_refuses_the_highest_topic_id() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("orders", 1, 3).await;
    support::cluster::operator::settled(&cluster, 0, 3).await;
    let service = TopicServiceClient::new(channel(cluster[0].address()));
    let answers = async |topic: &str, expected| {
        let request = v1::ListOffsetsRequest {
            topic: topic.to_owned(),
            topic_id: Some(u64::MAX),
            position: Some(v1::StartPosition::latest()),
            ..Default::default()
        };
        eventually(&format!("{topic} gets {expected:?}"), || async {
            let status = service.clone().list_offsets(request.clone()).await.err()?;
            (reason(status) == Some(expected)).then_some(())
        })
        .await;
    };
    answers("orders", ErrorReason::TopicReplaced).await;
    answers("kelda", ErrorReason::UnknownTopic).await;
    // A node that answered from its own catalog would not miss the others.
    cluster.nodes()[1..].iter_mut().for_each(Node::kill);
    answers("orders", ErrorReason::NotReady).await;
    answers("kelda", ErrorReason::NotReady).await;
}

/// `kelda apply` checks an update so, and takes TOPIC_EXISTS for a yes.
#[tokio::test]
async fn a_trial_of_an_existing_topic_checks_its_replicas_and_tier_before_its_name() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    for (replication_factor, tiered, fits) in
        [(1, None, true), (3, None, false), (1, Some(true), false)]
    {
        let mut trial = v1::CreateTopicRequest {
            name: "orders".to_owned(),
            partition_count: 1,
            replication_factor,
            validate_only: true,
            ..Default::default()
        };
        trial.config.get_or_insert_default().tiered = tiered;
        let found = reason(node.topics().create_topic(trial).await.unwrap_err());
        assert_eq!(found == Some(ErrorReason::TopicExists), fits, "{found:?}");
    }
}

/// `kelda apply` learns so that no node is too old for a trial of an update.
#[tokio::test]
async fn a_trial_of_an_existing_queue_passes_without_its_mode_and_with_other_topics() {
    let node = TestNode::ephemeral().await;
    let mut groups = GroupServiceClient::new(node.channel.clone());
    groups.create_group(queue("workers")).await.unwrap();
    let mut trial = v1::CreateGroupRequest {
        group: "workers".to_owned(),
        if_not_exists: true,
        validate_only: true,
        ..Default::default()
    };
    trial.topics.get_or_insert_default().names = vec!["other".to_owned()];
    groups.create_group(trial).await.unwrap();
}

mod rolling {
    use super::*;

    /// A node of 0.4 tells the cause only in the error's text, and looks for it there.
    #[ignore = "needs the latest release: make rolling"]
    #[tokio::test]
    async fn old_and_new_nodes_pass_on_each_others_cause_of_a_full_backlog() {
        let (mut cluster, secrets) = (Cluster::empty(), Secrets::generate());
        for (at, build) in [Build::Release(LATEST), Build::This]
            .into_iter()
            .enumerate()
        {
            let seed = cluster.nodes().first().and_then(Node::cluster_address);
            cluster.add(Options {
                build,
                seeds: seed.iter().map(ToString::to_string).collect(),
                arguments: secrets.arguments(),
                ..Options::new(&format!("node{at}"), &Ports::cluster())
            });
            cluster[at].start();
        }
        let mut nodes = SecureCluster { cluster, secrets };
        nodes.ready().await;
        // Each node leads some of the partitions.
        nodes.create_topic("orders", 4, 1).await;
        let mut update = v1::UpdateTopicRequest {
            name: "orders".to_owned(),
            ..Default::default()
        };
        let config = update.config.get_or_insert_default();
        (config.keep_until_settled, config.retention_bytes) = (Some(true), Some(1));
        let mut groups = GroupServiceClient::new(nodes.admin(0));
        groups.create_group(queue("secret")).await.unwrap();
        let mut topics = TopicServiceClient::new(nodes.admin(0));
        topics.update_topic(update).await.unwrap();
        let grants = vec![v1::Permission {
            operation: v1::Operation::Produce.into(),
            resource_kind: v1::ResourceKind::Topic.into(),
            name: "orders".to_owned(),
            prefix: false,
        }];
        let app = nodes.secrets.bearer(&nodes.token("app", grants).await);
        for (at, partition) in (0..4).flat_map(|it| [(0, it), (1, it)]) {
            let request = v1::ProduceRequest {
                topic: "orders".to_owned(),
                partition: Some(partition),
                payload: payload::records(vec![support::record("order")]),
                ..Default::default()
            };
            for (caller, cause) in [
                (nodes.admin(at), "secret"),
                (app.channel(nodes.cluster[at].address()), "of unsettled"),
            ] {
                eventually(cause, || async {
                    let mut service = ProduceServiceClient::new(caller.clone());
                    let refusal = service.produce(request.clone()).await.err()?;
                    refusal.message().contains(cause).then_some(())
                })
                .await;
            }
        }
    }
}

//! A topic whose partitions get no leaders is taken back, also if the node that was creating it is gone. Partitions that are
//! added to a topic stay.

use kelda_client::Error;
use kelda_proto::v1::{
    AddPartitionsRequest, CreateTopicRequest, ErrorReason, ListTopicsRequest, Topic,
    UpdateTopicRequest, topic_service_client::TopicServiceClient,
};

use super::ask::{self, TOPIC};
use support::{
    cluster::Cluster,
    connect,
    wait::{eventually, soon},
};

/// Asks a node for a topic with one replica on each node.
async fn create(cluster: &Cluster, asked: usize) -> Result<(), Error> {
    let request = CreateTopicRequest {
        name: TOPIC.to_owned(),
        partition_count: 3,
        replication_factor: 1,
        ..CreateTopicRequest::default()
    };
    let mut service = TopicServiceClient::new(connect(cluster.addresses()[asked]).await);
    let created = service.create_topic(request).await;
    created.map(|_| ()).map_err(Error::from)
}

/// Names of the topics that a node knows.
async fn topics(cluster: &Cluster, asked: usize) -> Option<Vec<String>> {
    let mut service = TopicServiceClient::new(connect(cluster.addresses()[asked]).await);
    let listed = service.list_topics(ListTopicsRequest::default()).await;
    let topics = listed.ok()?.into_inner().topics;
    Some(topics.into_iter().map(|topic| topic.name).collect())
}

/// Asserts that a topic has so many partitions, each with a leader.
fn assert_led(topic: Option<Topic>, partition_count: usize) {
    let partitions = topic.expect("the answer has a topic").partitions;
    let leaders: Vec<u64> = partitions.iter().filter_map(|it| it.leader_id).collect();
    assert_eq!(leaders.len(), partition_count);
    assert!(!leaders.contains(&0), "{leaders:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_makes_partitions_hears_who_leads_them() {
    let cluster = Cluster::start(3).await;
    for (asked, address) in cluster.addresses().into_iter().enumerate() {
        let mut service = TopicServiceClient::new(connect(address).await);
        for replication_factor in [1, 3] {
            let name = format!("{TOPIC}-{asked}-{replication_factor}");
            let create = CreateTopicRequest {
                name: name.clone(),
                partition_count: 6,
                replication_factor,
                ..CreateTopicRequest::default()
            };
            let created = soon("it is created", service.create_topic(create)).await;
            assert_led(created.expect("created").into_inner().topic, 6);
            let add = AddPartitionsRequest {
                name: name.clone(),
                partition_count: 9,
                topic_id: None,
            };
            let added = soon("they are added", service.add_partitions(add)).await;
            assert_led(added.expect("added").into_inner().topic, 9);
            let update = UpdateTopicRequest {
                name,
                partition_count: 12,
                ..UpdateTopicRequest::default()
            };
            let updated = soon("they are added", service.update_topic(update)).await;
            assert_led(updated.expect("added").into_inner().topic, 12);
        }
    }
}

/// Topics that get more partitions, each by another call.
const GROWING: [&str; 2] = ["added", "updated"];

/// Asks the first node to give each of them six partitions.
async fn grow(cluster: &Cluster) -> [Result<Option<Topic>, Error>; 2] {
    let channel = connect(cluster.addresses()[0]).await;
    let add = AddPartitionsRequest {
        name: GROWING[0].to_owned(),
        partition_count: 6,
        topic_id: None,
    };
    let update = UpdateTopicRequest {
        name: GROWING[1].to_owned(),
        partition_count: 6,
        ..UpdateTopicRequest::default()
    };
    let mut adding = TopicServiceClient::new(channel.clone());
    let mut updating = TopicServiceClient::new(channel);
    let (added, updated) = tokio::join!(
        soon("an answer", adding.add_partitions(add)),
        soon("an answer", updating.update_topic(update)),
    );
    [
        added.map(|it| it.into_inner().topic).map_err(Error::from),
        updated.map(|it| it.into_inner().topic).map_err(Error::from),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn added_partitions_without_leaders_stay_and_are_waited_for_again() {
    let mut cluster = Cluster::start(3).await;
    for name in GROWING {
        cluster.create_topic(name, 3, 1).await;
    }
    // The others do not know yet that it is silent, and give it partitions.
    cluster[2].pause();
    for grown in grow(&cluster).await {
        let refused = grown.expect_err("a new partition has no leader");
        assert_eq!(refused.reason(), Some(ErrorReason::NoLeader), "{refused:?}");
    }
    let mut service = TopicServiceClient::new(connect(cluster.addresses()[0]).await);
    let listed = service.list_topics(ListTopicsRequest::default()).await;
    let topics = listed.expect("listed").into_inner().topics;
    assert!(
        topics.iter().all(|it| it.partition_count == 6),
        "{topics:?}"
    );

    cluster[2].resume();
    for grown in grow(&cluster).await {
        assert_led(grown.expect("they are led now"), 6);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_whose_partitions_get_no_leaders_is_taken_back() {
    let mut cluster = Cluster::start(3).await;
    // The others do not know yet that it is silent, and give it a partition.
    cluster[2].pause();
    let created = soon("it is refused", create(&cluster, 0)).await;
    let refused = created.expect_err("a partition has no leader");
    assert_eq!(refused.reason(), Some(ErrorReason::NoLeader), "{refused:?}");
    assert_eq!(topics(&cluster, 0).await, Some(Vec::new()));
    let produced = ask::produce(cluster.addresses()[0], "to nothing").await;
    let error = Error::from(produced.expect_err("there is no topic"));
    assert_eq!(error.reason(), Some(ErrorReason::UnknownTopic), "{error:?}");

    cluster[2].resume();
    cluster.ready().await;
    soon("it is created", create(&cluster, 0))
        .await
        .expect("all nodes are there");
    for address in cluster.addresses() {
        ask::produce(address, "taken").await.expect("acknowledged");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_taken_back_although_the_node_that_was_creating_it_is_gone() {
    let mut cluster = Cluster::start(3).await;
    cluster[2].pause();
    let is_there = eventually("it is being created", async || {
        let topics = topics(&cluster, 0).await?;
        (!topics.is_empty()).then_some(())
    });
    tokio::select! {
        created = create(&cluster, 1) => panic!("a partition has no leader: {created:?}"),
        () = is_there => {}
    }
    cluster[1].kill();
    cluster[1].start();
    eventually("it is taken back", async || {
        let topics = topics(&cluster, 0).await?;
        topics.is_empty().then_some(())
    })
    .await;
    cluster[2].resume();
}

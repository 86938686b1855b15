//! A broker whose catalog goes on while a call is under way.

use std::pin::pin;

use kelda_consensus::{self as consensus, Reply};
use kelda_proto::internal::v1::catalog_command::{
    AddPartitions, Command, CreateTopic, DeleteTopic, OpenTopic,
};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId};
use prost::Message as _;

use super::{
    testing::{TOPIC, broker, commit, create, on, proof},
    *,
};

fn delete(topic_id: u64) -> Command {
    Command::DeleteTopic(DeleteTopic {
        name: TOPIC.to_owned(),
        topic_id,
        only_unopened: false,
        deleter: 0,
    })
}

#[tokio::test]
async fn the_group_of_a_deleted_topic_leaves_nobody_out_of_that_of_the_new_one() {
    let (broker, mut tasks) = broker().await;
    let created = broker.topics.change(TOPIC, create(on(1))).await;
    created.expect("carried out");
    let other = NodeId(2);
    let left = broker
        .placement
        .left_out_here(RaftGroupId(1), other, false)
        .await;
    assert!(left.is_some(), "it is led here, and never had another node");
    // Nobody carries out what comes now: its directory stays behind the catalog.
    tasks.shutdown().await;
    let catalog = &broker.catalog;
    commit(catalog, delete(1)).await;
    commit(catalog, create(on(1))).await;
    let left = broker
        .placement
        .left_out_here(RaftGroupId(2), other, false)
        .await;
    assert_eq!(left, None, "the other node may have the only records");
}

#[tokio::test]
async fn a_repeated_call_waits_for_leaders_whatever_others_add_meanwhile() {
    let (broker, _tasks) = broker().await;
    let created = broker.topics.change(TOPIC, create(on(2))).await;
    created.expect("carried out");
    let before = Arc::clone(
        &broker
            .lookup
            .directory()
            .topic(TOPIC)
            .expect("created")
            .topic,
    );
    let add = AddPartitions {
        name: TOPIC.to_owned(),
        topic_id: before.id.0,
        partition_count_before: 1,
        partitions: on(1),
    };
    let added = broker
        .topics
        .change(TOPIC, Command::AddPartitions(add))
        .await;
    added.expect("carried out");
    let repeated = pin!(broker.topics.wait_for_added(&before, true));
    assert!(
        futures::poll!(repeated).is_pending(),
        "nobody leads the first"
    );
    let added = broker.topics.wait_for_added(&before, false).await;
    added.expect("this node leads the second");
}

#[tokio::test]
async fn partitions_of_a_deleted_topic_are_not_taken_for_those_of_the_new_one() {
    let (broker, _tasks) = broker().await;
    let created = broker.topics.change(TOPIC, create(on(1))).await;
    created.expect("carried out");
    let before = Arc::clone(
        &broker
            .lookup
            .directory()
            .topic(TOPIC)
            .expect("created")
            .topic,
    );
    for command in [delete(before.id.0), create(on(1))] {
        let changed = broker.topics.change(TOPIC, command).await;
        changed.expect("carried out");
    }
    let gone = broker.topics.wait_for_added(&before, true).await;
    assert!(matches!(gone, Err(Error::UnknownTopic { .. })), "{gone:?}");
}

#[tokio::test]
async fn a_third_machine_is_opened_found_described_and_deleted_as_a_log_is() {
    let (broker, _tasks) = broker().await;
    let create = CreateTopic {
        name: TOPIC.to_owned(),
        partitions: on(1),
        config: None,
        machine: partition::COUNTER,
        schema: None,
    };
    let open = OpenTopic {
        name: TOPIC.to_owned(),
        topic_id: 1,
    };
    for command in [Command::CreateTopic(create), Command::OpenTopic(open)] {
        broker
            .topics
            .change(TOPIC, command)
            .await
            .expect("carried out");
    }
    let place = broker
        .topics
        .router()
        .place_of(TOPIC, None, PartitionNumber(0))
        .await;
    let Ok(route::Place::Here(partition)) = place else {
        panic!("this node leads it");
    };
    let command = consensus::Command {
        header: "one more".into(),
        parts: Vec::new(),
        trace: Default::default(),
    };
    let proposal = partition
        .raft_group
        .propose(command)
        .await
        .expect("proposed");
    let one = Reply::Encoded(1_u64.encode_to_vec().into());
    assert_eq!(proposal.wait().await, Ok(one));
    let count = partition.machine::<watch::Receiver<u64>>();
    assert_eq!(*count.expect("a counter").borrow(), 1);

    let topic = broker
        .topics
        .get_topic(&proof(TOPIC), None)
        .await
        .expect("described");
    assert_eq!(topic.partitions[0].leader_id, Some(1));
    assert_eq!(topic.partitions[0].end_offset, None);
    let readers = broker.reader.readers(&proof(TOPIC), None, &[], true).await;
    assert!(matches!(readers, Err(Error::InvalidFields(_))));
    broker
        .topics
        .delete_topic(&proof(TOPIC), None)
        .await
        .expect("deleted");
}

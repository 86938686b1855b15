//! A broker that is a cluster by itself, in memory, whose catalog goes on while a call is under way.

use std::{pin::pin, sync::atomic::Ordering};

use kelda_proto::internal::v1::{
    CatalogCommand, MachineKind, ReplicaSet,
    catalog_command::{
        AddPartitions, Command, CreateTopic, DeleteTopic, OpenTopic, RaiseProtocol, RegisterNode,
    },
};
use prost::Message as _;
use tokio::task::JoinSet;

use super::*;
use crate::{
    consensus::{self, Reply},
    machine::protocol::PROTOCOL,
    peers::Peers,
    storage::{self, Hooks},
    types::{NodeId, PartitionNumber, RaftGroupId},
};

pub(crate) const TOPIC: &str = "orders";

/// Any permission on a name.
pub(crate) fn proof<P: may::OnName>(name: &str) -> Proof<P> {
    Proof::own(name)
}

/// Number of reads of a topic's slots since the last call.
pub(crate) fn slot_reads(broker: &Broker, topic: &str) -> usize {
    let directory = broker.lookup.directory();
    let handle = directory.topic(topic).expect("it was created");
    handle.slot_reads.swap(0, Ordering::Relaxed)
}

/// A broker with its background tasks. Its catalog has a second node, which never comes.
async fn broker() -> (Broker, JoinSet<()>) {
    let storage = Storage::open(storage::Config::in_memory(), Hooks::default());
    let storage = storage.expect("a new store opens");
    let raft_groups = Groups::new(storage.clone(), Peers::alone());
    let catalog = raft_groups.open_catalog(false).await;
    let catalog = catalog.expect("a new catalog opens");
    // The first is given an id and comes, the second only has one.
    for id in [0, 1, 0] {
        let register = RegisterNode {
            id,
            name: "node".to_owned(),
            address: "host:1".to_owned(),
            protocol: PROTOCOL,
            ..RegisterNode::default()
        };
        commit(&catalog, Command::RegisterNode(register)).await;
    }
    commit(
        &catalog,
        Command::RaiseProtocol(RaiseProtocol { protocol: PROTOCOL }),
    )
    .await;
    let thread = Handle::current();
    let resources = Resources {
        authenticator: None,
        storage,
        raft_groups,
        catalog,
        metrics: Metrics::new("test"),
        liveness: None,
        start_time_ms: 0,
        threads: Threads {
            metadata: thread.clone(),
            background: thread,
        },
        config: Config::default(),
    };
    Broker::start(resources).await
}

/// The same with a topic that it serves.
pub(crate) async fn broker_with_partitions(count: usize) -> (Broker, JoinSet<()>) {
    let (broker, tasks) = broker().await;
    let open = OpenTopic {
        name: TOPIC.to_owned(),
        topic_id: 1,
    };
    let all = (0..count).flat_map(|_| on(1)).collect();
    for command in [create(all), Command::OpenTopic(open)] {
        let changed = broker.topics.change(TOPIC, command).await;
        changed.expect("carried out");
    }
    (broker, tasks)
}

/// Changes the catalog, and does not wait until a broker has carried that out.
async fn commit(catalog: &CatalogGroup, command: Command) {
    let command = CatalogCommand {
        time_ms: 0,
        command: Some(command),
    };
    let changed = catalog.change(&command).await;
    changed.expect("this node leads the catalog");
}

/// A partition on a node.
fn on(node: u64) -> Vec<ReplicaSet> {
    vec![ReplicaSet { nodes: vec![node] }]
}

fn create(partitions: Vec<ReplicaSet>) -> Command {
    Command::CreateTopic(CreateTopic {
        name: TOPIC.to_owned(),
        partitions,
        config: None,
        machine: MachineKind::Log.into(),
        schema: None,
    })
}

fn delete(topic_id: u64) -> Command {
    Command::DeleteTopic(DeleteTopic {
        name: TOPIC.to_owned(),
        topic_id,
        only_unopened: false,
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

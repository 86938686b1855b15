//! A broker for the tests of this crate and of those above it: a cluster by itself, in memory.

use std::sync::atomic::Ordering;

use kelda_consensus::peers::Peers;
use kelda_machine::protocol::PROTOCOL;
use kelda_proto::internal::v1::{
    CatalogCommand, MachineKind, ReplicaSet,
    catalog_command::{Command, CreateTopic, OpenTopic, RaiseProtocol, RegisterNode},
};
use kelda_storage::{self as storage, Hooks};
use tokio::task::JoinSet;

use super::*;

/// The topic of [`broker_with_partitions`].
pub const TOPIC: &str = "orders";

/// Any permission on a name.
pub fn proof<P: may::OnName>(name: &str) -> Proof<P> {
    Proof::own(name)
}

/// Number of reads of a topic's slots since the last call.
pub fn slot_reads(broker: &Broker, topic: &str) -> usize {
    let directory = broker.lookup.directory();
    let handle = directory.topic(topic).expect("it was created");
    handle.slot_reads.swap(0, Ordering::Relaxed)
}

/// Without a catalog, Raft groups take only the commands of the first protocol.
pub(crate) async fn found_catalog(raft_groups: &Groups) -> CatalogGroup {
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
    catalog
}

/// A broker with its background tasks. Its catalog has a second node, which never comes.
pub(crate) async fn broker() -> (Broker, JoinSet<()>) {
    let storage = Storage::open(storage::Config::in_memory(), Hooks::default());
    let storage = storage.expect("a new store opens");
    let raft_groups = Groups::new(storage.clone(), Peers::alone());
    let catalog = found_catalog(&raft_groups).await;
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
pub async fn broker_with_partitions(count: usize) -> (Broker, JoinSet<()>) {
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

/// The Raft groups of a node alone, whose commits end only while nobody holds the lock.
#[cfg(test)]
pub(crate) fn raft_groups_with_gate() -> (Groups, Arc<tokio::sync::Mutex<()>>) {
    let gate = Arc::new(tokio::sync::Mutex::new(()));
    let commits = Arc::clone(&gate);
    let hooks = Hooks {
        on_commit: Arc::new(move |_| drop(commits.blocking_lock())),
        ..Hooks::default()
    };
    let storage = Storage::open(storage::Config::in_memory(), hooks).expect("a new store opens");
    (Groups::new(storage, Peers::alone()), gate)
}

/// Changes the catalog, and does not wait until a broker has carried that out.
pub(crate) async fn commit(catalog: &CatalogGroup, command: Command) {
    let command = CatalogCommand {
        time_ms: 0,
        command: Some(command),
    };
    let changed = catalog.change(&command).await;
    changed.expect("this node leads the catalog");
}

/// A partition on a node.
pub(crate) fn on(node: u64) -> Vec<ReplicaSet> {
    vec![ReplicaSet { nodes: vec![node] }]
}

pub(crate) fn create(partitions: Vec<ReplicaSet>) -> Command {
    Command::CreateTopic(CreateTopic {
        name: TOPIC.to_owned(),
        partitions,
        config: None,
        machine: MachineKind::Log.into(),
        schema: None,
    })
}

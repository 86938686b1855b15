//! A member that copies a log over a slow network: while it lacks much it neither votes nor leads, since all that is
//! committed would wait for it. And it is sent entries without waiting for its answers.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use kelda_proto::internal::v1::{
    BatchHeader, CatalogCommand, PartitionCommand,
    catalog_command::{self, RegisterNode},
    partition_command::{Append, Command as Kind},
};
use kelda_server::{
    consensus::{Command, Groups, Members, PartitionGroup, Proposal, Reply},
    machine::protocol::PROTOCOL,
    middleware::{Keys, PeerIdentity, PeerRates},
    peers::{AddressBook, Peers},
    rpc,
    storage::{Config, Hooks, Part, Storage},
    telemetry::Metrics,
    types::{NodeId, RaftGroupId},
};
use tokio::{sync::watch, time::sleep};

use support::{
    PATIENCE,
    cluster::{Direction, Proxy},
    wait::{eventually, soon},
};

const CLUSTER: &str = "cluster";
const GROUP: RaftGroupId = RaftGroupId(1);
const LEADER: NodeId = NodeId(1);
const NEW: NodeId = NodeId(2);
const ENTRIES: usize = 60;
const ENTRY_BYTES: usize = 1 << 20;

/// Lets nodes hear of each other while they have nothing to say.
pub(super) async fn keep_pulse(groups: &Groups, nodes: &[NodeId]) {
    let catalog = groups.open_catalog(false).await.expect("opened");
    for node in nodes {
        let register = RegisterNode {
            name: node.to_string(),
            address: format!("127.0.0.1:{node}"),
            protocol: PROTOCOL,
            token: node.to_string(),
            ..RegisterNode::default()
        };
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(catalog_command::Command::RegisterNode(register)),
        };
        let proposed = catalog.group().propose(Command::catalog(&command)).await;
        let applied = soon("a node is registered", proposed.expect("it leads").wait());
        let reply = applied.await.expect("applied");
        assert!(matches!(reply, Reply::Catalog(Ok(_))), "{reply:?}");
    }
    tokio::spawn(groups.clone().keep_pulse(catalog));
}

/// A node that has nothing but groups.
pub(super) struct Node {
    pub(super) groups: Groups,
    pub(super) address: SocketAddr,
    pub(super) storage: Storage,
    _server: rpc::Server,
}

pub(super) fn node(id: NodeId, book: watch::Receiver<AddressBook>) -> Node {
    node_in(None, id, book)
}

pub(super) fn node_in(
    directory: Option<&Path>,
    id: NodeId,
    book: watch::Receiver<AddressBook>,
) -> Node {
    let config = Config {
        data_dir: directory.map(Path::to_owned),
        free_floor_bytes: 0,
        tail_bytes: 1 << 20,
        cache_bytes: 1 << 20,
        volume_bytes: 16 << 20,
        allows_damage: false,
    };
    let storage = Storage::open(config, Hooks::default()).expect("opened");
    let metrics = Metrics::new("test");
    let peers = Peers::new(
        (CLUSTER.to_owned(), Keys::default()),
        id,
        book,
        Arc::clone(&metrics),
    );
    let groups = Groups::new(storage.clone(), peers);
    let listener = rpc::Listener::bind(SocketAddr::from(([127, 0, 0, 1], 0)), "--port");
    let listener = listener.expect("a port");
    let address = listener.address();
    let identity = PeerIdentity {
        cluster_id: CLUSTER.to_owned(),
        node: id,
        known: Arc::new(|_| true),
        keys: Keys::default(),
        others: watch::Sender::default(),
    };
    let api = rpc::PeerApi::new(groups.clone());
    let unlimited = PeerRates {
        messages: u64::MAX,
        bytes: u64::MAX,
    };
    let server = rpc::Server::start_peers(listener, api, identity, (unlimited, 1), metrics);
    Node {
        groups,
        address,
        storage,
        _server: server.expect("started"),
    }
}

async fn append(partition: &PartitionGroup) {
    let proposal = propose(partition, ENTRY_BYTES).await;
    let applied = soon("it is committed", proposal.wait()).await;
    applied.expect("applied");
}

async fn propose(partition: &PartitionGroup, bytes: usize) -> Proposal {
    let append = Append {
        append_time_ms: 1,
        batches: vec![BatchHeader {
            record_count: 1,
            ..BatchHeader::default()
        }],
        ..Append::default()
    };
    let command = PartitionCommand {
        command: Some(Kind::Append(append)),
    };
    let bytes = vec![7; bytes];
    let part = Part {
        crc32c: kelda_proto::batch::crc32c(&bytes),
        bytes: bytes.into(),
    };
    let proposal = partition.propose(&command, vec![part]).await;
    proposal.expect("it leads")
}

#[tokio::test]
async fn a_follower_gets_further_entries_before_it_has_answered_the_first() {
    let (book, addresses) = watch::channel(AddressBook::default());
    let (old, new) = (node(LEADER, addresses.clone()), node(NEW, addresses));
    let link = Proxy::start(new.address).await;
    let entry = |id, address: SocketAddr| (id, String::new(), address.to_string());
    book.send_replace(AddressBook::new([
        entry(LEADER, old.address),
        entry(NEW, link.address()),
    ]));
    let partition = old.groups.open_partition(GROUP, &[LEADER]).await;
    let (partition, copy) = (
        partition.expect("opened"),
        new.groups.open_partition(GROUP, &[]),
    );
    let copy = copy.await.expect("opened");
    keep_pulse(&old.groups, &[LEADER, NEW]).await;
    // This opens the lane of large appends, which takes an answer.
    let opening = propose(&partition, 100 << 10).await;
    opening.wait().await.expect("applied");
    // A learner, so that the leader commits without its answers.
    let wanted = Members {
        voters: [LEADER].into(),
        learners: [NEW].into(),
        ..Members::default()
    };
    let leader = partition.group();
    let end = eventually("it has the log", async || {
        let _ = leader.approach(&wanted).await;
        let (end, matched) = leader.replication()?;
        (matched.get(&NEW) == Some(&Some(end))).then_some(end)
    });
    let end = end.await;
    link.set(Direction::default(), Direction::CUT);
    // Together they fit the window of HTTP/2, which opens no more.
    for count in 1..=3 {
        append(&partition).await;
        eventually("it has the entry", async || {
            let last = copy.store().load().await.expect("loaded").last?;
            (last.index.0 == end.0 + count).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_votes_once_it_lacks_nothing_that_others_would_wait_for() {
    let (book, addresses) = watch::channel(AddressBook::default());
    let (old, new) = (node(LEADER, addresses.clone()), node(NEW, addresses));
    let slow = Proxy::start(new.address).await;
    let entry = |id, address: SocketAddr| (id, String::new(), address.to_string());
    book.send_replace(AddressBook::new([
        entry(LEADER, old.address),
        entry(NEW, slow.address()),
    ]));
    let partition = old.groups.open_partition(GROUP, &[LEADER]).await;
    let partition = partition.expect("opened");
    keep_pulse(&old.groups, &[LEADER, NEW]).await;
    for _ in 0..ENTRIES {
        append(&partition).await;
    }
    // A few MB a second.
    let delay = Direction::delayed(Duration::from_millis(100));
    slow.set(delay, Direction::default());
    let copy = new.groups.open_partition(GROUP, &[]).await.expect("opened");
    let wanted = Members {
        voters: [LEADER, NEW].into(),
        ..Members::default()
    };
    let leader = partition.group();
    eventually("it votes", async || {
        if leader.members().voters.contains(&NEW) {
            return Some(());
        }
        // Each step may be made again.
        let _ = leader.approach(&wanted).await;
        sleep(Duration::from_millis(50)).await;
        None
    })
    .await;
    let (end, matched) = leader.replication().expect("it leads");
    let lacks = end.0 - matched[&NEW].map_or(0, |matched| matched.0);
    assert!(lacks < 5, "it lacks {lacks} MB");
    append(&partition).await;
    for opened in [&copy, &partition] {
        tokio::time::timeout(PATIENCE, opened.group().stop())
            .await
            .expect("it stops");
    }
}

//! A member that sends more than its caps allow waits; its votes and heartbeats, and the other members, do not.

use std::time::{Duration, Instant};

use futures::{StreamExt as _, future::join_all, stream};
use kelda_proto::internal::v1::{
    ForwardRequest, RaftRequest, RaftResponse, ReadEachRequest, ReadRequest, ReplicatedEntry,
    TrimRequest,
    peer_service_client::PeerServiceClient,
    raft_request::{AppendRequest, Message, Pulse, SnapshotRequest, VoteRequest},
};
use tonic::{Request, Streaming, metadata::MetadataMap, transport::Channel};

use support::{
    cluster::{Cluster, operator},
    connect,
    pages::metric,
    wait::soon,
};

/// The lowest that may be set.
const CAPS: [&str; 2] = [
    "--peer-messages-per-second=100",
    "--peer-bytes-per-second=16MiB",
];

/// A connection to a node in the name of another.
struct Member {
    service: PeerServiceClient<Channel>,
    headers: MetadataMap,
}

impl Member {
    async fn new(cluster: &Cluster, from: usize, to: usize) -> Self {
        let nodes = operator::nodes(cluster, to).await.expect("it is ready");
        let mut headers = MetadataMap::new();
        headers.insert(
            "kelda-cluster",
            cluster[to].cluster_id().parse().expect("text"),
        );
        headers.insert("kelda-age", 0.into());
        for (header, at) in [("kelda-from", from), ("kelda-to", to)] {
            let name = format!("node{}", at + 1);
            let node = nodes.iter().find(|node| node.name == name);
            headers.insert(header, node.expect("it has joined").id.into());
        }
        let address = cluster[to].peer_address().expect("it has others");
        let service = PeerServiceClient::new(connect(address).await);
        Self { service, headers }
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        *request.metadata_mut() = self.headers.clone();
        request
    }

    /// Opens a lane with copies of a message to a Raft group that does not exist.
    async fn lane(&self, message: Message, count: usize) -> Streaming<RaftResponse> {
        let message = RaftRequest {
            group: 999,
            message: Some(message),
            ..Default::default()
        };
        let request = self.request(stream::repeat(message).take(count));
        let opened = self.service.clone().raft(request).await;
        opened.expect("it is a member").into_inner()
    }

    /// The same, and waits for all answers.
    async fn send(&self, message: Message, count: usize) {
        let answers = self.lane(message, count).await;
        let answers = answers.map(|answer| answer.expect("nothing is refused"));
        assert_eq!(soon("all answers", answers.count()).await, count);
    }

    /// Makes each of the four forwarded calls.
    async fn forward(&self) {
        let mut service = self.service.clone();
        let forward = self.request(ForwardRequest::default());
        service.forward(forward).await.expect("answered");
        let read = self.request(ReadRequest::default());
        service.read(read).await.expect("answered");
        let each = self.request(ReadEachRequest::default());
        service.read_each(each).await.expect("answered");
        let trim = self.request(TrimRequest::default());
        service.trim(trim).await.expect("answered");
    }
}

fn append(bytes: usize) -> Message {
    let entry = ReplicatedEntry {
        header: vec![0; bytes].into(),
        ..Default::default()
    };
    Message::Append(AppendRequest {
        entries: vec![entry],
        ..Default::default()
    })
}

/// Floods two nodes until the result is dropped, and asserts that heartbeats and votes of the same member pass.
async fn flood(connections: [&Member; 2]) -> Vec<Streaming<RaftResponse>> {
    let lanes = connections.iter().cycle().take(40);
    let lanes = join_all(lanes.map(|member| member.lane(append(1), 400))).await;
    for message in [
        Message::Append(AppendRequest::default()),
        Message::Vote(VoteRequest::default()),
    ] {
        connections[0].send(message, 250).await;
    }
    lanes
}

async fn assert_takes_two_seconds(what: &str, work: impl Future) {
    let started = Instant::now();
    soon(what, work).await;
    assert!(started.elapsed() >= Duration::from_secs(2), "{what}");
}

/// The highest terms of the catalog and of the partition.
async fn terms(cluster: &Cluster) -> [u64; 2] {
    let mut terms = [0; 2];
    for address in cluster.addresses() {
        for (term, series) in terms
            .iter_mut()
            .zip(["kelda_catalog_term", "kelda_partition_terms"])
        {
            let known = metric(address, series).await.expect("every node has it");
            *term = (known as u64).max(*term);
        }
    }
    terms
}

#[tokio::test]
async fn a_member_that_floods_its_bulk_lanes_is_slowed_and_no_heartbeat_or_leader_is_lost() {
    let cluster = Cluster::start_with(&[CAPS; 3]).await;
    cluster.create_topic("orders", 1, 3).await;
    operator::at_rest(&cluster, 0).await;
    let leader = cluster.leader("orders", 0, None).await;
    let [one, other] = [1, 2].map(|step| (leader + step) % 3);
    let before = terms(&cluster).await;
    let member = async |from, to| Member::new(&cluster, from, to).await;

    // For more than a minute, whatever shares the leader's cap for bulk gets 5 messages a second.
    let flooding = [member(leader, one).await, member(leader, other).await];
    let _flood = flood([&flooding[0], &flooding[1]]).await;

    // Each pair of nodes has caps of its own: a second's worth passes at once, and two more take their time.
    let pairs = [(one, other), (other, one), (one, leader), (other, leader)];
    let pairs = join_all(pairs.map(|(from, to)| member(from, to))).await;
    let snapshot = Message::Snapshot(SnapshotRequest::default());
    tokio::join!(
        assert_takes_two_seconds("appends", pairs[0].send(append(1), 304)),
        assert_takes_two_seconds("snapshots", pairs[1].send(snapshot, 304)),
        assert_takes_two_seconds("bytes", pairs[2].send(append(1 << 20), 50)),
        assert_takes_two_seconds("calls", join_all((0..76).map(|_| pairs[3].forward()))),
    );
    let waited = metric(
        cluster.addresses()[one],
        "kelda_peer_throttled_seconds_total",
    )
    .await;
    assert!(waited > Some(0.0));

    // A follower floods the leader and the other follower, which keeps its own cap at the leader.
    let _flood = flood([&pairs[2], &pairs[0]]).await;
    assert_takes_two_seconds("beside a follower's flood", pairs[3].send(append(1), 304)).await;
    assert_eq!(terms(&cluster).await, before, "there was an election");

    // Last, since these look as if the leader had restarted.
    flooding[0]
        .send(Message::Pulse(Pulse::default()), 250)
        .await;
}

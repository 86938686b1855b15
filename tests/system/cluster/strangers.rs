//! What comes to the Raft port from where it must not come: it is refused before it reaches a group, and changes no
//! term.

use std::net::SocketAddr;

use kelda_proto::{
    internal::v1::{
        LogId, RaftRequest, RaftResponse, ReplicatedEntry, Snapshot, Vote,
        peer_service_client::PeerServiceClient,
        raft_request::{
            AppendRequest, Lead, Message, SnapshotRequest, TransferRequest, VoteRequest,
        },
        raft_response, replicated_entry,
    },
    v1::{GetStatusRequest, cluster_service_client::ClusterServiceClient},
};
use tonic::{Code, Request, Status};

use super::ask::{self, TOPIC};
use support::{
    cluster::Cluster,
    connect, pages,
    wait::{eventually, soon},
};

/// The group of the only partition.
const GROUP: u64 = 1;

/// A term that deposes every leader.
const HIGH: u64 = 1_000_000;

/// What a caller says of itself.
#[derive(Clone, Debug)]
struct Caller {
    cluster: String,
    from: u64,
    to: u64,
}

impl Caller {
    /// Says something to a group, on a lane of its own.
    async fn say(
        &self,
        address: SocketAddr,
        group: u64,
        message: Message,
    ) -> Result<raft_response::Message, Status> {
        let message = RaftRequest {
            call: 7,
            group,
            message: Some(message),
            ..RaftRequest::default()
        };
        let mut request = Request::new(tokio_stream::iter([message]));
        let headers = request.metadata_mut();
        headers.insert("kelda-cluster", self.cluster.parse().expect("text"));
        headers.insert("kelda-age", 0.into());
        headers.insert("kelda-from", self.from.into());
        headers.insert("kelda-to", self.to.into());
        let mut service = PeerServiceClient::new(connect(address).await);
        let mut answers = service.raft(request).await?.into_inner();
        let answer = soon("an answer", answers.message()).await?;
        let RaftResponse { call, message, .. } = answer.expect("an answer to each request");
        assert_eq!(call, 7);
        Ok(message.expect("an answer says something"))
    }
}

fn vote(term: u64, node: u64, committed: bool) -> Option<Vote> {
    Some(Vote {
        term,
        node,
        committed,
    })
}

/// Everything that could make a group follow `node` in a term.
fn messages(term: u64, node: u64) -> Vec<Message> {
    messages_with(term, node, HIGH)
}

/// The same, about an entry at `index`.
fn messages_with(term: u64, node: u64, index: u64) -> Vec<Message> {
    let last = Some(LogId { term, node, index });
    let candidate = VoteRequest {
        vote: vote(term, node, false),
        last,
        leadership_transfer: true,
    };
    let leader = vote(term, node, true);
    vec![
        Message::Vote(candidate),
        Message::PreVote(candidate),
        Message::Append(AppendRequest {
            vote: leader,
            previous: None,
            entries: Vec::new(),
            commit: last,
            ..Default::default()
        }),
        Message::Snapshot(SnapshotRequest {
            vote: leader,
            snapshot: Some(Snapshot {
                last,
                ..Default::default()
            }),
        }),
        Message::Transfer(TransferRequest {
            vote: leader,
            to: node,
            last,
        }),
    ]
}

/// Three nodes, the Raft port of one of them, and what an honest caller says to it.
async fn cluster() -> (Cluster, SocketAddr, Caller) {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let asked = cluster.addresses()[0];
    eventually("a record is written", async || {
        ask::produce(asked, "before").await.ok()
    })
    .await;
    let mut service = ClusterServiceClient::new(connect(asked).await);
    let status = service.get_status(GetStatusRequest {}).await;
    let status = status.expect("it is ready").into_inner();
    let to = status.node.expect("it has joined").id;
    let honest = Caller {
        cluster: cluster[0].cluster_id(),
        from: if to == 1 { 2 } else { 1 },
        to,
    };
    let raft = cluster[0].peer_address().expect("it has others");
    (cluster, raft, honest)
}

/// The terms are what they were, and all is well.
async fn assert_unharmed(cluster: &Cluster, before: ask::Terms) {
    assert_eq!(ask::terms(cluster).await, before);
    for address in cluster.addresses() {
        ask::produce(address, "after").await.expect("written");
    }
    assert_eq!(ask::terms(cluster).await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_strangers_are_refused_before_they_are_read() {
    let (cluster, raft, honest) = cluster().await;
    let before = ask::terms(&cluster).await;
    let strangers = [
        Caller {
            cluster: "another".to_owned(),
            ..honest.clone()
        },
        Caller {
            cluster: String::new(),
            ..honest.clone()
        },
        // Ids begin with 1.
        Caller {
            from: 0,
            ..honest.clone()
        },
        Caller {
            to: honest.from,
            ..honest.clone()
        },
    ];
    for stranger in strangers {
        for group in [0, GROUP] {
            for message in messages(HIGH, stranger.from) {
                let refused = stranger.say(raft, group, message).await;
                let refused = refused.expect_err("it is a stranger");
                assert_eq!(refused.code(), Code::PermissionDenied, "{stranger:?}");
            }
        }
    }
    assert_unharmed(&cluster, before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_are_not_told_the_cluster_id_by_which_nodes_without_keys_know_each_other() {
    // A young cluster of one would stop when it hears of another.
    let cluster = Cluster::start(2).await;
    let (id, address) = (cluster[0].cluster_id(), cluster.addresses()[0]);
    let mut service = ClusterServiceClient::new(connect(address).await);
    let status = service.get_status(GetStatusRequest {}).await;
    let status = status.expect("it is ready").into_inner();
    assert_eq!((status.node_count, status.cluster_id), (2, None));
    let page = pages::get(address, "/cluster/status").await.text();
    assert!(page.contains("\"node_count\":2"), "{page}");
    assert!(!page.contains(&id), "{page}");
    let raft = cluster[0].peer_address().expect("it may get others");
    for guess in ["another", ""] {
        let stranger = Caller {
            cluster: guess.to_owned(),
            from: 2,
            to: 1,
        };
        let refused = stranger.say(raft, GROUP, Message::Lead(Lead {})).await;
        let refused = refused.expect_err("it is a stranger");
        assert_eq!(refused.code(), Code::PermissionDenied);
        let said = format!("{refused:?}");
        assert!(!said.contains(&id), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_that_are_none_of_a_groups_business_do_not_reach_it() {
    let (cluster, raft, honest) = cluster().await;
    let before = ask::terms(&cluster).await;
    // What is let in is answered by the group, so the refusals below are not for another reason.
    let answer = honest.say(raft, GROUP, Message::Lead(Lead {})).await;
    let answer = answer.expect("it is let in");
    assert!(
        matches!(&answer, raft_response::Message::Lead(_)),
        "{answer:?}"
    );

    // It may be a node that has just joined, but it has no replica.
    let newcomer = Caller {
        from: 99,
        ..honest.clone()
    };
    // So it is with a replica that has moved away and is not deleted yet. It would take a refusal to mean that the leader has
    // resigned, and answer NO_LEADER after it has moved back.
    let probed = newcomer.say(raft, GROUP, Message::Lead(Lead {})).await;
    assert!(
        matches!(probed, Ok(raft_response::Message::Lead(_))),
        "{probed:?}"
    );
    let cases = [
        (&newcomer, GROUP, 99, "not a member"),
        (
            &honest,
            GROUP + 1,
            honest.from,
            "does not have the Raft group",
        ),
        (&honest, GROUP, 99, "claims to be"),
        (&honest, 0, 99, "claims to be"),
    ];
    for (caller, group, claimed, reason) in cases {
        for message in messages(HIGH, claimed) {
            let answer = caller.say(raft, group, message.clone()).await;
            let answer = answer.expect("its lane is let in");
            let raft_response::Message::Error(error) = answer else {
                panic!("{caller:?} {group} {message:?}: {answer:?}");
            };
            assert!(error.contains(reason), "{error}, not {reason}: {message:?}");
        }
    }
    assert_unharmed(&cluster, before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_sends_absurd_numbers_raises_no_term() {
    let (cluster, raft, honest) = cluster().await;
    let before = ask::terms(&cluster).await;
    let absurd = [1 << 40, 1 << 62, 1 << 63, u64::MAX - 1, u64::MAX];
    let terms = absurd.map(|term| messages(term, honest.from));
    let indexes = [u64::MAX - 1, u64::MAX].map(|index| messages_with(1, honest.from, index));
    for message in terms.into_iter().chain(indexes).flatten() {
        for group in [0, GROUP] {
            let answer = honest.say(raft, group, message.clone()).await;
            let answer = answer.expect("its lane is let in");
            let raft_response::Message::Error(error) = answer else {
                panic!("{group} {message:?}: {answer:?}");
            };
            assert!(error.contains("no valid"), "{error}: {message:?}");
        }
    }
    assert_unharmed(&cluster, before).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_lacks_what_is_committed_is_not_followed() {
    let (cluster, raft, honest) = cluster().await;
    let before = ask::terms(&cluster).await;
    let from = honest.from;
    for (group, term) in [(0, before.catalog), (GROUP, before.partition)] {
        // Where there is another entry, which all nodes have applied.
        let index = 1;
        let other = Some(LogId {
            term: term + 1,
            node: from,
            index,
        });
        let lacking = [
            AppendRequest {
                vote: vote(term + 1, from, true),
                previous: other,
                ..Default::default()
            },
            AppendRequest {
                vote: vote(term + 1, from, true),
                previous: Some(LogId {
                    term: 0,
                    node: 0,
                    index: 0,
                }),
                entries: vec![ReplicatedEntry {
                    id: other,
                    kind: replicated_entry::Kind::Blank.into(),
                    ..Default::default()
                }],
                ..Default::default()
            },
        ];
        for append in lacking {
            let answer = honest.say(raft, group, Message::Append(append)).await;
            let answer = answer.expect("its lane is let in");
            let raft_response::Message::Error(error) = answer else {
                panic!("{answer:?}");
            };
            assert!(error.contains("lacks committed entry"), "{error}");
        }
    }
    assert_unharmed(&cluster, before).await;
}

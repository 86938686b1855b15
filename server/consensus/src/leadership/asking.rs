//! A member that has not heard of its leader lately asks for it, instead of electing another.

use std::{collections::BTreeSet, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use kelda_proto::internal::v1::{RaftRequest, raft_request as request, raft_response as response};
use kelda_types::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::time::sleep;

use crate::{
    home::Home,
    peers::{Lane, Peers},
    quiet::seat::Seat,
};

/// How long a node may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before a node is asked again that has not opened the group.
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// Asks the leader that this node knows, or all members if it knows none. Who leads also tells all members so. Returns
/// whether any said that it leads.
pub(crate) async fn ask_for_leader(home: &Home, seat: &Seat) -> bool {
    let (vote, leader) = {
        let metrics = seat.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.vote, seat.leader())
    };
    let me = seat.node();
    let leader = leader.filter(|leader| *leader != me && home.inbox.signs().lives(*leader));
    let Some(leader) = leader else {
        for node in others(home, seat) {
            if ask(&home.peers, seat, node).await == Some(Answer::Leads) {
                return true;
            }
        }
        return false;
    };
    let answer = ask(&home.peers, seat, leader).await;
    if answer.is_some_and(|it| it != Answer::Leads) {
        seat.resign(vote);
    }
    answer == Some(Answer::Leads)
}

/// Waits until enough of the other members have opened the group for one of them all to be elected.
pub(crate) async fn wait_for_quorum(home: &Home, seat: &Seat, members: &[NodeId]) {
    let others = members.iter().copied().filter(|node| *node != seat.node());
    let opened = others.map(|node| async move {
        while matches!(
            ask(&home.peers, seat, node).await,
            None | Some(Answer::HasNoGroup)
        ) {
            sleep(ASK_AGAIN).await;
        }
    });
    let opened: FuturesUnordered<_> = opened.collect();
    // With this node they are a majority.
    opened.take(members.len() / 2).collect::<Vec<()>>().await;
}

/// Whether another member says that its replica runs and is not damaged. A damaged one is not replaced while it leads.
pub(super) async fn can_lead(peers: &Peers, seat: &Seat, node: NodeId) -> bool {
    ask(peers, seat, node).await == Some(Answer::DoesNotLead)
}

/// The other members, as the group's log and the catalog have them: a new replica has no log yet.
fn others(home: &Home, seat: &Seat) -> BTreeSet<NodeId> {
    let metrics = seat.raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let members = metrics.membership_config.membership().nodes();
    let mut others: BTreeSet<NodeId> = members.map(|(node, _)| *node).collect();
    others.extend(home.inbox.replicas(seat.id));
    others.remove(&metrics.id);
    others.retain(|node| home.inbox.signs().lives(*node));
    others
}

/// What a node says of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Answer {
    Leads,
    DoesNotLead,
    /// It does not lead, and should not.
    IsDamaged,
    /// It has none that runs.
    HasNoGroup,
}

/// Asks a node whether it leads the group; none if it does not answer.
async fn ask(peers: &Peers, seat: &Seat, node: NodeId) -> Option<Answer> {
    let request = RaftRequest {
        call: 0,
        group: seat.id.0,
        message: Some(request::Message::Lead(request::Lead {})),
        ..RaftRequest::default()
    };
    let answer = peers
        .raft(node, Lane::Control, request, ANSWER_TIMEOUT)
        .await;
    match answer {
        Ok(response::Message::Lead(answer)) if answer.leads => Some(Answer::Leads),
        Ok(response::Message::Lead(answer)) if answer.damaged => Some(Answer::IsDamaged),
        Ok(response::Message::Lead(_)) => Some(Answer::DoesNotLead),
        Ok(response::Message::Error(_)) => Some(Answer::HasNoGroup),
        _ => None,
    }
}

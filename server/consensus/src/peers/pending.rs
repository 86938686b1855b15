//! The messages on one stream of a lane that have no answer yet.

use std::{collections::HashMap, time::Duration};

use kelda_proto::internal::v1::{RaftRequest, RaftResponse, raft_request::Message};
use kelda_types::NodeId;
use tokio::{sync::oneshot, time::timeout};
use tonic::Streaming;

use super::{Answer, Asides, PeerError, Presence, lane::QUEUE};

/// Answers to wait for, some of which nobody waits for any more.
const PENDING_MAX: usize = 2 * QUEUE;
/// How long a stream that was replaced may go on to answer.
const DRAIN_MAX: Duration = Duration::from_secs(30);

/// See the module. When it is dropped, the senders learn that the stream is lost.
pub(super) struct Pending {
    to: NodeId,
    asides: Asides,
    /// The start of the node that answers on the stream.
    presence: Presence,
    responses: Streaming<RaftResponse>,
    next_call: u64,
    answers: HashMap<u64, oneshot::Sender<Answer>>,
}

impl Pending {
    pub(super) fn new(
        to: NodeId,
        asides: Asides,
        presence: Presence,
        responses: Streaming<RaftResponse>,
    ) -> Self {
        Self {
            to,
            asides,
            presence,
            responses,
            next_call: 0,
            answers: HashMap::new(),
        }
    }

    /// Numbers a message, unless it is not to be sent.
    pub(super) fn number(
        &mut self,
        mut request: RaftRequest,
        answer: oneshot::Sender<Answer>,
    ) -> Option<RaftRequest> {
        // Its group has sent another, which must not wait behind it.
        if answer.is_closed() && matches!(request.message, Some(Message::Append(_))) {
            return None;
        }
        if self.answers.len() >= PENDING_MAX {
            self.answers.retain(|_, answer| !answer.is_closed());
        }
        if self.answers.len() >= PENDING_MAX {
            let _ = answer.send(Err(PeerError::Busy(self.to)));
            return None;
        }
        self.next_call += 1;
        request.call = self.next_call;
        self.answers.insert(self.next_call, answer);
        Some(request)
    }

    /// Passes the next answer on; `None` if the stream has ended. Safe to cancel.
    pub(super) async fn receive(&mut self) -> Option<()> {
        // Both only receive.
        let response = tokio::select! {
            () = Presence::replaced(Some(&self.presence)) => return None,
            response = self.responses.message() => response.ok()??,
        };
        if let Some(aside) = &response.aside {
            self.presence.hear(aside.age);
        }
        self.asides.hear(self.to, response.aside);
        if let (Some(answer), Some(message)) =
            (self.answers.remove(&response.call), response.message)
        {
            // Whoever asked may have stopped waiting.
            let _ = answer.send(Ok(message));
        }
        Some(())
    }

    /// Passes on the remaining answers of a stream that takes no more messages.
    pub(super) async fn drain(mut self) {
        let all = async { while self.receive().await.is_some() {} };
        // Raft repeats the rest.
        let _ = timeout(DRAIN_MAX, all).await;
    }
}

//! One lane to one node: a stream that is opened when there is something to say, and again after it was lost.

use std::{
    collections::HashMap,
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kelda_proto::internal::v1::{RaftRequest, RaftResponse, raft_request::Message, raft_response};
use prost::Message as _;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch},
    time::{Instant, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Status, Streaming, metadata::MetadataMap, service::interceptor::InterceptedService,
};

use super::{
    AddressBook, Asides, Claim, Credentials, Lane, PeerError, Presence, client, connector, endpoint,
};
use crate::{
    middleware::{FIRST_RELEASE, REMOVED},
    types::NodeId,
};

/// Messages that may wait for the stream. Most groups have one append and few votes under way, and a produce may write to
/// 10,000 at once.
const QUEUE: usize = 16 << 10;
/// Their bytes. Groups repeat what a slow node does not answer, while the first copy still waits here.
const QUEUE_BYTES: usize = 256 << 20;
/// Messages on the stream that HTTP/2 has not taken yet.
const STREAM_QUEUE: usize = 16;
/// Answers to wait for, some of which nobody waits for any more.
const PENDING_MAX: usize = 2 * QUEUE;
/// Pause after a failed connection; what comes meanwhile is refused at once.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);

/// What a node answered, or why it did not.
pub type Answer = Result<raft_response::Message, PeerError>;

struct Outgoing {
    request: RaftRequest,
    answer: oneshot::Sender<Answer>,
    _bytes: OwnedSemaphorePermit,
}

/// Sends to the lane. The lane ends with the last of its senders.
#[derive(Clone)]
pub(super) struct LaneSender {
    to: NodeId,
    queue: mpsc::Sender<Outgoing>,
    bytes: Arc<Semaphore>,
}

impl LaneSender {
    pub(super) fn start(
        to: NodeId,
        lane: Lane,
        (credentials, asides): (Credentials, Asides),
        book: watch::Receiver<AddressBook>,
        runtime: &Handle,
    ) -> Self {
        let (queue, outgoing) = mpsc::channel(QUEUE);
        let lane = Stream {
            to,
            lane,
            credentials,
            asides,
            book,
            outgoing,
            said: false,
            presence: None,
            next_call: 0,
            pending: HashMap::new(),
        };
        runtime.spawn(lane.run());
        let bytes = Arc::new(Semaphore::new(QUEUE_BYTES));
        Self { to, queue, bytes }
    }

    pub(super) fn send(
        &self,
        request: RaftRequest,
    ) -> Result<oneshot::Receiver<Answer>, PeerError> {
        let (answer, receiver) = oneshot::channel();
        let busy = PeerError::Busy(self.to);
        let bytes = u32::try_from(request.encoded_len()).unwrap_or(u32::MAX);
        let bytes = Arc::clone(&self.bytes).try_acquire_many_owned(bytes);
        let outgoing = Outgoing {
            request,
            answer,
            _bytes: bytes.map_err(|_| busy.clone())?,
        };
        self.queue.try_send(outgoing).map_err(|_| busy)?;
        Ok(receiver)
    }
}

struct Stream {
    to: NodeId,
    lane: Lane,
    credentials: Credentials,
    asides: Asides,
    book: watch::Receiver<AddressBook>,
    outgoing: mpsc::Receiver<Outgoing>,
    /// Whether it was logged that the node refuses this one.
    said: bool,
    /// The start of the node that answers on the stream.
    presence: Option<Presence>,
    next_call: u64,
    pending: HashMap<u64, oneshot::Sender<Answer>>,
}

impl Stream {
    async fn run(mut self) {
        let mut retry = RETRY_MIN;
        while let Some(first) = self.outgoing.recv().await {
            match self.connect().await {
                Ok((requests, responses)) => {
                    retry = RETRY_MIN;
                    if self.carry(first, requests, responses).await.is_break() {
                        return;
                    }
                }
                Err(error) => {
                    tracing::debug!(node = %self.to, lane = ?self.lane, %error, "cannot connect to a node");
                    let _ = first.answer.send(Err(error.clone()));
                    if self.refuse(&error, retry).await.is_break() {
                        return;
                    }
                    retry = (retry * 2).min(RETRY_MAX);
                }
            }
        }
    }

    async fn connect(
        &mut self,
    ) -> Result<(mpsc::Sender<RaftRequest>, Streaming<RaftResponse>), PeerError> {
        self.asides.roll.released().await;
        let to = self.to;
        let unreachable = |detail: String| PeerError::Unreachable { node: to, detail };
        let address = self.book.borrow().peer_address(self.to).map(str::to_owned);
        let address = address.ok_or(PeerError::NoAddress(self.to))?;
        let endpoint = endpoint(&address).map_err(unreachable)?;
        let connector = connector(self.credentials.traffic());
        let channel = endpoint.connect_with_connector(connector).await;
        let channel = channel.map_err(|error| unreachable(error.to_string()))?;
        let channel = InterceptedService::new(channel, self.credentials.clone());
        let (requests, stream) = mpsc::channel(STREAM_QUEUE);
        let opened = client(channel).raft(ReceiverStream::new(stream)).await;
        let opened = opened.map_err(|status| {
            self.log_refusal(&status);
            unreachable(status.message().to_owned())
        })?;
        self.meet(opened.metadata()).map_err(unreachable)?;
        Ok((requests, opened.into_inner()))
    }

    /// Who answers must be the node that is meant, with all that it ever promised.
    fn meet(&mut self, headers: &MetadataMap) -> Result<(), String> {
        let Some(claim) = Claim::read(headers) else {
            // It would misread the messages, and store entries that it does not understand.
            let node = self.book.borrow().names().get(self.to);
            let refusal = format!("node {node} {FIRST_RELEASE}");
            if self.lane == Lane::Control && !std::mem::replace(&mut self.said, true) {
                tracing::error!(refusal, "refused to talk to another node");
            }
            return Err(refusal);
        };
        let met = self.asides.roll.meet(self.to, claim);
        self.presence = Some(met.map_err(|doubt| doubt.to_string())?);
        Ok(())
    }

    /// A node that the others refuse can do nothing about it, and its operator can: who would else wonder why it never gets
    /// ready. Once, and not for each lane; that the cluster has removed it, not for each node either.
    fn log_refusal(&mut self, status: &Status) {
        if status.code() != Code::PermissionDenied {
            return;
        }
        self.asides.roll.look_again();
        let (node, refusal) = (self.to, status.message());
        let node_name = self.book.borrow().names().get(node);
        if refusal.ends_with(REMOVED) {
            if !self.asides.said_removed.swap(true, Ordering::Relaxed) {
                tracing::warn!(
                    %node, %node_name,
                    "another node does not know this one: if it was removed from the cluster, stop it; to add it again as a new node, start it with a new --data-dir and with --seeds; `kelda storage dump` prints the records in the old one"
                );
            }
        } else if self.lane == Lane::Control && !self.said {
            self.said = true;
            tracing::error!(%node, %node_name, refusal, "another node refuses this one");
        }
    }

    /// Carries messages until the stream is lost, or nobody can send any more.
    async fn carry(
        &mut self,
        first: Outgoing,
        requests: mpsc::Sender<RaftRequest>,
        mut responses: Streaming<RaftResponse>,
    ) -> ControlFlow<()> {
        let mut next = Some(first);
        let flow = loop {
            // Each branch may be dropped: a permit that was not used goes back, and the others only receive.
            tokio::select! {
                permit = requests.reserve(), if next.is_some() => match (permit, next.take()) {
                    (Ok(permit), Some(outgoing)) => {
                        if let Some(request) = self.number(outgoing) {
                            self.credentials.count_sent();
                            permit.send(request);
                        }
                    }
                    _ => break ControlFlow::Continue(()),
                },
                outgoing = self.outgoing.recv(), if next.is_none() => match outgoing {
                    Some(outgoing) => next = Some(outgoing),
                    None => break ControlFlow::Break(()),
                },
                () = Presence::replaced(self.presence.as_ref()) => break ControlFlow::Continue(()),
                response = responses.message() => match response {
                    Ok(Some(response)) => self.answer(response),
                    Ok(None) | Err(_) => break ControlFlow::Continue(()),
                },
            }
        };
        // Whoever waits learns of it by its dropped sender.
        self.pending.clear();
        self.presence = None;
        flow
    }

    fn number(
        &mut self,
        Outgoing {
            mut request,
            answer,
            ..
        }: Outgoing,
    ) -> Option<RaftRequest> {
        // Its group has sent another, which must not wait behind it.
        if answer.is_closed() && matches!(request.message, Some(Message::Append(_))) {
            return None;
        }
        if self.pending.len() >= PENDING_MAX {
            self.pending.retain(|_, answer| !answer.is_closed());
        }
        if self.pending.len() >= PENDING_MAX {
            let _ = answer.send(Err(PeerError::Busy(self.to)));
            return None;
        }
        self.next_call += 1;
        request.call = self.next_call;
        self.pending.insert(self.next_call, answer);
        Some(request)
    }

    fn answer(&mut self, response: RaftResponse) {
        if let (Some(presence), Some(aside)) = (&self.presence, &response.aside) {
            presence.hear(aside.age);
        }
        self.asides.hear(self.to, response.aside);
        if let (Some(answer), Some(message)) =
            (self.pending.remove(&response.call), response.message)
        {
            // Whoever asked may have stopped waiting.
            let _ = answer.send(Ok(message));
        }
    }

    /// Answers everything with `error` for some time, so that nobody waits for a node that is not there.
    async fn refuse(&mut self, error: &PeerError, pause: Duration) -> ControlFlow<()> {
        let until = Instant::now() + pause;
        loop {
            tokio::select! {
                outgoing = self.outgoing.recv() => match outgoing {
                    Some(outgoing) => {
                        let _ = outgoing.answer.send(Err(error.clone()));
                    }
                    None => return ControlFlow::Break(()),
                },
                () = sleep_until(until) => return ControlFlow::Continue(()),
                // It may be elsewhere now.
                Ok(()) = self.book.changed() => return ControlFlow::Continue(()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::internal::v1::{ReplicatedEntry, raft_request::AppendRequest};

    use super::*;
    use crate::peers::Peers;

    #[tokio::test]
    async fn a_lane_that_does_not_move_takes_no_more_than_its_bytes() {
        let entry = ReplicatedEntry {
            header: vec![0; 1 << 20].into(),
            ..Default::default()
        };
        let append = AppendRequest {
            entries: vec![entry],
            ..Default::default()
        };
        let request = RaftRequest {
            message: Some(Message::Append(append)),
            ..Default::default()
        };
        // Its task does not run, since nothing is awaited.
        let lane = Peers::alone().lane(NodeId(2), Lane::Append);
        let taken = (0..1000).take_while(|_| lane.send(request.clone()).is_ok());
        assert_eq!(taken.count(), (QUEUE_BYTES >> 20) - 1);
    }
}

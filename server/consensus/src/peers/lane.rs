//! One lane to one node: a stream that is opened when there is something to say, and again after it was lost.
//!
//! When the primary key changes, the lane moves to a new connection before it leaves the old one, and so loses no message.

use std::{
    ops::ControlFlow,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::{FIRST_RELEASE, REMOVED};
use kelda_proto::internal::v1::{RaftRequest, raft_response};
use kelda_types::NodeId;
use prost::Message as _;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch},
    time::{Instant, sleep, sleep_until},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Code, Status,
    metadata::MetadataMap,
    service::interceptor::InterceptedService,
    transport::{self, Channel, Endpoint},
};

use super::{
    AddressBook, Asides, Claim, Credentials, Lane, PeerError, Presence, client,
    connect::HandshakeFailed, connector, endpoint, pending::Pending,
};

/// Messages that may wait for the stream. Most groups have one append and few votes under way, and a produce may write to
/// 10,000 at once.
pub(super) const QUEUE: usize = 16 << 10;
/// Their bytes. Groups repeat what a slow node does not answer, while the first copy still waits here.
const QUEUE_BYTES: usize = 256 << 20;
/// Messages on the stream that HTTP/2 has not taken yet.
const STREAM_QUEUE: usize = 16;
/// Pause after a failed connection; what comes meanwhile is refused at once.
const RETRY_MIN: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// Handshakes that fail in a row before that is logged. One may meet a node that stops.
const FAILED_HANDSHAKES_LOGGED: u64 = 3;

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
            failed_handshakes: 0,
        };
        runtime.spawn(lane.run().boxed());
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
    failed_handshakes: u64,
}

/// A connection to the node.
struct Connection {
    channel: Channel,
    successor: Successor,
}

/// Waits for the next primary key, and connects with it.
type Successor = BoxFuture<'static, Connection>;

/// An open stream.
struct Opened {
    requests: mpsc::Sender<RaftRequest>,
    pending: Pending,
    successor: Successor,
}

impl Connection {
    fn open(
        endpoint: Endpoint,
        credentials: Credentials,
    ) -> BoxFuture<'static, Result<Self, transport::Error>> {
        Box::pin(async move {
            let rotated = credentials.keys().rotated();
            let connector = connector(credentials.keys().clone(), credentials.traffic());
            let channel = endpoint.connect_with_connector(connector).await?;
            let successor = Box::pin(async move {
                rotated.await;
                loop {
                    match Self::open(endpoint.clone(), credentials.clone()).await {
                        Ok(connection) => return connection,
                        // The node may not have the key yet.
                        Err(_) => sleep(RETRY_MAX).await,
                    }
                }
            });
            Ok(Self { channel, successor })
        })
    }
}

impl Stream {
    async fn run(mut self) {
        let mut retry = RETRY_MIN;
        while let Some(first) = self.outgoing.recv().await {
            match self.connect().await {
                Ok(opened) => {
                    retry = RETRY_MIN;
                    if self.carry(first, opened).await.is_break() {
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

    async fn connect(&mut self) -> Result<Opened, PeerError> {
        self.asides.roll.released().await;
        let to = self.to;
        let unreachable = |detail: String| PeerError::Unreachable { node: to, detail };
        let address = self.book.borrow().peer_address(self.to).map(str::to_owned);
        let address = address.ok_or(PeerError::NoAddress(self.to))?;
        let endpoint = endpoint(&address).map_err(unreachable)?;
        let connection = Connection::open(endpoint, self.credentials.clone()).await;
        let connection = connection.map_err(|error| {
            self.log_handshake(&error);
            unreachable(error.to_string())
        })?;
        self.failed_handshakes = 0;
        self.open(connection).await.map_err(unreachable)
    }

    async fn open(&mut self, connection: Connection) -> Result<Opened, String> {
        let channel = InterceptedService::new(connection.channel, self.credentials.clone());
        let (requests, stream) = mpsc::channel(STREAM_QUEUE);
        let opened = client(channel).raft(ReceiverStream::new(stream)).await;
        let opened = opened.map_err(|status| {
            self.log_refusal(&status);
            status.message().to_owned()
        })?;
        let presence = self.meet(opened.metadata())?;
        Ok(Opened {
            requests,
            pending: Pending::new(self.to, self.asides.clone(), presence, opened.into_inner()),
            successor: connection.successor,
        })
    }

    fn log_handshake(&mut self, error: &transport::Error) {
        let Some(error) = HandshakeFailed::within(error) else {
            return;
        };
        self.failed_handshakes += 1;
        if self.lane == Lane::Pulse && self.failed_handshakes == FAILED_HANDSHAKES_LOGGED {
            let node_name = self.book.borrow().names().get(self.to);
            tracing::error!(node = %self.to, %node_name, %error, "another node refuses this one");
        }
    }

    /// Who answers must be the node that is meant, with all that it ever promised.
    fn meet(&mut self, headers: &MetadataMap) -> Result<Presence, String> {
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
        met.map_err(|doubt| doubt.to_string())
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
    async fn carry(&mut self, first: Outgoing, mut opened: Opened) -> ControlFlow<()> {
        let mut next = Some(first);
        loop {
            // Each branch may be dropped: a permit that was not used goes back, the successor is only borrowed, and the others only
            // receive.
            let connection = tokio::select! {
                permit = opened.requests.reserve(), if next.is_some() => {
                    let (Ok(permit), Some(outgoing)) = (permit, next.take()) else {
                        return ControlFlow::Continue(());
                    };
                    if let Some(request) = opened.pending.number(outgoing.request, outgoing.answer) {
                        self.credentials.count_sent();
                        permit.send(request);
                    }
                    continue;
                }
                outgoing = self.outgoing.recv(), if next.is_none() => {
                    if outgoing.is_none() {
                        return ControlFlow::Break(());
                    }
                    next = outgoing;
                    continue;
                }
                received = opened.pending.receive() => match received {
                    Some(()) => continue,
                    None => return ControlFlow::Continue(()),
                },
                connection = &mut opened.successor => connection,
            };
            tokio::spawn(opened.pending.drain().boxed());
            let Ok(successor) = self.open(connection).await else {
                return ControlFlow::Continue(());
            };
            opened = successor;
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
    use kelda_proto::internal::v1::{
        ReplicatedEntry,
        raft_request::{AppendRequest, Message},
    };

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

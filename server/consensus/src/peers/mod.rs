//! Calls to the other nodes of the cluster, over their Raft ports. No other room opens a connection to a node.
//!
//! Raft messages go over long-lived streams, one a lane and node, with many groups on each, see `lane.rs`; a full lane
//! refuses, so that a flood of one kind never delays another. Single calls go over a channel a node.

mod address_book;
mod asides;
mod clocks;
mod connect;
mod credentials;
mod lane;
mod links;
mod pending;
mod roll;
mod room;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_admission::{Keys, PlainGuard};
use kelda_proto::{
    internal::v1::{RaftRequest, peer_service_client::PeerServiceClient},
    limits::REQUEST_BYTES_MAX,
};
use kelda_telemetry::{Metrics, Plane, Traffic};
use kelda_tls::{Mode, peer::Key};
use kelda_types::{NamedNode, NodeId, lock::Locked as _};
use tokio::{
    runtime::Handle,
    sync::{oneshot, watch},
};
use tonic::{ConnectError, Status, service::interceptor::InterceptedService, transport::Channel};

pub use address_book::AddressBook;
pub use asides::Asides;
pub use clocks::Clocks;
pub use connect::negotiate;
pub use credentials::{Credentials, Proof};
pub use lane::Answer;
pub use links::Links;
pub(crate) use roll::LIVES;
pub use roll::{Claim, Doubt, Presence, Roll};
pub use room::Rooms;

use connect::{connector, endpoint};
use lane::LaneSender;

/// Most bytes of a message between nodes: a request of a client, or a snapshot of the fullest catalog.
pub const MESSAGE_BYTES_MAX: usize = 5 * REQUEST_BYTES_MAX + (4 << 20);

/// A channel to one node that says who calls.
pub type PeerChannel = InterceptedService<Channel, Credentials>;

/// A channel to a node of a cluster that this one does not belong to yet.
pub type StrangerChannel = InterceptedService<Channel, Proof>;

/// What a Raft message is carried by. Each has a connection of its own to each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Signs of life: behind nothing at all, on the runtime that sends them.
    Pulse,
    /// Votes and heartbeats: small, and never behind entries.
    Control,
    /// Entries that a producer waits for.
    Append,
    /// The same in large appends, so that the small ones of other groups need not wait behind them.
    Large,
    /// Snapshots, and entries for a replica that is far behind.
    Bulk,
}

/// A client of one node that says who calls.
pub type PeerClient = PeerServiceClient<PeerChannel>;

/// Why a single call to a node has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// There was no connection: the node has not heard of it.
    #[error("not connected")]
    NotSent,
    /// The node may have carried it out.
    #[error("{0}")]
    Lost(String),
}

impl From<&Status> for CallError {
    fn from(status: &Status) -> Self {
        let mut cause = std::error::Error::source(status);
        while let Some(error) = cause {
            if error.is::<ConnectError>() {
                return Self::NotSent;
            }
            cause = error.source();
        }
        Self::Lost(status.message().to_owned())
    }
}

/// Why a node did not answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// Nobody knows where it is.
    #[error("the address of node #{0} is unknown")]
    NoAddress(NodeId),
    /// There is no connection.
    #[error("node #{node} is not reachable: {detail}")]
    Unreachable {
        /// The node.
        node: NodeId,
        /// Why.
        detail: String,
    },
    /// Its lane is full.
    #[error("too many messages to node #{0} are in flight")]
    Busy(NodeId),
    /// Its disk has no room for the records.
    #[error("node #{0} has too little free disk space for records: free space there")]
    NoRoom(NodeId),
    /// It took too long.
    #[error("node #{0} did not answer in time")]
    Timeout(NodeId),
}

/// The other nodes. Clones share their connections.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

/// The address and the primary key that a channel was made for.
type Route = (String, Option<Key>);

struct Shared {
    cluster_id: String,
    keys: Keys,
    node: NodeId,
    book: watch::Receiver<AddressBook>,
    metrics: Arc<Metrics>,
    runtime: Handle,
    lanes: Mutex<HashMap<(NodeId, Lane), LaneSender>>,
    channels: Mutex<HashMap<NodeId, (Route, PeerChannel)>>,
    asides: Asides,
    #[cfg(feature = "simulation")]
    carrier: Option<Arc<dyn Carrier>>,
}

/// Carries Raft messages in place of lanes, in simulations.
#[cfg(feature = "simulation")]
pub trait Carrier: Send + Sync {
    /// Takes a message to a node; its answer comes later, or never.
    fn carry(&self, to: NodeId, lane: Lane, request: RaftRequest) -> oneshot::Receiver<Answer>;
}

impl Peers {
    /// Calls of `node` of a cluster with these keys to the nodes of `book`. Must be called on the runtime that carries
    /// connections.
    pub fn new(
        (cluster_id, keys): (String, Keys),
        node: NodeId,
        book: watch::Receiver<AddressBook>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                cluster_id,
                keys,
                node,
                book,
                metrics,
                runtime: Handle::current(),
                lanes: Mutex::default(),
                channels: Mutex::default(),
                asides: Asides::of(node),
                #[cfg(feature = "simulation")]
                carrier: None,
            }),
        }
    }

    /// The same, for a node that keeps a roll of the others. For one that has called nobody yet.
    #[must_use]
    pub fn with_roll(mut self, roll: Roll) -> Self {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.asides.roll = roll;
        }
        self
    }

    /// Calls of `node` over a simulated network; only Raft messages get through.
    #[cfg(feature = "simulation")]
    pub fn simulated(node: NodeId, carrier: Arc<dyn Carrier>) -> Self {
        let (_, book) = watch::channel(AddressBook::default());
        let mut peers = Self::new(
            ("simulation".to_owned(), Keys::default()),
            node,
            book,
            Metrics::new("simulation"),
        );
        if let Some(shared) = Arc::get_mut(&mut peers.shared) {
            shared.carrier = Some(carrier);
        }
        peers
    }

    /// The way of a first node to nobody.
    #[cfg(any(test, feature = "testing"))]
    pub fn alone() -> Self {
        let (_, book) = watch::channel(AddressBook::default());
        let cluster = ("test".to_owned(), Keys::default());
        Self::new(cluster, NodeId(1), book, Metrics::new("test"))
    }

    /// Which starts of the others were met.
    pub fn roll(&self) -> &Roll {
        &self.shared.asides.roll
    }

    /// The cluster.
    pub fn cluster_id(&self) -> &str {
        &self.shared.cluster_id
    }

    /// This node.
    pub fn node(&self) -> NodeId {
        self.shared.node
    }

    /// Sends a message to a group on another node at once. The result waits for the answer, at most for `timeout` from when
    /// it is first polled.
    ///
    /// # Errors
    /// Says why there is no answer; the message may have arrived all the same.
    pub fn raft(
        &self,
        to: NodeId,
        lane: Lane,
        request: RaftRequest,
        timeout: Duration,
    ) -> impl Future<Output = Answer> + use<> {
        self.raft_while(to, lane, request, timeout, |_| false)
    }

    /// As [`Peers::raft`], but after each `timeout` it waits once more if `goes_on` says so of the time until then.
    pub(crate) fn raft_while<F: Fn(Duration) -> bool>(
        &self,
        to: NodeId,
        lane: Lane,
        request: RaftRequest,
        timeout: Duration,
        goes_on: F,
    ) -> impl Future<Output = Answer> + use<F> {
        let answer = self.send(to, lane, request);
        async move {
            let (mut answer, mut waited) = (answer?, timeout);
            loop {
                match tokio::time::timeout(timeout, &mut answer).await {
                    Ok(Ok(answer)) => return answer,
                    Ok(Err(_)) => {
                        let detail = "the connection was lost".to_owned();
                        return Err(PeerError::Unreachable { node: to, detail });
                    }
                    Err(_) if goes_on(waited) => waited += timeout,
                    Err(_) => return Err(PeerError::Timeout(to)),
                }
            }
        }
    }

    fn send(
        &self,
        to: NodeId,
        lane: Lane,
        mut request: RaftRequest,
    ) -> Result<oneshot::Receiver<Answer>, PeerError> {
        request.aside = Some(self.shared.asides.tell());
        #[cfg(feature = "simulation")]
        if let Some(carrier) = &self.shared.carrier {
            return Ok(carrier.carry(to, lane, request));
        }
        self.lane(to, lane).send(request)
    }

    /// The cluster keys.
    pub fn keys(&self) -> &Keys {
        &self.shared.keys
    }

    /// A channel for single calls to a node. It connects with the first call, and again after it was lost.
    ///
    /// # Errors
    /// If nobody knows where the node is.
    pub fn channel(&self, to: NodeId) -> Result<PeerChannel, PeerError> {
        // Calls that are under way finish on the old channel.
        let route = (
            self.address(to)?,
            self.shared.keys.primary().map(|it| it.key()),
        );
        let mut channels = self.shared.channels.locked();
        if let Some((known, channel)) = channels.get(&to)
            && *known == route
        {
            return Ok(channel.clone());
        }
        let channel = self.lazy(to, &route.0)?;
        channels.insert(to, (route, channel.clone()));
        Ok(channel)
    }

    /// As [`negotiate`], for a call that comes before the lanes to its node.
    pub async fn negotiate(&self, to: NodeId) -> Option<PlainGuard> {
        negotiate(&self.address(to).ok()?, &self.shared.keys).await
    }

    /// A message of this node, which was no call of its own, is on its way to another.
    pub fn count_sent(&self) {
        self.shared.metrics.peer_message_sent();
    }

    /// The metrics of this node.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Which nodes lack room on their disks.
    pub fn rooms(&self) -> &Rooms {
        &self.shared.asides.rooms
    }

    /// What time it is, as most nodes say.
    pub fn clocks(&self) -> &Clocks {
        &self.shared.asides.clocks
    }

    /// How far nodes are from the others.
    pub fn links(&self) -> &Links {
        &self.shared.asides.links
    }

    /// What nodes tell of themselves beside their messages.
    pub fn asides(&self) -> &Asides {
        &self.shared.asides
    }

    /// A node by its name, for messages.
    pub fn name(&self, node: NodeId) -> NamedNode {
        self.shared.book.borrow().names().get(node)
    }

    /// Changes of where nodes are.
    pub fn book(&self) -> watch::Receiver<AddressBook> {
        self.shared.book.clone()
    }

    fn lazy(&self, to: NodeId, address: &str) -> Result<PeerChannel, PeerError> {
        let endpoint =
            endpoint(address).map_err(|detail| PeerError::Unreachable { node: to, detail })?;
        let runtime = self.shared.runtime.clone();
        // On the node's runtime, whichever worker calls first: connections outlive calls.
        let endpoint = endpoint.executor(credentials::On(runtime));
        // An idle connection to a crashed node without a key must not keep this one open to callers without one.
        let endpoint = endpoint.keep_alive_while_idle(self.shared.keys.tls() == Mode::Optional);
        let traffic = self.metrics().traffic(Plane::Peer);
        Ok(InterceptedService::new(
            endpoint.connect_with_connector_lazy(connector(self.shared.keys.clone(), traffic)),
            self.credentials(to),
        ))
    }

    fn credentials(&self, to: NodeId) -> Credentials {
        let Shared {
            cluster_id,
            keys,
            node,
            asides,
            metrics,
            ..
        } = &*self.shared;
        let cluster = (cluster_id.as_str(), keys);
        Credentials::new(
            cluster,
            (*node, to),
            asides.roll.clone(),
            Arc::clone(metrics),
        )
    }

    fn address(&self, to: NodeId) -> Result<String, PeerError> {
        let book = self.shared.book.borrow();
        book.peer_address(to)
            .map(str::to_owned)
            .ok_or(PeerError::NoAddress(to))
    }

    fn lane(&self, to: NodeId, lane: Lane) -> LaneSender {
        let mut lanes = self.shared.lanes.locked();
        let sender = lanes.entry((to, lane)).or_insert_with(|| {
            let runtime = match lane {
                Lane::Pulse => Handle::current(),
                _ => self.shared.runtime.clone(),
            };
            LaneSender::start(
                to,
                lane,
                (self.credentials(to), self.shared.asides.clone()),
                self.shared.book.clone(),
                &runtime,
            )
        });
        sender.clone()
    }
}

/// A client of the service that nodes have for each other.
pub fn client(channel: PeerChannel) -> PeerClient {
    PeerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// A client of a node of which only the address is known yet, to ask it to take this one in.
///
/// # Errors
/// If the address makes no sense.
pub fn stranger(address: &str, keys: &Keys) -> Result<PeerServiceClient<StrangerChannel>, String> {
    let connector = connector(keys.clone(), Traffic::default());
    let channel = endpoint(address)?.connect_with_connector_lazy(connector);
    let channel = InterceptedService::new(channel, Proof::to_join(keys));
    Ok(PeerServiceClient::new(channel))
}

//! Whose request it is: what its connection and its address hold of each pool, and the turns that they have left.
//!
//! Who waits for something in a line with others first takes a [`Turn`], so that the line is never full of one client. Each principal
//! counts as an address of its own, so tenants behind one proxy do not wait for each other.

use std::{
    net::IpAddr,
    sync::{
        Arc, LazyLock, Mutex, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread::available_parallelism,
};

use futures::FutureExt as _;
use http::Extensions;
use kelda_types::{lock::Locked as _, quota::site};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::{
    pool::{Full, Kind, Pool, Taken},
    shed::overloaded,
    slow_link::SlowLink,
};

/// Turns that a connection has at a time, and an address.
pub const TURNS_MAX: usize = 3;
const KINDS: usize = Kind::Answered as usize + 1;

/// Turns of a principal at all its addresses together. One application on many machines may use all cores.
static PRINCIPAL_TURNS: LazyLock<usize> =
    LazyLock::new(|| TURNS_MAX.max(available_parallelism().map_or(1, usize::from)));

/// What an address holds of each pool, and the turns that it has left.
#[derive(Debug, Default)]
pub struct Held {
    amounts: [AtomicUsize; KINDS],
    turns: Turns,
}

/// The turns that are left, by kind of work.
#[derive(Debug)]
pub(super) struct Turns {
    records: Arc<Semaphore>,
    scans: Arc<Semaphore>,
    schemas: Arc<Semaphore>,
    receives: Arc<Semaphore>,
}

/// A turn of a connection, of its address and of its principal; given back when it is dropped.
#[derive(Debug)]
pub struct Turn {
    _connection: OwnedSemaphorePermit,
    _address: OwnedSemaphorePermit,
    _principal: Option<OwnedSemaphorePermit>,
}

/// What all callers on one connection share.
#[derive(Debug, Default)]
pub(super) struct Connection {
    amounts: [AtomicUsize; KINDS],
    /// How many times one of its streams was left unread for a quota.
    pub(super) pauses: AtomicUsize,
    /// Told when its unread bytes find no room, in a pool of `unread_limit`.
    crowded: Notify,
    unread_limit: AtomicUsize,
    link: SlowLink,
    watching: Mutex<Weak<Taken>>,
}

/// Whose requests they are. Whoever serves a connection puts it among the extensions of each of them, and authentication replaces it
/// with that of the principal.
#[derive(Debug, Default)]
pub struct Client {
    pub(super) connection: Arc<Connection>,
    turns: Turns,
    address: Arc<Held>,
    principal: Option<Arc<Turns>>,
    ip: Option<IpAddr>,
    pub(super) auth: super::auth::Connection,
}

/// The client of a request that is translated in front of the stack. Its principal becomes known before its body is read.
#[derive(Clone, Debug)]
pub struct LateClient {
    of_connection: Arc<Client>,
    of_principal: Arc<OnceLock<Arc<Client>>>,
}

impl Turns {
    fn new(count: usize) -> Self {
        Self {
            records: Arc::new(Semaphore::new(count)),
            scans: Arc::new(Semaphore::new(count)),
            schemas: Arc::new(Semaphore::new(1)),
            receives: Arc::new(Semaphore::new(1)),
        }
    }

    /// Those of a principal.
    pub(super) fn of_principal() -> Self {
        Self::new(*PRINCIPAL_TURNS)
    }
}

impl Default for Turns {
    fn default() -> Self {
        Self::new(TURNS_MAX)
    }
}

async fn acquire(turns: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    let turn = Arc::clone(turns).acquire_owned().await;
    turn.expect("nobody closes it")
}

impl Client {
    /// A connection from an address.
    pub fn new(ip: IpAddr, address: Arc<Held>) -> Self {
        Self {
            address,
            ip: Some(ip),
            ..Self::default()
        }
    }

    /// A principal on its connection. `address` is what that principal holds at this address.
    pub(super) fn for_principal(&self, address: Arc<Held>, turns: Arc<Turns>) -> Self {
        Self {
            connection: Arc::clone(&self.connection),
            turns: Turns::default(),
            address,
            principal: Some(turns),
            ip: self.ip,
            auth: super::auth::Connection::default(),
        }
    }

    /// Makes this the client of a request.
    pub(super) fn take_over(self: &Arc<Self>, request: &mut Extensions) {
        if let Some(client) = request.get_mut::<Arc<Self>>() {
            *client = Arc::clone(self);
        }
        if let Some(late) = request.get::<LateClient>() {
            late.of_principal.get_or_init(|| Arc::clone(self));
        }
    }

    /// Its address, as far as that tells parties apart; `None` for calls that came by no connection.
    pub fn site(&self) -> Option<IpAddr> {
        self.ip.map(site)
    }

    /// Its whole address.
    pub fn ip(&self) -> Option<IpAddr> {
        self.ip.map(|ip| ip.to_canonical())
    }

    /// Whether it connects from a loopback address.
    pub fn is_loopback(&self) -> bool {
        self.ip.is_some_and(|ip| ip.to_canonical().is_loopback())
    }

    /// The progress of its connection, if that is slow.
    pub fn link(&self) -> &SlowLink {
        &self.connection.link
    }

    /// Whether it is from the address that holds this.
    pub fn is_of(&self, address: &Arc<Held>) -> bool {
        Arc::ptr_eq(&self.address, address)
    }

    /// Whose request has these extensions; nobody's if it came by no connection.
    pub fn of(request: &Extensions) -> Arc<Self> {
        request.get().cloned().unwrap_or_default()
    }

    /// Waits for a turn.
    pub async fn turn(&self) -> Turn {
        self.turn_of(|it| &it.records).boxed().await
    }

    /// Waits for a turn to apply a filter. Scans have a low priority, so other work must not wait for their turns.
    pub async fn scan_turn(&self) -> Turn {
        self.turn_of(|it| &it.scans).boxed().await
    }

    /// Waits for its only turn to compile or compare schemas. That can take seconds, so other work must not wait for it.
    pub async fn schema_turn(&self) -> Turn {
        self.turn_of(|it| &it.schemas).boxed().await
    }

    /// Waits for its only place among the large requests that wait for room.
    pub(super) async fn receive_turn(&self) -> Turn {
        self.turn_of(|it| &it.receives).boxed().await
    }

    async fn turn_of(&self, kind: fn(&Turns) -> &Arc<Semaphore>) -> Turn {
        Turn {
            _connection: acquire(kind(&self.turns)).await,
            _address: acquire(kind(&self.address.turns)).await,
            _principal: match &self.principal {
                Some(turns) => Some(acquire(kind(turns)).await),
                None => None,
            },
        }
    }

    /// Waits until its connection asks the streams that leave bytes unread to end. Returns their error.
    pub async fn crowded_out(&self) -> Status {
        self.connection.crowded.notified().await;
        let full = Full {
            whose: "connection",
            limit: self.connection.unread_limit.load(Relaxed),
        };
        overloaded(full, "unread bytes").into_status()
    }

    /// Ends [`Client::crowded_out`] for those that wait in it now.
    pub(super) fn crowd_out(&self, limit: usize) {
        self.connection.unread_limit.store(limit, Relaxed);
        self.connection.crowded.notify_waiters();
    }

    /// Whether a request of it is being answered. Its first health watch does not count: idle clients keep one open too.
    pub fn is_busy(&self) -> bool {
        [Kind::Calls, Kind::Streams, Kind::Checks, Kind::Probes]
            .into_iter()
            .chain([Kind::Authentications, Kind::Polls, Kind::KeyWatches])
            .any(|kind| self.holds(kind))
    }

    /// The one place of its connection among those with watches. The last of its watches gives it back.
    pub fn watching(self: &Arc<Self>, connections: &Arc<Pool>) -> Result<Arc<Taken>, Full> {
        let mut shared = self.connection.watching.locked();
        if let Some(taken) = shared.upgrade() {
            return Ok(taken);
        }
        let taken = Arc::new(connections.take(self, 1)?);
        *shared = Arc::downgrade(&taken);
        Ok(taken)
    }

    /// Whether its connection has taken anything of this kind.
    pub fn holds(&self, kind: Kind) -> bool {
        self.of_connection(kind).load(Relaxed) > 0
    }

    /// How much its connection holds.
    pub(super) fn of_connection(&self, kind: Kind) -> &AtomicUsize {
        &self.connection.amounts[kind as usize]
    }

    /// How much its address holds.
    pub(super) fn of_address(&self, kind: Kind) -> &AtomicUsize {
        &self.address.amounts[kind as usize]
    }
}

impl LateClient {
    /// Lets a request learn its principal.
    pub fn offer(request: &mut Extensions) {
        let late = Self::of(request);
        request.insert(late);
    }

    /// That of a request. Without [`LateClient::offer`], it stays the client of the connection.
    pub fn of(request: &Extensions) -> Self {
        request.get().cloned().unwrap_or_else(|| Self {
            of_connection: Client::of(request),
            of_principal: Arc::default(),
        })
    }

    /// The client, as far as it is known by now.
    pub fn get(&self) -> &Arc<Client> {
        self.of_principal.get().unwrap_or(&self.of_connection)
    }
}

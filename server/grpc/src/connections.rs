//! Who is connected. Where there is no permit left, connections without a request go: first those that never made one, then
//! those that are idle longest. It costs their clients nothing but to connect again, and however many there are, a new
//! one finds out whether the node is well.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_admission::{Client, Full, Held, Kind, Pool, Taken};
use kelda_types::quota::site;
use tokio::{sync::Notify, time::Instant};

use super::unread::Unread;

/// Of this many connections one is closed at a time, at least: to look for them costs as much as there are.
const CLOSED_PART: usize = 64;
/// How long a connection that comes waits for the permit of another.
const PERMIT_WAIT: Duration = Duration::from_secs(1);
/// How often it looks whether there is one.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
/// Addresses that are remembered although nobody is there any more.
const ADDRESSES_GONE_MAX: usize = 1024;

/// What is known of a connection.
pub(super) struct Connection {
    /// What its requests have taken.
    pub(super) client: Arc<Client>,
    /// Its bytes that no call has read yet, if they have a budget.
    pub(super) unread: Option<Arc<Unread>>,
    /// Told when it is to go.
    pub(super) leave: Notify,
    began: Instant,
    /// When it made its last request, in milliseconds since `began`; 0 if it made none.
    used_ms: AtomicU64,
    _permit: Taken,
}

impl Connection {
    /// It makes a request.
    pub(super) fn used(&self) {
        let since = self.began.elapsed().as_millis();
        let since = u64::try_from(since).unwrap_or(u64::MAX);
        self.used_ms.store(since.max(1), Relaxed);
    }

    /// Whether it made a request, and when it did or came.
    fn last_used(&self) -> (bool, Instant) {
        let used_ms = self.used_ms.load(Relaxed);
        (used_ms > 0, self.began + Duration::from_millis(used_ms))
    }
}

/// All connections of a server.
pub(super) struct Connections {
    permits: Arc<Pool>,
    size: usize,
    closes_idle: bool,
    unread: Option<Arc<Pool>>,
    open: Vec<Weak<Connection>>,
    addresses: HashMap<IpAddr, Weak<Held>>,
}

impl Connections {
    /// There are at most `size` at a time. Without `closes_idle` those that have made a request stay.
    pub(super) fn new(size: usize, closes_idle: bool) -> Self {
        Self {
            permits: Pool::new(Kind::Connections, size),
            size,
            closes_idle,
            unread: None,
            open: Vec::new(),
            addresses: HashMap::new(),
        }
    }

    /// Makes the unread bytes of all connections share this pool.
    pub(super) fn count_unread(&mut self, pool: Arc<Pool>) {
        self.unread = Some(pool);
    }

    /// Takes one in, if need be for others that are idle.
    pub(super) async fn admit(&mut self, address: IpAddr) -> Result<Arc<Connection>, Full> {
        let held = self.held_by(address);
        let client = Arc::new(Client::new(address, Arc::clone(&held)));
        let mut permit = self.permits.take(&client, 1);
        // An address that has its share makes room among its own.
        let own = |full: &Full| (full.whose == "address").then_some(&held);
        if let Err(full) = &permit
            && self.close_idle(own(full))
        {
            let until = Instant::now() + PERMIT_WAIT;
            while permit.is_err() && Instant::now() < until {
                tokio::time::sleep(LOOK_AGAIN).await;
                permit = self.permits.take(&client, 1);
            }
        }
        let unread = self.unread.as_ref().map(|pool| Taken::new(pool, &client));
        let connection = Arc::new(Connection {
            unread: unread.map(|taken| Arc::new(Unread::new(taken))),
            client,
            leave: Notify::new(),
            began: Instant::now(),
            used_ms: AtomicU64::new(0),
            _permit: permit?,
        });
        if self.open.len() >= 2 * self.size.min(usize::MAX / 2) {
            self.open.retain(|open| open.strong_count() > 0);
        }
        self.open.push(Arc::downgrade(&connection));
        Ok(connection)
    }

    /// Asks some to go that are idle, of all or of one address. Says whether there is one.
    pub(super) fn close_idle(&mut self, of: Option<&Arc<Held>>) -> bool {
        self.open.retain(|open| open.strong_count() > 0);
        let open = self.open.iter().filter_map(Weak::upgrade);
        let may_go = |it: &Arc<Connection>| {
            let (was_used, _) = it.last_used();
            (self.closes_idle || !was_used)
                && !it.client.is_busy()
                && of.is_none_or(|address| it.client.is_of(address))
        };
        let mut idle: Vec<_> = open.filter(may_go).collect();
        idle.sort_by_cached_key(|connection| connection.last_used());
        idle.truncate(self.size.div_ceil(CLOSED_PART));
        for connection in &idle {
            connection.leave.notify_one();
        }
        !idle.is_empty()
    }

    /// What all from an address hold together.
    fn held_by(&mut self, address: IpAddr) -> Arc<Held> {
        let address = site(address);
        if let Some(held) = self.addresses.get(&address).and_then(Weak::upgrade) {
            return held;
        }
        if self.addresses.len() >= self.size.saturating_add(ADDRESSES_GONE_MAX) {
            self.addresses.retain(|_, held| held.strong_count() > 0);
        }
        let held = Arc::default();
        self.addresses.insert(address, Arc::downgrade(&held));
        held
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_one_party_can_have_count_together() {
        let mut connections = Connections::new(10, true);
        let mut held = |address: &str| connections.held_by(address.parse().unwrap());
        let first = held("2001:db8:1:2::1");
        for (address, is_the_same) in [
            ("2001:db8:1:2::2", true),
            ("2001:db8:1:2:ffff:ffff:ffff:ffff", true),
            ("2001:db8:1:3::1", false),
        ] {
            assert_eq!(
                Arc::ptr_eq(&first, &held(address)),
                is_the_same,
                "{address}"
            );
        }
        let first = held("10.0.0.1");
        for (address, is_the_same) in [("::ffff:10.0.0.1", true), ("10.0.0.2", false)] {
            assert_eq!(
                Arc::ptr_eq(&first, &held(address)),
                is_the_same,
                "{address}"
            );
        }
    }
}

//! What clients share: connections, calls, streams, and the bytes on their way in and out.
//!
//! A connection takes what there is as long as it holds no more than it leaves to others: alone it gets half, and the next
//! one half of the rest. The last eighth is only for addresses that hold no more than is free. So a client that takes all
//! it can get leaves room for those who come later, and honest ones meet no limit but that of the node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_telemetry::{Budget, Metrics};

use super::Client;

/// Part of a pool that is only for addresses that hold little.
const RESERVED_PART: usize = 8;
/// A smaller pool is not divided.
const DIVIDED_FROM: usize = 64;

/// How often a waiting request looks whether a pool has room.
pub(super) const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// What there is a pool of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Connections.
    Connections,
    /// Requests whose credentials wait for the catalog or an issuer.
    Authentications,
    /// Unary calls.
    Calls,
    /// Long polls and heartbeats of a front end whose connections make one at a time.
    Polls,
    /// Streams.
    Streams,
    /// Watches of keys.
    KeyWatches,
    /// Connections that have such a watch.
    WatchingConnections,
    /// The partitions and long keys of these watches.
    WatchedPartitions,
    /// Questions whether the node is well, which are answered at once.
    Checks,
    /// The first health watch of each connection.
    Watches,
    /// Further health watches, reflection and other pages.
    Probes,
    /// Partitions that streams read.
    Partitions,
    /// Bytes of requests.
    Received,
    /// Bytes of requests that their calls have not read yet.
    Unread,
    /// Bytes of answers.
    Answered,
}

/// A number of things that clients share.
#[derive(Debug)]
pub struct Pool {
    kind: Kind,
    size: usize,
    taken: AtomicUsize,
}

/// There is nothing left for who asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full {
    /// Who has taken too much: the node as a whole, the connection, or its address.
    pub whose: &'static str,
    /// How much there is in all.
    pub limit: usize,
}

impl Pool {
    /// A pool of so many.
    pub fn new(kind: Kind, size: usize) -> Arc<Self> {
        Arc::new(Self {
            kind,
            size,
            taken: AtomicUsize::new(0),
        })
    }

    /// Takes so many for a client. What another takes at the same moment may be refused though it would just fit.
    pub fn take(self: &Arc<Self>, client: &Arc<Client>, amount: usize) -> Result<Taken, Full> {
        let taken = Taken::new(self, client);
        taken.add(amount)?;
        Ok(taken)
    }

    /// Shows a pool of bytes in the metrics.
    pub fn observed(self: Arc<Self>, budget: Budget, metrics: &Metrics) -> Arc<Self> {
        let pool = Arc::clone(&self);
        budget.observe(metrics.instruments(), self.size, move || pool.taken());
        self
    }

    /// How many are taken.
    pub(super) fn taken(&self) -> usize {
        self.taken.load(Relaxed)
    }

    /// The most that one connection can be sure to get of an idle pool.
    pub(super) fn share(&self) -> usize {
        self.size / 2
    }

    /// Its size without the part that is reserved.
    pub(super) fn unreserved(&self) -> usize {
        self.size - self.size / RESERVED_PART
    }

    fn admits(&self, client: &Client, taken: usize, amount: usize) -> Result<(), Full> {
        let free = self.size.saturating_sub(taken);
        let reserved = self.size / RESERVED_PART;
        let address = client.of_address(self.kind).load(Relaxed);
        let left = if address > free {
            free.saturating_sub(reserved)
        } else {
            free
        };
        let connection = client.of_connection(self.kind).load(Relaxed);
        let whose = if amount > free {
            "node"
        } else if amount > left {
            "address"
        } else if connection > left && self.size >= DIVIDED_FROM {
            "connection"
        } else {
            return Ok(());
        };
        let limit = self.size;
        Err(Full { whose, limit })
    }
}

/// What a client has taken; given back when it is dropped.
#[derive(Debug)]
pub struct Taken {
    pool: Arc<Pool>,
    client: Arc<Client>,
    amount: AtomicUsize,
}

impl Taken {
    /// Nothing yet.
    pub fn new(pool: &Arc<Pool>, client: &Arc<Client>) -> Self {
        Self {
            pool: Arc::clone(pool),
            client: Arc::clone(client),
            amount: AtomicUsize::new(0),
        }
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    pub(super) fn pool(&self) -> &Pool {
        &self.pool
    }

    /// How much it is.
    pub fn amount(&self) -> usize {
        self.amount.load(Relaxed)
    }

    /// Takes more.
    pub fn add(&self, amount: usize) -> Result<(), Full> {
        let before = self.pool.taken.fetch_add(amount, Relaxed);
        if let Err(full) = self.pool.admits(&self.client, before, amount) {
            self.pool.taken.fetch_sub(amount, Relaxed);
            return Err(full);
        }
        self.held(|held| held.fetch_add(amount, Relaxed));
        self.amount.fetch_add(amount, Relaxed);
        Ok(())
    }

    /// As [`Taken::add`], for an amount that may be a large part of the pool. Such a one gets nothing of the reserved part.
    pub(super) fn add_at_once(&self, amount: usize) -> Result<(), Full> {
        let is_large = amount > self.pool.size / RESERVED_PART / 4;
        if is_large && self.pool.taken() + amount > self.pool.unreserved() {
            return Err(Full {
                whose: "node",
                limit: self.pool.size,
            });
        }
        self.add(amount)
    }

    /// Takes more, also beyond the size of the pool: for memory that is in use already.
    pub(super) fn overdraw(&self, amount: usize) {
        self.pool.taken.fetch_add(amount, Relaxed);
        self.held(|held| held.fetch_add(amount, Relaxed));
        self.amount.fetch_add(amount, Relaxed);
    }

    /// Asks the client's waiting streams to end, because it has long found no room in this pool.
    pub fn crowd_out(&self) {
        self.client.crowd_out(self.pool.size);
    }

    /// Gives some of it back, or all there is.
    pub fn give_back(&self, amount: usize) {
        // Small messages take nothing, and so touch nothing that other threads share.
        if self.amount() > 0 {
            drop(self.split(amount));
        }
    }

    /// Makes some of it, or all there is, a thing of its own.
    pub fn split(&self, amount: usize) -> Self {
        let split = |has: usize| Some(has.saturating_sub(amount));
        let had = self.amount.try_update(Relaxed, Relaxed, split);
        let amount = had.unwrap_or_default().min(amount);
        let split = Self::new(&self.pool, &self.client);
        split.amount.store(amount, Relaxed);
        split
    }

    /// Takes over what is in another one of the same client.
    pub fn absorb(&self, other: &Self) {
        self.amount
            .fetch_add(other.amount.swap(0, Relaxed), Relaxed);
    }

    fn held(&self, change: impl Fn(&AtomicUsize) -> usize) {
        change(self.client.of_connection(self.pool.kind));
        change(self.client.of_address(self.pool.kind));
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        let amount = *self.amount.get_mut();
        if amount > 0 {
            self.held(|held| held.fetch_sub(amount, Relaxed));
            self.pool.taken.fetch_sub(amount, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Held;

    fn clients(count: usize, address: &Arc<Held>) -> Vec<Arc<Client>> {
        let client = || Arc::new(Client::new([127, 0, 0, 1].into(), Arc::clone(address)));
        std::iter::repeat_with(client).take(count).collect()
    }

    /// Takes one by one until there is no more.
    fn take_all(pool: &Arc<Pool>, client: &Arc<Client>) -> Vec<Taken> {
        std::iter::from_fn(|| pool.take(client, 1).ok()).collect()
    }

    #[test]
    fn whoever_comes_gets_something_however_greedy_the_others_are() {
        let pool = Pool::new(Kind::Streams, 1024);
        let (here, elsewhere) = (Arc::default(), Arc::default());
        let alone = take_all(&pool, &clients(1, &here)[0]);
        assert_eq!(alone.len(), 513, "about half");
        let greedy = clients(4, &here);
        let held: Vec<_> = greedy.iter().map(|it| take_all(&pool, it)).collect();
        let late = &clients(1, &here)[0];
        assert!(take_all(&pool, late).len() > 10);
        let stranger = &clients(1, &elsewhere)[0];
        assert!(take_all(&pool, stranger).len() > 60);
        drop((alone, held));
        assert!(pool.take(late, 1024).is_ok());
        assert_eq!(pool.taken(), 0);
        assert!(!late.is_busy());
    }

    #[test]
    fn a_connection_counts_until_its_last_watch_ends() {
        let (pool, client) = (
            Pool::new(Kind::WatchingConnections, 1),
            Arc::<Client>::default(),
        );
        let [first, second] = [(); 2].map(|()| client.watching(&pool).unwrap());
        drop(first);
        assert_eq!(pool.taken(), 1);
        drop(second);
        assert_eq!(pool.taken(), 0);
    }

    #[test]
    fn a_small_pool_is_used_up_by_one() {
        let pool = Pool::new(Kind::Calls, 3);
        let client = Arc::default();
        assert_eq!(take_all(&pool, &client).len(), 3);
        let taken = take_all(&pool, &client);
        assert_eq!(taken.len(), 3, "they were given back");
        let full = Full {
            whose: "node",
            limit: 3,
        };
        assert_eq!(pool.take(&client, 1).unwrap_err(), full);
    }

    #[test]
    fn what_is_taken_can_be_divided_and_joined() {
        let pool = Pool::new(Kind::Answered, 100);
        let client = Arc::default();
        let taken = pool.take(&client, 60).unwrap();
        let part = taken.split(20);
        assert_eq!((taken.amount(), part.amount()), (40, 20));
        assert_eq!(part.split(30).amount(), 20, "there is no more");
        assert_eq!(pool.taken(), 40, "that was dropped");
        let more = pool.take(&client, 30).unwrap();
        taken.absorb(&more);
        drop(more);
        assert_eq!((taken.amount(), pool.taken()), (70, 70));
        taken.give_back(50);
        assert_eq!(
            taken.add(81),
            Err(Full {
                whose: "node",
                limit: 100
            })
        );
        assert_eq!(pool.taken(), 20);
        drop(taken);
        assert_eq!(client.of_connection(Kind::Answered).load(Relaxed), 0);
    }
}

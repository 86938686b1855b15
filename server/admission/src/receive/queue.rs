//! Large requests queue while half of the room is taken. They wait before they hold any, so they never wait for each other.
//!
//! Without the queue, all of them would take room piece by piece, and the largest would be refused every time. The queue only
//! delays: a request that leaves it without a place goes on, and the pool decides.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use kelda_telemetry::{Budget, Metrics};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

use crate::{
    Client,
    pool::{LOOK_AGAIN, Pool},
};

/// Smaller requests never queue. They share the other half of the room with the copies of the large ones.
const QUEUED_BYTES_MIN: usize = 64 << 10;
/// Clients give a request up after some tens of seconds.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Nobody waits longer for announced bytes, or for room that its holders do not give back.
const STALL_MAX: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Debug)]
pub(super) struct Queue {
    pool: Arc<Pool>,
    metrics: Arc<Metrics>,
    /// The first request holds the lock, which is fair.
    front: Mutex<Front>,
}

/// Keeps later requests in the queue while the bytes of this one arrive. Drop it when they have.
#[derive(Debug)]
pub struct Arriving(Arc<Announced>);

#[derive(Debug)]
struct Announced {
    bytes: usize,
    since: Instant,
}

#[derive(Debug)]
struct Front {
    arriving: Vec<Weak<Announced>>,
    /// The least room that was taken since the queue last moved, and when it first was so little.
    lowest: (usize, Instant),
    looked: Instant,
}

impl Queue {
    pub(super) fn new(pool: Arc<Pool>, metrics: Arc<Metrics>) -> Self {
        let now = Instant::now();
        let front = Front {
            arriving: Vec::new(),
            lowest: (usize::MAX, now),
            looked: now,
        };
        Self {
            pool,
            metrics,
            front: Mutex::new(front),
        }
    }

    /// Whether a request of so many bytes must call [`Queue::wait`] before it takes room.
    pub(super) fn delays(&self, bytes: usize) -> bool {
        bytes >= QUEUED_BYTES_MIN && (!self.has_room(bytes, 0) || self.front.try_lock().is_err())
    }

    pub(super) async fn wait(&self, client: &Client, bytes: usize) -> Option<Arriving> {
        let _waiting = self.metrics.limits().waiting(Budget::Receive);
        let waiting = async {
            let _turn = client.receive_turn().await;
            let mut front = self.front.lock().await;
            while !self.has_room(bytes, front.arriving_bytes()) {
                if front.has_stalled(self.pool.taken()) {
                    return None;
                }
                sleep(LOOK_AGAIN).await;
            }
            Some(front.admit(bytes))
        };
        timeout(WAIT_MAX, waiting).await.ok().flatten()
    }

    /// The largest requests count as smaller, since small ones never leave the pool empty.
    fn has_room(&self, bytes: usize, arriving: usize) -> bool {
        let half = self.pool.share();
        self.pool.taken() + arriving + bytes.min(half - half / 4) <= half
    }
}

impl Front {
    fn arriving_bytes(&mut self) -> usize {
        let mut bytes = 0;
        self.arriving.retain(|it| {
            let due = it.upgrade().filter(|it| it.since.elapsed() < STALL_MAX);
            due.inspect(|it| bytes += it.bytes).is_some()
        });
        bytes
    }

    /// The next request inherits the answer, so a client that has stopped costs the whole queue one wait.
    fn has_stalled(&mut self, taken: usize) -> bool {
        let now = Instant::now();
        if taken < self.lowest.0 || now - self.looked > STALL_MAX {
            self.lowest = (taken, now);
        }
        self.looked = now;
        let has_stalled = now - self.lowest.1 > STALL_MAX;
        if has_stalled {
            // Any room that comes back from here on is progress.
            self.lowest.0 = taken;
        }
        has_stalled
    }

    fn admit(&mut self, bytes: usize) -> Arriving {
        let since = Instant::now();
        let arriving = Arriving(Arc::new(Announced { bytes, since }));
        self.arriving.push(Arc::downgrade(&arriving.0));
        self.lowest = (usize::MAX, since);
        arriving
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::pool::Kind;

    const MIB: usize = 1 << 20;

    fn queue() -> Queue {
        Queue::new(Pool::new(Kind::Received, 32 * MIB), Metrics::new("1"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_is_not_overtaken_and_holds_back_others_until_it_has_arrived() {
        let (queue, client) = (queue(), Arc::<Client>::default());
        assert!(!queue.delays(16 * MIB));
        let taken = queue.pool.take(&client, 14 * MIB).unwrap();
        assert!(!queue.delays(MIB) && queue.delays(10 * MIB));
        let mut large = queue.wait(&client, 10 * MIB).boxed();
        assert!((&mut large).now_or_never().is_none());
        assert!(queue.delays(MIB) && !queue.delays(QUEUED_BYTES_MIN - 1));
        taken.give_back(8 * MIB);
        let arriving = large.await.unwrap();
        let mut next = queue.wait(&client, MIB).boxed();
        assert!(timeout(STALL_MAX / 2, &mut next).await.is_err());
        drop(arriving);
        assert!(timeout(2 * LOOK_AGAIN, next).await.unwrap().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn clients_that_stop_cost_the_whole_queue_one_wait() {
        let (queue, client) = (queue(), Arc::<Client>::default());
        let _announced = queue.wait(&client, 16 * MIB).await.unwrap();
        assert!(queue.wait(&client, MIB).await.is_some());
        let _taken = queue.pool.take(&client, 16 * MIB).unwrap();
        let began = Instant::now();
        for _ in 0..100 {
            assert!(queue.wait(&client, MIB).await.is_none());
        }
        assert!((STALL_MAX..2 * STALL_MAX).contains(&began.elapsed()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_of_one_address_has_one_place_in_the_queue() {
        let (queue, crowd) = (queue(), Arc::<Client>::default());
        let taken = queue.pool.take(&crowd, 16 * MIB).unwrap();
        let other = Client::default();
        let mut waiting = [&*crowd, &crowd, &other].map(|it| queue.wait(it, 8 * MIB).boxed());
        for it in &mut waiting {
            assert!(it.now_or_never().is_none());
        }
        drop(taken);
        let [first, mut second, of_other] = waiting;
        let _first = first.await.unwrap();
        assert!((&mut second).now_or_never().is_none());
        assert!(of_other.now_or_never().flatten().is_some());
    }
}

//! Limits the rates of uploads and cold reads while producers write, since all share the cores and the network.
//!
//! A limit is its setting plus the average rate at which the tiered partitions grow. So a peak of the producers goes first, and
//! yet uploads catch up with them. Each further reader of a partition adds twice that rate, so that all of them catch up too.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_types::{TopicId, lock::Locked as _};
use tokio::time::{Instant, sleep};

/// The limits hold for so long after a produce.
const ACTIVE_MS: u64 = 1000;
/// The time constant of the average. Uploads lag by at most this time behind a steady producer.
const AVERAGE_SECONDS: f64 = 30.0;
/// A request that starts late leaves so much time to the next ones, since timers are coarse.
const BURST_MAX: Duration = Duration::from_millis(5);
/// How soon a waiting request notices that its limit has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Turn = tokio::sync::Mutex<()>;

/// What producers do on this node.
pub(super) struct Traffic {
    started: Instant,
    active_until_ms: AtomicU64,
    /// [`Traffic::recent_bytes`] at a time.
    recent: Mutex<(f64, Instant)>,
}

/// Spaces the starts of requests. Topics take turns, so that one with many partitions does not hold up the others.
pub(super) struct RateLimit {
    traffic: Arc<Traffic>,
    /// 0: no limit.
    bytes_per_second: u64,
    is_lifted: AtomicBool,
    /// The most readers at different offsets of one partition.
    readers: AtomicU64,
    topics: Mutex<BTreeMap<TopicId, Weak<Turn>>>,
    /// When the next request may start.
    due: tokio::sync::Mutex<Instant>,
}

impl Traffic {
    pub(super) fn new(now: Instant) -> Arc<Self> {
        Arc::new(Self {
            started: now,
            active_until_ms: AtomicU64::new(0),
            recent: Mutex::new((0.0, now)),
        })
    }

    pub(super) fn note_produce(&self, now: Instant) {
        self.active_until_ms
            .store(self.elapsed_ms(now) + ACTIVE_MS, Relaxed);
    }

    /// Counts new bytes of the tiered partitions that this node leads. Only one task may call it.
    pub(super) fn note_growth(&self, bytes: u64, now: Instant) {
        let sum = self.recent_bytes(now) + bytes as f64;
        *self.recent.locked() = (sum, now);
    }

    /// The sum of the growth, with exponential decay. A limit holds back at most so many new bytes.
    pub(super) fn recent_bytes(&self, now: Instant) -> f64 {
        let (bytes, at) = *self.recent.locked();
        bytes * (-(now - at).as_secs_f64() / AVERAGE_SECONDS).exp()
    }

    fn is_active(&self, now: Instant) -> bool {
        self.elapsed_ms(now) < self.active_until_ms.load(Relaxed)
    }

    fn elapsed_ms(&self, now: Instant) -> u64 {
        (now - self.started).as_millis() as u64
    }
}

impl RateLimit {
    pub(super) fn new(traffic: &Arc<Traffic>, bytes_per_second: u64) -> Self {
        Self {
            traffic: Arc::clone(traffic),
            bytes_per_second,
            is_lifted: AtomicBool::new(false),
            readers: AtomicU64::new(1),
            topics: Mutex::default(),
            due: traffic.started.into(),
        }
    }

    pub(super) fn set_lifted(&self, is_lifted: bool) {
        self.is_lifted.store(is_lifted, Relaxed);
    }

    pub(super) fn set_readers(&self, readers: usize) {
        self.readers.store(readers.max(1) as u64, Relaxed);
    }

    /// Waits until a request may start, or is no longer wanted. Safe to cancel, but a call that is not polled holds up the others.
    pub(super) async fn take(&self, topic: TopicId, bytes: u64, is_wanted: impl Fn() -> bool) {
        if bytes == 0 {
            return;
        }
        let turn = self.turn_of(topic);
        let _turn = turn.lock().await;
        let mut due = self.due.lock().await;
        while is_wanted()
            && let Err(wait) = self.try_take(&mut due, bytes, Instant::now())
        {
            sleep(wait.min(CHECK_INTERVAL)).await;
        }
    }

    /// Fails with the time to wait.
    fn try_take(&self, due: &mut Instant, bytes: u64, now: Instant) -> Result<(), Duration> {
        if self.bytes_per_second == 0
            || self.is_lifted.load(Relaxed)
            || !self.traffic.is_active(now)
        {
            *due = now;
            return Ok(());
        }
        if now < *due {
            return Err(*due - now);
        }
        let growth = self.traffic.recent_bytes(now) / AVERAGE_SECONDS;
        let times = 2 * self.readers.load(Relaxed) - 1;
        let rate = self.bytes_per_second as f64 + growth * times as f64;
        *due +=
            (now - *due).saturating_sub(BURST_MAX) + Duration::from_secs_f64(bytes as f64 / rate);
        Ok(())
    }

    fn turn_of(&self, topic: TopicId) -> Arc<Turn> {
        let mut topics = self.topics.locked();
        let found = topics.get(&topic).and_then(Weak::upgrade);
        found.unwrap_or_else(|| {
            let turn = Arc::default();
            topics.retain(|_, it| it.strong_count() > 0);
            topics.insert(topic, Arc::downgrade(&turn));
            turn
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::future::{join, join_all};

    use super::*;

    const MIB: u64 = 1 << 20;
    const STEP: Duration = Duration::from_millis(1);

    /// The MiB that pass a limit of 10 MiB/s in each second, while tiered partitions grow by so many.
    fn rates(growth_mib: u64, readers: usize, seconds: usize) -> Vec<u64> {
        let mut now = Instant::now();
        let (traffic, mut due) = (Traffic::new(now), now);
        let limit = RateLimit::new(&traffic, 10 * MIB);
        limit.set_readers(readers);
        let mut step = || {
            now += STEP;
            traffic.note_produce(now);
            traffic.note_growth(growth_mib * MIB / 1000, now);
            u64::from(limit.try_take(&mut due, MIB, now).is_ok())
        };
        Vec::from_iter((0..seconds).map(|_| (0..1000).map(|_| step()).sum()))
    }

    #[test]
    fn a_peak_goes_first_and_a_steady_producer_is_overtaken() {
        assert_eq!(rates(0, 1, 3)[1..], [10, 10]);
        let passed = rates(100, 1, 400);
        assert!(passed[0] < 15, "{passed:?}");
        let mut behind = 0_u64;
        for mib in passed {
            behind = (behind + 100).saturating_sub(mib);
            assert!(behind <= 100 * AVERAGE_SECONDS as u64);
        }
        assert_eq!(behind, 0);
    }

    #[test]
    fn five_readers_overtake_a_producer_and_share_the_limit_without_one() {
        assert!(rates(50, 5, 40)[39] > 5 * 50);
        assert_eq!(rates(0, 5, 3)[1..], [10, 10]);
    }

    #[test]
    fn the_limit_holds_only_while_it_is_set_and_producers_write() {
        for (rate, is_lifted, quiet_ms, holds) in [
            (MIB, false, ACTIVE_MS - 1, true),
            (MIB, false, ACTIVE_MS, false),
            (MIB, true, 0, false),
            (0, false, 0, false),
        ] {
            let now = Instant::now();
            let (traffic, mut due) = (Traffic::new(now), now);
            let limit = RateLimit::new(&traffic, rate);
            traffic.note_produce(now);
            assert_eq!(limit.try_take(&mut due, 100 * MIB, now), Ok(()));
            limit.set_lifted(is_lifted);
            let later = now + Duration::from_millis(quiet_ms);
            assert_eq!(limit.try_take(&mut due, 1, later).is_err(), holds);
        }
    }

    #[tokio::test]
    async fn topics_take_turns() {
        let limit = &RateLimit::new(&Traffic::new(Instant::now()), MIB);
        let (order, held) = (&Mutex::new(Vec::new()), limit.due.lock().await);
        let requests = [1, 1, 1, 2].map(|topic| async move {
            limit.take(TopicId(topic), MIB, || true).await;
            order.locked().push(topic);
        });
        join(join_all(requests), async { drop(held) }).await;
        assert_eq!(*order.locked(), [1, 2, 1, 1]);
    }
}

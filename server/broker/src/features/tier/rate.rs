//! Limits the rates of uploads and cold reads while producers write, since all share the cores and the network.
//!
//! A limit is its part of the background budget plus the average rate at which the tiered partitions grow. So a peak of the producers goes first, and
//! yet uploads catch up with them. Each further reader of a partition adds twice that rate, so that all of them catch up too.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_storage::background::{Budget, Rate, Share};
use kelda_types::{TopicId, lock::Locked as _};
use tokio::time::{Instant, sleep};

/// The time constant of the average. Uploads lag by at most this time behind a steady producer.
const AVERAGE_SECONDS: f64 = 30.0;
/// How soon a waiting request notices that its limit has ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Turn = tokio::sync::Mutex<()>;

/// What producers do on this node.
pub(super) struct Traffic {
    budget: Budget,
    /// [`Traffic::recent_bytes`] at a time.
    recent: Mutex<(f64, Instant)>,
}

/// Spaces the starts of requests. Topics take turns, so that one with many partitions does not hold up the others.
pub(super) struct RateLimit {
    traffic: Arc<Traffic>,
    is_lifted: AtomicBool,
    /// The most readers at different offsets of one partition.
    readers: AtomicU64,
    topics: Mutex<BTreeMap<TopicId, Weak<Turn>>>,
    share: tokio::sync::Mutex<Share>,
}

impl Traffic {
    pub(super) fn new(budget: Budget, now: Instant) -> Arc<Self> {
        let recent = Mutex::new((0.0, now));
        Arc::new(Self { budget, recent })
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
}

impl RateLimit {
    /// 0: no limit.
    pub(super) fn new(traffic: &Arc<Traffic>, bytes_per_second: u64) -> Self {
        Self {
            traffic: Arc::clone(traffic),
            is_lifted: AtomicBool::new(false),
            readers: AtomicU64::new(1),
            topics: Mutex::default(),
            share: traffic
                .budget
                .share(Rate::WhileBusy(bytes_per_second))
                .into(),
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
        let mut share = self.share.lock().await;
        while is_wanted()
            && let Err(wait) = self.try_take(&mut share, bytes, Instant::now())
        {
            sleep(wait.min(CHECK_INTERVAL)).await;
        }
    }

    /// Fails with the time to wait.
    fn try_take(&self, share: &mut Share, bytes: u64, now: Instant) -> Result<(), Duration> {
        if self.is_lifted.load(Relaxed) {
            share.hurry(now);
            return Ok(());
        }
        let wait = share.wait(now);
        if !wait.is_zero() {
            return Err(wait);
        }
        let growth = self.traffic.recent_bytes(now) / AVERAGE_SECONDS;
        let times = 2 * self.readers.load(Relaxed) - 1;
        share.spend(bytes, growth * times as f64, now);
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
        let traffic = Traffic::new(Budget::default(), now);
        let limit = RateLimit::new(&traffic, 10 * MIB);
        let mut share = limit.share.try_lock().unwrap();
        limit.set_readers(readers);
        let mut step = || {
            now += STEP;
            traffic.budget.note_append();
            traffic.note_growth(growth_mib * MIB / 1000, now);
            u64::from(limit.try_take(&mut share, MIB, now).is_ok())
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
        for (rate, is_lifted, is_busy, holds) in [
            (MIB, false, true, true),
            (MIB, false, false, false),
            (MIB, true, true, false),
            (0, false, true, false),
        ] {
            let now = Instant::now();
            let traffic = Traffic::new(Budget::default(), now);
            let limit = RateLimit::new(&traffic, rate);
            let mut share = limit.share.try_lock().unwrap();
            if is_busy {
                traffic.budget.note_append();
            }
            assert_eq!(limit.try_take(&mut share, 100 * MIB, now), Ok(()));
            limit.set_lifted(is_lifted);
            assert_eq!(limit.try_take(&mut share, 1, now).is_err(), holds);
        }
    }

    #[tokio::test]
    async fn topics_take_turns() {
        let limit = &RateLimit::new(&Traffic::new(Budget::default(), Instant::now()), MIB);
        let (order, held) = (&Mutex::new(Vec::new()), limit.share.lock().await);
        let requests = [1, 1, 1, 2].map(|topic| async move {
            limit.take(TopicId(topic), MIB, || true).await;
            order.locked().push(topic);
        });
        join(join_all(requests), async { drop(held) }).await;
        assert_eq!(*order.locked(), [1, 2, 1, 1]);
    }
}

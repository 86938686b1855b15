//! Tests of the turns, the limits and the expiry of the cache.

use std::{
    future::{pending, ready},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use futures::future::join_all;
use kelda_storage::background::Budget;
use tokio::task::yield_now;

use super::*;
use crate::tier::rate::Traffic;

impl Value for u64 {}

/// It has room for four values.
fn cache() -> Arc<Cache<u64>> {
    let rate = RateLimit::new(&Traffic::new(Default::default(), Instant::now()), 0);
    Cache::new(Handle::current(), 4, KEEP, rate)
}

fn want(partition: i32, end: u64) -> Want {
    let partition = PartitionId::new(1, partition);
    Want {
        key: Key {
            partition,
            end,
            checksum: 7,
        },
        bytes: 1,
        cost_bytes: 1,
        is_ahead: false,
    }
}

async fn read(cache: &Arc<Cache<u64>>, want: Want, loads: &AtomicUsize) -> u64 {
    loop {
        let found = cache.get(want, || {
            loads.fetch_add(1, Relaxed);
            ready(Ok(want.key.end)).boxed()
        });
        match found {
            Err(Miss::Loading(done)) => done.cancelled().await,
            found => return found.unwrap(),
        }
    }
}

fn age(cache: &Cache<u64>, by: Duration) {
    let mut state = cache.state.locked();
    state.silent_since -= by;
    for entry in state.entries.values_mut() {
        entry.since -= by;
        entry.used -= by;
    }
}

#[tokio::test]
async fn a_hundred_readers_take_turns_within_the_budget_and_load_each_value_once() {
    let (cache, loads) = (&cache(), &AtomicUsize::new(0));
    let readers = (0..100).map(|partition| async move {
        for end in 1..=3 {
            let want = want(partition, end);
            for _ in 0..5 {
                assert_eq!(read(cache, want, loads).await, end);
                assert!(cache.state.locked().bytes <= 4);
                yield_now().await;
            }
            cache.pass(want.key.partition, end, None);
        }
    });
    join_all(readers).await;
    assert_eq!(loads.load(Relaxed), 300);
}

#[tokio::test]
async fn a_load_outlasts_its_caller_and_an_idle_cache_empties() {
    let (cache, loads) = (cache(), AtomicUsize::new(0));
    assert_eq!(read(&cache, want(0, 1), &loads).now_or_never(), None);
    assert_eq!(read(&cache, want(0, 1), &loads).await, 1);
    assert_eq!(loads.load(Relaxed), 1);
    assert!(cache.drop_expired());
    age(&cache, KEEP);
    assert!(!cache.drop_expired());
    assert_eq!(cache.state.locked().bytes, 0);
}

#[tokio::test]
async fn a_frozen_store_is_an_outage_and_loads_without_callers_leave_the_queue() {
    let cache = cache();
    let get = |end| cache.get(want(0, end), || pending().boxed());
    let started = (0..2000).filter(|end| matches!(get(*end), Err(Miss::Loading(_))));
    assert_eq!(started.count(), QUEUED_MAX);
    while cache.state.locked().loading < 4 {
        yield_now().await;
    }
    age(&cache, SILENCE_MAX);
    assert!(matches!(get(0), Err(Miss::Outage)));
    while cache.state.locked().queued > 0 {
        yield_now().await;
    }
    assert!(cache.state.locked().entries.len() <= 4);
}

#[tokio::test]
async fn only_a_reader_that_passes_a_value_reads_ahead_and_only_in_half_of_the_budget() {
    let (cache, first) = (cache(), want(0, 10));
    read(&cache, first, &AtomicUsize::new(0)).await;
    assert_eq!(cache.pass(first.key.partition, 5, Some(first.key)), 0);
    assert_eq!(cache.pass(first.key.partition, 10, None), AHEAD_MAX / 2);
    let is_refused = [20, 30, 40].map(|end| {
        let ahead = Want {
            is_ahead: true,
            ..want(0, end)
        };
        matches!(cache.get(ahead, || pending().boxed()), Err(Miss::Busy))
    });
    assert_eq!(is_refused, [false, false, true]);
}

#[tokio::test]
async fn the_last_cold_value_of_a_reader_gives_way_soon() {
    let (cache, last) = (cache(), want(0, 1));
    read(&cache, last, &AtomicUsize::new(0)).await;
    let later = Instant::now() + IDLE_AT_END;
    assert_eq!(cache.state.locked().bytes_in_use(later), 1);
    cache.reach_end(last.key);
    assert_eq!(cache.state.locked().bytes_in_use(later), 0);
}

#[tokio::test]
async fn slow_loads_lower_the_limit_of_loads_and_quick_ones_raise_it() {
    let cache = cache();
    for (took, limit) in [(LOAD_TIMEOUT, LOADS_MIN), (Duration::ZERO, LOADS_MAX)] {
        cache.state.locked().loading = LOADS_MAX;
        for _ in 0..LOADS_MAX {
            cache.finish(want(0, 1).key, Ok(1), took);
        }
        assert_eq!(cache.state.locked().loading_max, limit);
    }
}

#[tokio::test]
async fn an_urgent_caller_ends_the_wait_of_a_load_for_the_rate_limit() {
    let (budget, loads) = (Budget::default(), &AtomicUsize::new(0));
    budget.note_append();
    assert!(budget.is_busy(Instant::now() + Duration::from_secs(3600)));
    let traffic = Traffic::new(budget, Instant::now());
    let cache = Cache::new(Handle::current(), 4, KEEP, RateLimit::new(&traffic, 1));
    let costing = |end, cost_bytes| Want {
        cost_bytes,
        ..want(0, end)
    };
    read(&cache, costing(1, 3600), loads).await;
    for _ in 0..10 {
        assert_eq!(read(&cache, costing(2, 1), loads).now_or_never(), None);
        yield_now().await;
    }
    assert_eq!(read(&cache, costing(2, 0), loads).await, 2);
    assert_eq!(loads.load(Relaxed), 2);
}

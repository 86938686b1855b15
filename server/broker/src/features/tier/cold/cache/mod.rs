//! A cache whose loads are shared, run on the tier's thread, and outlast their callers.
//!
//! If readers want more than its budget, their loads take turns. Evicting the least recently used value at once would drop
//! each run before its reader is through, and so multiply the requests.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_machine::consumer_group::PartitionId;
use kelda_storage::Damage;
use kelda_types::lock::Locked as _;
use tokio::{
    runtime::Handle,
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::tier::rate::RateLimit;

/// A caller waits so long for a load, and then asks again.
pub(super) const WAIT: Duration = Duration::from_secs(1);
/// The limit of running loads moves between these. On a slow link, many loads would share it until all time out.
const LOADS_MIN: usize = 2;
const LOADS_MAX: usize = 32;
/// Loads that wait for their turn. As many again may wait if the rate limit does not hold them.
const QUEUED_MAX: usize = 1024;
/// Each entry counts as at least this fraction of the budget, which bounds their number.
const ENTRIES_MAX: usize = 2048;
const LOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The store counts as down when no load has succeeded for so long. The loads go on.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// An entry that nobody has asked for in this time gives way to others.
const IDLE: Duration = Duration::from_secs(2);
/// The same for a value whose reader will not pass it, since its next records are in the log.
const IDLE_AT_END: Duration = Duration::from_millis(200);
/// An unused value is dropped after this time.
const KEEP: Duration = Duration::from_secs(30);
/// The same once a reader has passed it. Damage is remembered as long.
const KEEP_BRIEFLY: Duration = Duration::from_secs(5);
/// How often a load that lacks memory looks for idle values.
const ROOM_INTERVAL: Duration = Duration::from_millis(50);
/// Runs that are loaded ahead of a reader.
const AHEAD_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) partition: PartitionId,
    /// The offset after the records that the value covers.
    pub(super) end: u64,
    /// That of the object. After a forced recovery, the same offsets may have other records.
    pub(super) checksum: u32,
}

/// A request for a value.
#[derive(Clone, Copy)]
pub(super) struct Want {
    pub(super) key: Key,
    /// The memory that it will take.
    pub(super) bytes: usize,
    /// What its load counts for in the rate limit; 0: it does not wait for that, whoever has started it.
    pub(super) cost_bytes: u64,
    /// Nobody needs it yet, so it is loaded only while half of the budget is spare.
    pub(super) is_ahead: bool,
}

/// Why a value is not at hand.
#[derive(Clone, Debug)]
pub(super) enum Miss {
    /// The token is cancelled when the load has ended.
    Loading(CancellationToken),
    /// No load has started, because there are too many.
    Busy,
    /// The store fails, or is not that of the cluster.
    Outage,
    /// The store has lost these offsets.
    Damaged(Range<u64>, Damage),
    /// No object has ever had these offsets.
    Lost(Range<u64>),
}

pub(super) trait Value: Clone + Send + 'static {
    /// Memory that was not known before the load.
    fn extra_bytes(&self) -> usize {
        0
    }

    /// Such a value expires even while it is used, so that readers notice a repair.
    fn is_damaged(&self) -> bool {
        false
    }
}

pub(super) type Load<V> = BoxFuture<'static, Result<V, Miss>>;

pub(super) struct Cache<V> {
    runtime: Handle,
    /// A larger value is loaded alone.
    bytes_max: usize,
    /// For so long after its load, a value that is in use does not give way.
    turn_time: Duration,
    rate: RateLimit,
    state: Mutex<State<V>>,
    /// Only tasks of the cache wait for it: a caller that is not polled would hold up all others.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

struct State<V> {
    entries: BTreeMap<Key, Entry<V>>,
    /// Of all entries but the queued ones.
    bytes: usize,
    queued: usize,
    loading: usize,
    loading_max: usize,
    /// Since when the running loads have been without a success.
    silent_since: Instant,
    has_sweeper: bool,
}

struct Entry<V> {
    value: Result<V, Miss>,
    bytes: usize,
    /// Ends the wait of its load for the rate limit.
    hurry: CancellationToken,
    /// When it was made, or its load ended.
    since: Instant,
    used: Instant,
    /// A reader has come as far as this value, which is thus not only loaded ahead.
    is_reached: bool,
    /// Its last reader has gone on to the next value.
    is_passed: bool,
    /// Its last reader has got the last cold records.
    is_at_end: bool,
    /// How many values are loaded ahead of its reader.
    ahead: usize,
}

impl<V: Value> Entry<V> {
    fn has_expired(&self, now: Instant) -> bool {
        match &self.value {
            Ok(value) if value.is_damaged() => now - self.since >= KEEP_BRIEFLY,
            Ok(_) if self.is_passed => now - self.used >= KEEP_BRIEFLY,
            Ok(_) => now - self.used >= KEEP,
            Err(Miss::Loading(_)) => false,
            Err(Miss::Damaged(..) | Miss::Lost(_)) => now - self.since >= KEEP_BRIEFLY,
            Err(Miss::Busy | Miss::Outage) => now - self.since >= WAIT,
        }
    }

    fn is_loading(&self) -> bool {
        matches!(self.value, Err(Miss::Loading(_)))
    }

    fn is_in_use(&self, now: Instant) -> bool {
        let idle = if self.is_at_end { IDLE_AT_END } else { IDLE };
        !self.is_passed && now - self.used < idle
    }
}

impl<V: Value> State<V> {
    fn evict(&mut self, key: Key) {
        self.bytes -= self.entries.remove(&key).map_or(0, |it| it.bytes);
    }

    fn wanted(&self, key: Key, now: Instant) -> Option<&Entry<V>> {
        self.entries.get(&key).filter(|it| it.is_in_use(now))
    }

    /// The most readers that one partition has at different values.
    fn readers(&self, now: Instant) -> usize {
        let entries = self.entries.iter();
        let reached = entries.filter(|(_, it)| it.is_reached && it.is_in_use(now));
        let partitions = Vec::from_iter(reached.map(|(key, _)| key.partition));
        let counts = partitions.chunk_by(PartialEq::eq).map(<[_]>::len);
        counts.max().unwrap_or(0)
    }

    fn bytes_in_use(&self, now: Instant) -> usize {
        let used = self
            .entries
            .values()
            .filter(|it| it.is_loading() || it.is_in_use(now));
        used.map(|it| it.bytes).sum()
    }
}

impl<V: Value> Cache<V> {
    pub(super) fn new(
        runtime: Handle,
        bytes_max: usize,
        turn_time: Duration,
        rate: RateLimit,
    ) -> Arc<Self> {
        Arc::new(Self {
            runtime,
            bytes_max,
            turn_time,
            rate,
            state: Mutex::new(State {
                entries: BTreeMap::new(),
                bytes: 0,
                queued: 0,
                loading: 0,
                loading_max: LOADS_MAX,
                silent_since: Instant::now(),
                has_sweeper: false,
            }),
            turn: tokio::sync::Mutex::new(()),
            freed: Notify::new(),
        })
    }

    /// The value, if it is at hand. Otherwise this starts its load.
    pub(super) fn get(
        self: &Arc<Self>,
        want: Want,
        load: impl FnOnce() -> Load<V>,
    ) -> Result<V, Miss> {
        let (mut state, now) = (self.state.locked(), Instant::now());
        let is_silent = state.loading > 0 && now - state.silent_since >= SILENCE_MAX;
        match state.entries.get_mut(&want.key) {
            Some(entry) if entry.has_expired(now) => state.evict(want.key),
            Some(entry) => {
                (entry.used, entry.is_passed, entry.is_at_end) = (now, false, false);
                entry.is_reached |= !want.is_ahead;
                if want.cost_bytes == 0 {
                    entry.hurry.cancel();
                }
                if is_silent && entry.is_loading() && now - entry.since >= WAIT {
                    return Err(Miss::Outage);
                }
                return entry.value.clone();
            }
            None => {}
        }
        let bytes = want.bytes.max(self.bytes_max / ENTRIES_MAX);
        let queued_max = QUEUED_MAX * if want.cost_bytes == 0 { 2 } else { 1 };
        if state.queued >= queued_max
            || (want.is_ahead && state.bytes_in_use(now) + bytes > self.bytes_max / 2)
        {
            return Err(if is_silent { Miss::Outage } else { Miss::Busy });
        }
        let (done, hurry) = (CancellationToken::new(), CancellationToken::new());
        let entry = Entry {
            value: Err(Miss::Loading(done.clone())),
            bytes,
            hurry: hurry.clone(),
            since: now,
            used: now,
            is_reached: !want.is_ahead,
            is_passed: false,
            is_at_end: false,
            ahead: 0,
        };
        state.entries.insert(want.key, entry);
        state.queued += 1;
        let has_sweeper = std::mem::replace(&mut state.has_sweeper, true);
        drop(state);
        if !has_sweeper {
            self.runtime.spawn(Arc::clone(self).sweep().boxed());
        }
        self.runtime.spawn(
            Arc::clone(self)
                .fill(want, load(), hurry, done.clone())
                .boxed(),
        );
        Err(Miss::Loading(done))
    }

    /// Notes that a reader is at the offset `end`, where it has found the value `next`, or must wait. Returns how many values
    /// to load ahead: none unless it has just passed one.
    pub(super) fn pass(&self, partition: PartitionId, end: u64, next: Option<Key>) -> usize {
        let key = |checksum| Key {
            partition,
            end,
            checksum,
        };
        let mut state = self.state.locked();
        let found = state.entries.range_mut(key(0)..=key(u32::MAX)).next();
        let Some((_, passed)) = found.filter(|(_, it)| it.value.is_ok()) else {
            return 0;
        };
        if !std::mem::replace(&mut passed.is_passed, true) {
            passed.ahead = match next {
                // The values would expire before such a slow reader reaches them.
                _ if passed.since.elapsed() >= KEEP / 3 => passed.ahead / 2,
                Some(_) => passed.ahead.max(1),
                None => (passed.ahead + AHEAD_MAX / 2).min(AHEAD_MAX),
            };
            self.freed.notify_one();
        }
        let ahead = passed.ahead;
        if let Some(next) = next.and_then(|key| state.entries.get_mut(&key)) {
            next.ahead = ahead;
        }
        ahead
    }

    /// Lets a value give way soon. Not at once, since its reader may have taken only some of the records that it got.
    pub(super) fn reach_end(&self, key: Key) {
        let mut state = self.state.locked();
        if let Some(entry) = state.entries.get_mut(&key) {
            entry.is_at_end = entry.value.is_ok();
        }
    }

    async fn fill(
        self: Arc<Self>,
        want: Want,
        load: Load<V>,
        hurry: CancellationToken,
        done: CancellationToken,
    ) {
        let key = want.key;
        let readers = self.state.locked().readers(Instant::now());
        self.rate.set_readers(readers);
        let is_wanted = || self.state.locked().wanted(key, Instant::now()).is_some();
        let turn = self
            .rate
            .take(key.partition.topic, want.cost_bytes, is_wanted);
        hurry.run_until_cancelled(turn).await;
        if self.wait_for_room(key).await {
            let started = Instant::now();
            let value = timeout(LOAD_TIMEOUT, load).await;
            self.finish(key, value.unwrap_or(Err(Miss::Outage)), started.elapsed());
        }
        done.cancel();
    }

    /// Returns `false` if all callers have left meanwhile.
    async fn wait_for_room(&self, key: Key) -> bool {
        let _turn = self.turn.lock().await;
        loop {
            if let Some(is_wanted) = self.take_room(key) {
                return is_wanted;
            }
            // Values also give way as they age.
            let _ = timeout(ROOM_INTERVAL, self.freed.notified()).await;
        }
    }

    /// As [`Cache::wait_for_room`]; `None` if the load must wait.
    fn take_room(&self, key: Key) -> Option<bool> {
        let (mut state, now) = (self.state.locked(), Instant::now());
        let Some(bytes) = state.wanted(key, now).map(|it| it.bytes) else {
            state.entries.remove(&key);
            state.queued -= 1;
            return Some(false);
        };
        if state.loading >= state.loading_max {
            return None;
        }
        while state.bytes > 0 && state.bytes + bytes > self.bytes_max {
            let loaded = state.entries.iter().filter(|(_, it)| !it.is_loading());
            let spare =
                loaded.filter(|(_, it)| !it.is_in_use(now) || now - it.since >= self.turn_time);
            let oldest = *spare.min_by_key(|(_, it)| (!it.is_passed, it.used))?.0;
            state.evict(oldest);
        }
        if state.loading == 0 {
            state.silent_since = now;
        }
        state.queued -= 1;
        state.loading += 1;
        state.bytes += bytes;
        Some(true)
    }

    fn finish(&self, key: Key, value: Result<V, Miss>, took: Duration) {
        let (mut guard, now) = (self.state.locked(), Instant::now());
        let state = &mut *guard;
        state.loading -= 1;
        state.loading_max = match took < SILENCE_MAX {
            true => (state.loading_max + 1).min(LOADS_MAX),
            false => (state.loading_max - 1).max(LOADS_MIN),
        };
        if value.is_ok() {
            state.silent_since = now;
        }
        if let Some(entry) = state.entries.get_mut(&key) {
            state.bytes -= entry.bytes;
            entry.bytes = match &value {
                Ok(value) => entry.bytes + value.extra_bytes(),
                Err(_) => self.bytes_max / ENTRIES_MAX,
            };
            state.bytes += entry.bytes;
            (entry.value, entry.since, entry.used) = (value, now, now);
        }
        self.freed.notify_one();
    }

    /// Runs until the cache is empty.
    async fn sweep(self: Arc<Self>) {
        while self.drop_expired() {
            sleep(WAIT).await;
        }
    }

    /// Returns whether entries are left.
    fn drop_expired(&self) -> bool {
        let (mut state, now) = (self.state.locked(), Instant::now());
        let expired = state.entries.iter().filter(|(_, it)| it.has_expired(now));
        let keys: Vec<Key> = expired.map(|(key, _)| *key).collect();
        let dropped: Vec<_> = keys
            .iter()
            .filter_map(|key| state.entries.remove(key))
            .collect();
        state.bytes -= dropped.iter().map(|it| it.bytes).sum::<usize>();
        let has_entries = !state.entries.is_empty();
        state.has_sweeper = has_entries;
        // Readers must not wait while the memory is freed.
        drop(state);
        has_entries
    }
}

#[cfg(test)]
mod tests;

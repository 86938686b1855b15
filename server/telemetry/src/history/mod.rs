//! The counts of the last minutes, in steps of a few seconds.
//!
//! Whoever does some work adds it to the present step. Nothing samples, so a step without work takes neither time nor memory.

mod node;
mod sharded;
#[cfg(test)]
mod tests;

use std::{
    borrow::Borrow,
    collections::{BTreeMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

use kelda_types::lock::Locked as _;
pub use node::NODE_COUNTS;
pub(crate) use node::NodeHistory;
pub use sharded::Sharded;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

/// Length of a step.
pub const STEP_MS: i64 = 5000;
/// Steps that are kept: five minutes, and the present one.
pub const STEPS: usize = 61;
/// The clocks of two callers may differ by so many steps. After a larger difference, the clock was set back.
const SKEW_STEPS: i64 = 2;

/// The number of the step of a time since the Unix epoch. So the steps of all nodes are the same.
pub fn step_of(time_ms: i64) -> i64 {
    time_ms.div_euclid(STEP_MS)
}

/// `N` counts for each step, by its age. The present step has the age 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Past<const N: usize> {
    /// The steps below this age are known.
    pub known: usize,
    /// Older steps have only zeros.
    pub rows: Vec<[i64; N]>,
}

impl<const N: usize> Past<N> {
    /// The counts of a step.
    pub fn at(&self, age: usize) -> [i64; N] {
        self.rows.get(age).copied().unwrap_or([0; N])
    }

    /// The sums over some steps.
    pub fn sum(&self, ages: impl IntoIterator<Item = usize>) -> [i64; N] {
        let mut sum = [0; N];
        for age in ages {
            add(&mut sum, self.at(age));
        }
        sum
    }

    /// Adds another one. A step stays known if it is known in both.
    pub fn add(&mut self, other: &Self) {
        self.known = self.known.min(other.known);
        for (age, counts) in other.rows.iter().enumerate() {
            self.add_at(age, *counts);
        }
    }

    fn add_at(&mut self, age: usize, counts: [i64; N]) {
        if self.rows.len() <= age {
            self.rows.resize(age + 1, [0; N]);
        }
        add(&mut self.rows[age], counts);
    }
}

fn add<const N: usize>(sum: &mut [i64; N], counts: [i64; N]) {
    for (sum, count) in sum.iter_mut().zip(counts) {
        *sum = sum.saturating_add(count);
    }
}

/// The steps in which something was counted, oldest first.
#[derive(Default)]
struct Steps<const N: usize>(VecDeque<(i64, [i64; N])>);

impl<const N: usize> Steps<N> {
    fn add(&mut self, step: i64, counts: [i64; N]) {
        while self.last() > step + SKEW_STEPS {
            self.0.pop_back();
        }
        while self.0.front().is_some_and(|it| it.0 <= step - STEPS as i64) {
            self.0.pop_front();
        }
        match self.0.back_mut() {
            Some((last, sum)) if *last >= step => add(sum, counts),
            _ => self.0.push_back((step, counts)),
        }
    }

    fn last(&self) -> i64 {
        self.0.back().map_or(i64::MIN, |it| it.0)
    }

    fn past(&self, now: i64, known: usize) -> Past<N> {
        let mut past = Past {
            known,
            rows: Vec::new(),
        };
        for (step, counts) in &self.0 {
            let age = (now - step).max(0) as usize;
            if age < known && *step <= now + SKEW_STEPS {
                past.add_at(age, *counts);
            }
        }
        past
    }
}

/// The number of steps up to `now_ms` that lie in the last `elapsed`, wholly or in part.
pub fn steps_within(elapsed: Duration, now_ms: i64) -> usize {
    let elapsed_ms = elapsed.as_millis().min(STEPS as u128 * STEP_MS as u128) as i64;
    let first = step_of(now_ms.saturating_sub(elapsed_ms));
    ((step_of(now_ms) - first + 1) as usize).min(STEPS)
}

/// The histories of those topics or consumer groups that were active lately. Each may keep an `X` beside its counts.
pub struct Histories<K, const N: usize, X = ()> {
    keys_max: usize,
    began: Instant,
    table: Mutex<Table<K, N, X>>,
    filled: Notify,
}

struct Table<K, const N: usize, X> {
    entries: BTreeMap<K, Entry<N, X>>,
    /// The last step in which counts were dropped for lack of room. Only an entry that is older knows that it is complete.
    lost: i64,
    /// The last step in which it has looked for room.
    searched: i64,
}

struct Entry<const N: usize, X> {
    /// As that of its table, when it was made.
    lost: i64,
    steps: Steps<N>,
    extra: X,
}

impl<K: Ord, const N: usize, X: Default> Histories<K, N, X> {
    /// It knows the time from now on, and keeps at most so many keys.
    pub fn new(keys_max: usize) -> Self {
        Self {
            keys_max,
            began: Instant::now(),
            table: Mutex::new(Table {
                entries: BTreeMap::new(),
                lost: i64::MIN,
                searched: i64::MIN,
            }),
            filled: Notify::new(),
        }
    }

    /// Adds counts to the step of `now_ms`, and lets the caller change the key's `X`.
    pub fn add<Q>(&self, key: &Q, now_ms: i64, counts: [i64; N], change: impl FnOnce(&mut X))
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        let step = step_of(now_ms);
        let mut table = self.table.locked();
        if let Some(entry) = table.entries.get_mut(key) {
            entry.steps.add(step, counts);
            return change(&mut entry.extra);
        }
        if !table.make_room(self.keys_max, step) {
            return;
        }
        let mut entry = Entry {
            lost: table.lost,
            steps: Steps::default(),
            extra: X::default(),
        };
        entry.steps.add(step, counts);
        change(&mut entry.extra);
        if table.entries.is_empty() {
            self.filled.notify_one();
        }
        table.entries.insert(key.to_owned(), entry);
    }

    /// Drops the history of a key.
    pub fn forget<Q: Ord + ?Sized>(&self, key: &Q)
    where
        K: Borrow<Q>,
    {
        self.table.locked().entries.remove(key);
    }

    /// The history of a key as of `now_ms`, and what `read` makes of its `X`.
    pub fn read<Q: Ord + ?Sized, T: Default>(
        &self,
        key: &Q,
        now_ms: i64,
        read: impl FnOnce(&X) -> T,
    ) -> (Past<N>, T)
    where
        K: Borrow<Q>,
    {
        let (now, table) = (step_of(now_ms), self.table.locked());
        let since_begin = steps_within(self.began.elapsed(), now_ms);
        let known = |lost: i64| now.saturating_sub(lost).clamp(0, since_begin as i64) as usize;
        match table.entries.get(key) {
            Some(entry) => (entry.steps.past(now, known(entry.lost)), read(&entry.extra)),
            None => (Steps::default().past(now, known(table.lost)), T::default()),
        }
    }

    /// Frees the histories that have become too old, for ever. It sets no timer while there are none.
    pub async fn expire(&self, now_ms: impl Fn() -> i64) {
        loop {
            self.filled.notified().await;
            loop {
                sleep(Duration::from_millis((STEPS as u64 + 1) * STEP_MS as u64)).await;
                if !self.retain_recent(step_of(now_ms())) {
                    break;
                }
            }
        }
    }

    /// Returns whether any are left.
    fn retain_recent(&self, now: i64) -> bool {
        let entries = &mut self.table.locked().entries;
        entries.retain(|_, it| it.steps.last().abs_diff(now) < STEPS as u64);
        !entries.is_empty()
    }
}

impl<K: Ord, const N: usize, X> Table<K, N, X> {
    /// Returns whether another key fits. A full table drops the keys that are not active now, and searches for them once in a step.
    fn make_room(&mut self, keys_max: usize, step: i64) -> bool {
        if self.entries.len() >= keys_max && std::mem::replace(&mut self.searched, step) != step {
            let lost = &mut self.lost;
            self.entries.retain(|_, it| {
                let is_active = it.steps.last() >= step - SKEW_STEPS;
                if !is_active {
                    *lost = it.steps.last().max(*lost);
                }
                is_active
            });
        }
        let has_room = self.entries.len() < keys_max;
        if !has_room {
            self.lost = step;
        }
        has_room
    }
}

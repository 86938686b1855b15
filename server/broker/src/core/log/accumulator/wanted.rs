//! The locks that writers have failed to get. Stages that only test conditions leave them alone until the writers have tried again.
//!
//! A condition needs only the grant to consume. Without this, readers that test one key again and again would keep its writers out.

use std::{collections::HashMap, time::Duration};

use kelda_machine::partition::stages::LOCKED_KEYS_MAX;
use kelda_proto::internal::v1::StageGuard;
use tokio::time::Instant;

/// It outlasts the pause of a home between two attempts. A writer that has given up delays conditions no longer than this.
const WANTED_FOR: Duration = Duration::from_secs(1);

/// Until when each lock is wanted.
#[derive(Default)]
pub(super) struct Wanted(HashMap<Lock, Instant>);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Lock {
    End,
    Key(u64),
}

fn locks(guard: &StageGuard) -> impl Iterator<Item = Lock> {
    let keys = guard.keys.iter().copied().map(Lock::Key);
    guard.locks_end.then_some(Lock::End).into_iter().chain(keys)
}

impl Wanted {
    pub(super) fn add(&mut self, guard: &StageGuard) {
        self.expire();
        let (until, room) = (Instant::now() + WANTED_FOR, LOCKED_KEYS_MAX - self.0.len());
        self.0.extend(locks(guard).take(room).map(|it| (it, until)));
    }

    pub(super) fn remove(&mut self, guard: &StageGuard) {
        if !self.0.is_empty() {
            locks(guard).for_each(|it| _ = self.0.remove(&it));
            self.expire();
        }
    }

    /// The lock of the end covers all keys.
    pub(super) fn overlaps(&mut self, guard: &StageGuard) -> bool {
        self.expire();
        let mut needed = locks(guard).chain([Lock::End]);
        !self.0.is_empty() && (guard.locks_end || needed.any(|it| self.0.contains_key(&it)))
    }

    fn expire(&mut self) {
        let now = Instant::now();
        self.0.retain(|_, until| *until > now);
        if self.0.is_empty() {
            self.0.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn guard(locks_end: bool, keys: &[u64]) -> StageGuard {
        StageGuard {
            locks_end,
            keys: keys.to_vec(),
            ..StageGuard::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lock_is_wanted_until_its_writer_comes_back_or_stays_away() {
        let tests = [guard(false, &[1]), guard(false, &[2]), guard(true, &[])];
        let refused = |wanted: &mut Wanted| tests.each_ref().map(|it| wanted.overlaps(it));
        let mut wanted = Wanted::default();
        wanted.add(&tests[0]);
        assert_eq!(refused(&mut wanted), [true, false, true]);
        wanted.remove(&tests[0]);
        assert_eq!(refused(&mut wanted), [false; 3]);
        wanted.add(&tests[2]);
        assert_eq!(refused(&mut wanted), [true; 3]);
        tokio::time::advance(WANTED_FOR).await;
        assert_eq!(refused(&mut wanted), [false; 3]);
    }
}

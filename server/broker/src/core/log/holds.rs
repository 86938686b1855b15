//! What a node keeps for the cuts that are being copied. It is only in memory, and lapses unless the copier renews it.

use std::{collections::HashMap, ops::Range, sync::Mutex, time::Duration};

use kelda_types::lock::Locked as _;
use tokio::time::Instant;

use super::Log;

/// Most cuts at a time. One more displaces the cut that would lapse first.
const CUTS_MAX: usize = 8;

/// A `T` for each cut, by its id.
#[derive(Default)]
pub(crate) struct Holds<T>(Mutex<HashMap<u64, (Instant, T)>>);

impl<T: Clone> Holds<T> {
    /// Keeps a value for so long. `None` releases the cut.
    pub(crate) fn set(&self, cut_id: u64, value: Option<T>, lease: Duration) {
        let mut all = self.0.locked();
        all.remove(&cut_id);
        let Some(value) = value else { return };
        let first = all.iter().min_by_key(|(_, it)| it.0).map(|(id, _)| *id);
        if let Some(first) = first.filter(|_| all.len() >= CUTS_MAX) {
            all.remove(&first);
        }
        all.insert(cut_id, (Instant::now() + lease, value));
    }

    pub(crate) fn get(&self, cut_id: u64) -> Option<T> {
        self.0.locked().get(&cut_id).map(|it| it.1.clone())
    }

    /// Drops the values that have lapsed, and returns the others.
    pub(crate) fn current(&self) -> Vec<T> {
        let (mut all, now) = (self.0.locked(), Instant::now());
        all.retain(|_, (until, _)| *until > now);
        all.values().map(|it| it.1.clone()).collect()
    }
}

impl Log {
    /// The offsets that this log has in each cut.
    pub(crate) fn holds(&self) -> &Holds<Range<i64>> {
        self.state()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hold_lapses_and_a_flood_of_cuts_displaces_no_renewed_one() {
        let (holds, second) = (Holds::default(), Duration::from_secs(1));
        holds.set(0, Some(0), 2 * second);
        (1..100).for_each(|id| holds.set(id, Some(id), second));
        assert_eq!(holds.current().len(), CUTS_MAX);
        tokio::time::advance(second).await;
        assert_eq!(holds.current(), [0]);
        holds.set(0, None, second);
        assert_eq!(holds.get(0), None);
    }
}

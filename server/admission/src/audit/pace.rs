//! Slows the callers whose changes are beyond their share of the log, so that none can flush the partition of such changes.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;

use super::Room;

/// A caller may fill the partition once in this time.
const FILL_TIME: Duration = Duration::from_secs(32 * 60 * 60);
/// It may be so far ahead. So it gets a quarter of the partition at once, and needs a day for the rest.
const AHEAD_MAX: Duration = Duration::from_secs(8 * 60 * 60);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When each principal is no longer ahead. Callers without credentials count as one.
    due: HashMap<Option<String>, Instant>,
    retention_bytes: Option<u64>,
}

impl Pace {
    /// A new limit of the topic frees all callers.
    pub(super) fn set_limit(&mut self, retention_bytes: Option<u64>) {
        if self.retention_bytes != retention_bytes {
            self.retention_bytes = retention_bytes;
            self.due.clear();
        }
    }

    /// Counts a change that has overflowed. The caller may do as much at each other node.
    pub(super) fn count(&mut self, principal: Option<String>, bytes: u64, room: &Room) {
        let now = Instant::now();
        if self.due.len() == self.due.capacity() {
            self.due.retain(|_, due| *due > now);
            self.due.reserve(self.due.len());
        }
        let part = bytes as f64 * room.node_count as f64 / room.retention_bytes.max(1) as f64;
        let due = self.due.entry(principal).or_insert(now);
        *due = now.max(*due) + FILL_TIME.mul_f64(part.min(1.0));
    }

    /// How long a caller must wait before its next change, and the limit that this protects.
    pub(super) fn wait(&self, principal: Option<&str>) -> Option<(Duration, u64)> {
        let due = self.due.get(&principal.map(str::to_owned))?;
        let ahead = due.duration_since(Instant::now());
        let wait = ahead.checked_sub(AHEAD_MAX).filter(|it| !it.is_zero())?;
        Some((wait, self.retention_bytes?))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const ROOM: Room = Room {
        size_bytes: 0,
        end_bytes: 0,
        retention_bytes: 1 << 20,
        node_count: 2,
    };

    #[tokio::test(start_paused = true)]
    async fn a_caller_at_all_nodes_needs_a_day_to_fill_the_partition() {
        let (mut pace, began) = (Pace::default(), Instant::now());
        let app = Some("app");
        pace.set_limit(Some(ROOM.retention_bytes));
        for _ in 0..=512 {
            if let Some((wait, _)) = pace.wait(app) {
                advance(wait).await;
            }
            pace.count(app.map(str::to_owned), 1024, &ROOM);
        }
        assert_eq!(began.elapsed().as_secs() / 3600, 24);
        assert!(pace.wait(app).is_some() && pace.wait(None).is_none());
        pace.set_limit(Some(2 * ROOM.retention_bytes));
        assert!(pace.wait(app).is_none());
    }
}

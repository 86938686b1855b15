//! What time it is, as most nodes say: each tells it with all that it says.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use kelda_telemetry::clock;
use kelda_types::{NodeId, lock::Locked as _};

/// Clocks differ by as much and are right.
const TOLERANCE_MS: u64 = 10_000;
/// How long a clock counts that was told.
const COUNTS: Duration = Duration::from_secs(60);

/// How long the clock of a silent node still matters: it may have set the times of records.
const STAMPS_COUNT: Duration = Duration::from_secs(60 * 60);

/// The clocks of the other nodes. Clones share them.
#[derive(Clone)]
pub struct Clocks(Arc<Mutex<Told>>);

struct Told {
    /// Times are kept as what they are ahead of the time since then, which does not jump.
    since: Instant,
    nodes: BTreeMap<NodeId, (Instant, i64)>,
    /// Whether this machine's clock was found wrong.
    is_wrong: bool,
}

impl Default for Clocks {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Told {
            since: Instant::now(),
            nodes: BTreeMap::new(),
            is_wrong: false,
        })))
    }
}

impl Clocks {
    /// The most by which [`Clocks::now_ms`] differs between two nodes.
    pub const SKEW_MAX_MS: i64 = 2 * TOLERANCE_MS.cast_signed();

    /// Another node has said what time it is.
    pub(super) fn note(&self, node: NodeId, time_ms: i64) {
        let mut told = self.0.locked();
        let ahead = time_ms.saturating_sub(told.elapsed_ms());
        told.nodes.insert(node, (Instant::now(), ahead));
    }

    /// The time, in milliseconds since the Unix epoch: that of this machine, unless it is far from what most nodes say.
    pub fn now_ms(&self) -> i64 {
        self.correct(clock::now_ms())
    }

    /// Whether any other node has said lately what time it is.
    pub fn are_told(&self) -> bool {
        let told = self.0.locked();
        told.nodes.values().any(|(at, _)| at.elapsed() < COUNTS)
    }

    /// How many milliseconds the clocks of other nodes are ahead of this machine's, less the time that a message travels.
    pub fn skews_ms(&self) -> Vec<(NodeId, i64)> {
        let told = self.0.locked();
        let own = clock::now_ms().saturating_sub(told.elapsed_ms());
        let nodes = told.nodes.iter();
        let fresh = nodes.filter(|(_, (at, _))| at.elapsed() < COUNTS);
        let skews = fresh.map(|(node, (_, ahead))| (*node, ahead.saturating_sub(own)));
        skews.collect()
    }

    /// How far a result of [`Clocks::now_ms`] may be ahead of that of any other node.
    pub fn lead_ms(&self, now_ms: i64) -> i64 {
        let told = self.0.locked();
        let recent = told
            .nodes
            .values()
            .filter(|(at, _)| at.elapsed() < STAMPS_COUNT);
        let slowest = recent.map(|(_, ahead)| *ahead).min();
        let slowest_ms = slowest.map_or(now_ms, |it| it.saturating_add(told.elapsed_ms()));
        now_ms
            .saturating_sub(slowest_ms)
            .clamp(0, Self::SKEW_MAX_MS)
    }

    fn correct(&self, own_ms: i64) -> i64 {
        let mut told = self.0.locked();
        if told.nodes.is_empty() {
            return own_ms;
        }
        let elapsed = told.elapsed_ms();
        // Every append comes here, so the clock is not read once for each node.
        let now = Instant::now();
        let fresh = told.nodes.values().filter(|(at, _)| now - *at < COUNTS);
        let others = fresh.map(|(_, ahead)| elapsed.saturating_add(*ahead));
        let mut times: Vec<i64> = others.chain([own_ms]).collect();
        // Of two in the middle the earlier one: it deletes less.
        let middle = (times.len() - 1) / 2;
        let most_ms = *times.select_nth_unstable(middle).1;
        let is_wrong = most_ms.abs_diff(own_ms) > TOLERANCE_MS;
        if is_wrong != told.is_wrong {
            told.is_wrong = is_wrong;
            let ahead_ms = own_ms.saturating_sub(most_ms);
            if is_wrong {
                tracing::warn!(
                    ahead_ms,
                    "the clock of this machine differs from that of most nodes, whose time is used: correct it"
                );
            } else {
                tracing::info!("the clock of this machine agrees with most nodes again");
            }
        }
        if is_wrong { most_ms } else { own_ms }
    }
}

impl Told {
    fn elapsed_ms(&self) -> i64 {
        i64::try_from(self.since.elapsed().as_millis()).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const YEAR: i64 = 365 * 86_400_000;

    #[test]
    fn the_time_is_that_of_most_nodes() {
        let near = |time: i64, expected: i64| (time - expected).abs() < 60_000;
        let clocks = Clocks::default();
        assert_eq!(clocks.correct(NOW + YEAR), NOW + YEAR, "nobody else knows");
        clocks.note(NodeId(2), NOW);
        assert!(near(clocks.correct(NOW + YEAR), NOW), "the earlier of two");
        clocks.note(NodeId(3), NOW + 3);
        assert!(near(clocks.correct(NOW + YEAR), NOW));
        assert!(near(clocks.correct(NOW - YEAR), NOW));
        assert_eq!(clocks.correct(NOW + 5000), NOW + 5000, "it is right");
        clocks.note(NodeId(3), NOW - YEAR);
        assert_eq!(clocks.correct(NOW + 5), NOW + 5, "another one is wrong");
    }
}

//! Recent record rates, for the sparklines.

use std::collections::{BTreeMap, VecDeque};

use super::snapshot::Snapshot;

/// One for each column of a wide sparkline.
const RATES_MAX: usize = 256;

/// Records per second, the newest first.
pub(super) type Rates = VecDeque<u64>;

#[derive(Default)]
pub(super) struct History {
    pub(super) records_in: Rates,
    pub(super) records_out: Rates,
    /// Both directions together.
    pub(super) topics: BTreeMap<String, Rates>,
}

impl History {
    /// Adds the rates of a snapshot, and forgets the topics that it lacks.
    pub(super) fn add(&mut self, snapshot: &Snapshot) {
        push(&mut self.records_in, snapshot.per_second.records_in);
        push(&mut self.records_out, snapshot.per_second.records_out);
        let mut before = std::mem::take(&mut self.topics);
        for topic in &snapshot.topics {
            let mut rates = before.remove(&topic.name).unwrap_or_default();
            push(&mut rates, topic.per_second.records());
            self.topics.insert(topic.name.clone(), rates);
        }
    }
}

fn push(rates: &mut Rates, rate: f64) {
    rates.truncate(RATES_MAX - 1);
    rates.push_front(rate.ceil() as u64);
}

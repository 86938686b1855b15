//! What a scrape shows of the homes that this node leads.

use std::sync::{Arc, atomic::AtomicU64};

use kelda_proto::v1::TransactionState;
use kelda_telemetry::{Instruments, Series};
use kelda_types::lock::Locked as _;

use super::{held_tenures, open::state_of};
use crate::directory::lookup::TopicLookup;

const STATES: [(TransactionState, &str); 2] = [
    (TransactionState::Open, "open"),
    (TransactionState::Committing, "committing"),
];

pub(super) struct HomeMetrics {
    pub(super) committed: Arc<AtomicU64>,
    pub(super) aborted: Arc<AtomicU64>,
    pub(super) conflicts: Arc<AtomicU64>,
    pub(super) torn: Arc<AtomicU64>,
}

impl HomeMetrics {
    pub(super) fn new(lookup: &Arc<TopicLookup>, instruments: &Instruments) -> Self {
        instruments.observe_gauges(
            "kelda.transactions.running",
            "Number of transactions that this node coordinates and that have not ended.",
            by_state(lookup, |count, _| count + 1.0),
        );
        instruments.observe_gauges(
            "kelda.transactions.oldest_age_seconds",
            "Age of the oldest transaction that this node coordinates, in seconds; 0 without any.",
            by_state(lookup, f64::max),
        );
        Self {
            committed: instruments.tally(
                "kelda.transactions.committed",
                "Number of transactions that this node has committed.",
            ),
            aborted: instruments.tally(
                "kelda.transactions.aborted",
                "Number of attempts of transactions that this node has aborted.",
            ),
            conflicts: instruments.tally(
                "kelda.transactions.conflicts",
                "Number of aborted attempts that this node has retried because another transaction held a lock.",
            ),
            torn: instruments.tally(
                "kelda.transactions.torn",
                "Number of shares of committed transactions that a deletion or a forced recovery has taken.",
            ),
        }
    }
}

/// Shows for each state a fold over the ages of its transactions, in seconds.
fn by_state(lookup: &Arc<TopicLookup>, fold: fn(f64, f64) -> f64) -> impl Fn(&Series<'_>) + use<> {
    let lookup = Arc::downgrade(lookup);
    move |series| {
        let Some(lookup) = lookup.upgrade() else {
            return;
        };
        for (state, name) in STATES {
            let value = held_tenures(&lookup.directory()).fold(0.0, |value, tenure| {
                let (now_ms, running) = (tenure.now_ms(), tenure.running.locked());
                let entries = running
                    .iter()
                    .filter(|(_, step, _)| state_of(*step) == state);
                entries
                    .map(|(.., it)| it.age_ms(now_ms) as f64 / 1000.0)
                    .fold(value, fold)
            });
            series.show(value, &[("state", name)]);
        }
    }
}

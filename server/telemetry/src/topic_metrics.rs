//! Records and bytes by topic. The topics that are used first get series of their own; the rest share one.

use std::{
    collections::HashMap,
    sync::{
        Arc, RwLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use kelda_types::{Amount, lock::Shared as _};

use super::{Instruments, Series};

/// Label of the rest. No topic or consumer group can have this name.
pub(super) const OTHER: &str = "(other)";

/// A label with its values.
type Label = (&'static str, [&'static str; 2]);

const DIRECTIONS: Label = ("direction", ["in", "out"]);
const OUTCOMES: Label = ("outcome", ["counted", "refused"]);

/// Which way records go, seen from the broker.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    /// From producers.
    In,
    /// To consumers.
    Out,
}

/// See the module.
pub struct TopicMetrics {
    named_max: usize,
    named: RwLock<HashMap<String, Counts>>,
    other: Counts,
}

/// Each by [`Direction`].
#[derive(Default)]
struct Counts {
    records: [AtomicU64; 2],
    bytes: [AtomicU64; 2],
    /// Not by direction, but by [`OUTCOMES`].
    invalid: [AtomicU64; 2],
}

impl TopicMetrics {
    pub(super) fn new(instruments: &Instruments, named_max: usize) -> Arc<Self> {
        let topics = Arc::new(Self {
            named_max,
            named: RwLock::default(),
            other: Counts::default(),
        });
        let read = Arc::clone(&topics);
        instruments.observe_counters(
            "kelda.topic.records",
            "Number of records that the clients of this node produced and consumed.",
            move |series| read.show(series, DIRECTIONS, |counts| &counts.records),
        );
        let read = Arc::clone(&topics);
        instruments.observe_counters(
            "kelda.topic.bytes",
            "Payload bytes that the clients of this node produced and consumed.",
            move |series| read.show(series, DIRECTIONS, |counts| &counts.bytes),
        );
        let read = Arc::clone(&topics);
        instruments.observe_counters(
            "kelda.topic.invalid_records",
            "Number of produced records that did not fit the schema of their topic.",
            move |series| read.show(series, OUTCOMES, |counts| &counts.invalid),
        );
        topics
    }

    /// Counts records of a topic that exists.
    pub fn add(&self, topic: &str, direction: Direction, amount: Amount) {
        self.count(topic, |counts| {
            counts.records[direction as usize].fetch_add(amount.records, Relaxed);
            counts.bytes[direction as usize].fetch_add(amount.bytes, Relaxed);
        });
    }

    /// Counts records that do not fit the schema of their topic.
    pub fn add_invalid(&self, topic: &str, are_refused: bool, records: u64) {
        self.count(topic, |counts| {
            counts.invalid[usize::from(are_refused)].fetch_add(records, Relaxed);
        });
    }

    fn count(&self, topic: &str, add: impl Fn(&Counts)) {
        let named = self.named.reading();
        match named.get(topic) {
            Some(counts) => return add(counts),
            None if named.len() >= self.named_max => return add(&self.other),
            None => drop(named),
        }
        let mut named = self.named.writing();
        if named.len() < self.named_max {
            named.entry(topic.to_owned()).or_default();
        }
        add(named.get(topic).unwrap_or(&self.other));
    }

    /// Frees the series of deleted topics for others.
    pub fn retain(&self, exists: impl Fn(&str) -> bool) {
        self.named.writing().retain(|topic, _| exists(topic));
    }

    fn show(
        &self,
        series: &Series<'_>,
        (label, values): Label,
        pick: fn(&Counts) -> &[AtomicU64; 2],
    ) {
        let named = self.named.reading();
        let named = named.iter().map(|(topic, counts)| (topic.as_str(), counts));
        for (topic, counts) in named.chain([(OTHER, &self.other)]) {
            for (value, count) in values.into_iter().zip(pick(counts)) {
                let labels = [("topic", topic), (label, value)];
                series.show(count.load(Relaxed) as f64, &labels);
            }
        }
    }
}

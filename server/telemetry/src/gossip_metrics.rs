//! What gossip brings in and sends out.

use opentelemetry::{KeyValue, metrics::Counter};

use super::Instruments;

/// Metrics of a node's gossip.
pub struct GossipMetrics {
    events: Counter<f64>,
    dropped: Counter<f64>,
    refused: Counter<f64>,
    announced: Counter<f64>,
}

/// What became of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GossipOutcome {
    /// It is in the view.
    Applied,
    /// It came from a stranger or could not be read.
    Refused,
    /// There were too many at a time; the view is read anew instead.
    Shed,
}

impl GossipMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        let counter = |name: &'static str, help: &'static str| {
            let counter = instruments.counter(name, help);
            // A series that starts at its first event hides that event from rate().
            counter.add(0.0, &[]);
            counter
        };
        Self {
            events: instruments.counter(
                "kelda.gossip.events",
                "Number of events about nodes received by gossip.",
            ),
            dropped: counter(
                "kelda.gossip.events_dropped",
                "Number of gossip events dropped because their queue was full; the node then reads the full state.",
            ),
            refused: counter(
                "kelda.gossip.refused",
                "Number of gossip messages about a node that were refused: from another cluster, or invalid.",
            ),
            announced: counter(
                "kelda.gossip.announcements",
                "Number of times the node announced new metadata.",
            ),
        }
    }

    /// An event of this kind came, and this became of it.
    pub fn event(&self, kind: &'static str, outcome: GossipOutcome) {
        let outcome = match outcome {
            GossipOutcome::Applied => "applied",
            GossipOutcome::Refused => "refused",
            GossipOutcome::Shed => "shed",
        };
        let labels = [
            KeyValue::new("kind", kind),
            KeyValue::new("outcome", outcome),
        ];
        self.events.add(1.0, &labels);
    }

    /// An event found its queue full.
    pub fn dropped(&self) {
        self.dropped.add(1.0, &[]);
    }

    /// What was heard of a node was not believed.
    pub fn refused(&self) {
        self.refused.add(1.0, &[]);
    }

    /// The node told others something new of itself.
    pub fn announced(&self) {
        self.announced.add(1.0, &[]);
    }
}

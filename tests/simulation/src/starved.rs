//! Nodes that get a tenth of their time, as on a machine with far too much to do: what they do by themselves is late, and so
//! is all that they say and hear.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use kelda_types::NodeId;

use tokio::time::{Instant, Sleep, sleep_until};

/// A node runs for the first tenth of each period of its own.
const PERIOD_MS: u64 = 1000;
const SHARE_MS: u64 = PERIOD_MS / 10;
/// How far the periods of nodes are apart.
const SHIFT_MS: u64 = 370;

/// When nodes get time. Clones are the same.
#[derive(Clone)]
pub(crate) struct Turns {
    is_starved: Arc<AtomicBool>,
    begun: Instant,
}

impl Turns {
    pub(crate) fn new() -> Self {
        Self {
            is_starved: Arc::default(),
            begun: Instant::now(),
        }
    }

    /// From now on nodes get a tenth of their time, or all of it again.
    pub(crate) fn starve(&self, is_starved: bool) {
        self.is_starved.store(is_starved, Ordering::Relaxed);
    }

    /// The first moment from `at` on at which a node runs.
    pub(crate) fn next(&self, node: NodeId, at: Instant) -> Instant {
        if !self.is_starved.load(Ordering::Relaxed) {
            return at;
        }
        let since = u64::try_from((at - self.begun).as_millis()).unwrap_or_default();
        let into = (since + node.0 * SHIFT_MS) % PERIOD_MS;
        match into < SHARE_MS {
            true => at,
            false => at + Duration::from_millis(PERIOD_MS - into),
        }
    }

    /// Lets a node do something only when it gets time.
    pub(crate) async fn run<F: Future<Output = ()>>(self, node: NodeId, work: F) {
        let work = Box::pin(work);
        let turn = Box::pin(sleep_until(Instant::now()));
        Starved {
            turns: self,
            node,
            turn,
            work,
        }
        .await;
    }
}

struct Starved<F> {
    turns: Turns,
    node: NodeId,
    turn: Pin<Box<Sleep>>,
    work: Pin<Box<F>>,
}

impl<F: Future<Output = ()>> Future for Starved<F> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let now = Instant::now();
        let next = self.turns.next(self.node, now);
        if next > now {
            self.turn.as_mut().reset(next);
            if self.turn.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
        }
        self.work.as_mut().poll(context)
    }
}

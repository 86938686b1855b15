//! Spans and log lines wait here for the collector. Those that do not fit are dropped and counted.
//!
//! The batch processors of the SDK tell nobody how much they drop, and wake an idle node up.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use kelda_types::lock::Locked as _;
use tokio::{sync::Notify, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{outcomes::Outcomes, settings::Batches, signal::Signal};

/// See the module. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Queue<T> {
    signal: Signal,
    batches: Batches,
    items: Arc<Mutex<VecDeque<T>>>,
    /// Told of the first item, and of a full batch.
    grown: Arc<Notify>,
    outcomes: Arc<Outcomes>,
}

impl<T> Queue<T> {
    pub(super) fn new(signal: Signal, batches: Batches, outcomes: &Arc<Outcomes>) -> Self {
        Self {
            signal,
            batches,
            items: Arc::default(),
            grown: Arc::default(),
            outcomes: Arc::clone(outcomes),
        }
    }

    /// Never waits, and never logs: the log may be what calls.
    pub(super) fn push(&self, item: T) {
        let mut items = self.items.locked();
        let count = items.len() + 1;
        if count > self.batches.queue_max {
            self.outcomes.dropped(self.signal, 1);
            return;
        }
        items.push_back(item);
        drop(items);
        if count == 1 || count == self.batches.size_max {
            self.grown.notify_one();
        }
    }

    /// Waits for a batch that is full or old enough. Once it is `ending`, returns the rest, and then `None`.
    pub(super) async fn next_batch(&self, ending: &CancellationToken) -> Option<Vec<T>> {
        let due = async {
            self.has(1).await;
            let _ = timeout(self.batches.times.interval, self.has(self.batches.size_max)).await;
        };
        ending.run_until_cancelled(due).await;
        let mut items = self.items.locked();
        let count = items.len().min(self.batches.size_max);
        (count > 0).then(|| items.drain(..count).collect())
    }

    async fn has(&self, count: usize) {
        while self.items.locked().len() < count {
            self.grown.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, sync::atomic::Ordering::Relaxed, time::Duration};

    use futures::FutureExt as _;

    use super::{super::settings::Times, *};

    const LONG: Duration = Duration::from_secs(3600);
    const SHORT: Duration = Duration::from_millis(1);

    fn queue(interval: Duration) -> Queue<u8> {
        let batches = Batches {
            queue_max: 3,
            size_max: 2,
            times: Times {
                interval,
                timeout: SHORT,
            },
        };
        Queue::new(Signal::Traces, batches, &Arc::default())
    }

    #[tokio::test]
    async fn a_batch_is_due_when_it_is_full_or_old() {
        let (patient, hasty, ending) = (queue(LONG), queue(SHORT), CancellationToken::new());
        let mut batch = pin!(patient.next_batch(&ending));
        for item in 0..2 {
            assert_eq!(batch.as_mut().now_or_never(), None);
            patient.push(item);
        }
        assert_eq!(batch.now_or_never(), Some(Some(vec![0, 1])));
        hasty.push(7);
        assert_eq!(hasty.next_batch(&ending).await, Some(vec![7]));
    }

    #[tokio::test]
    async fn every_item_is_in_a_batch_or_counted_as_dropped() {
        let (queue, ending) = (queue(LONG), CancellationToken::new());
        (0..10).for_each(|item| queue.push(item));
        ending.cancel();
        assert_eq!(queue.next_batch(&ending).await, Some(vec![0, 1]));
        assert_eq!(queue.next_batch(&ending).await, Some(vec![2]));
        assert_eq!(queue.next_batch(&ending).await, None);
        assert_eq!(queue.outcomes.dropped[0].load(Relaxed), 7);
    }
}

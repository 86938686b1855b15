//! Wide produces: those with records for hundreds of partitions.
//!
//! Each partition costs an entry, so one small request can put a second of work in front of everybody else's commits. Its
//! batches are queued at once, which fixes their order, but the tasks that propose or forward them start a few at a time.
//! Later batches for the same partitions wait behind them.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use tokio::{runtime::Handle, sync::Semaphore, time::timeout};

use crate::timing::ROUTE_TIMEOUT;

/// A produce for more partitions is wide.
const NARROW_MAX: usize = 256;
/// Tasks of wide produces that hold a permit at a time: their entries make a commit of a few milliseconds.
const PERMITS: usize = 32;
/// A task that takes longer waits for a leader or a slow link. It goes on, and the next one gets its permit.
const HOLD_MAX: Duration = Duration::from_millis(20);
/// The same for a partition with one replica. It waits only for this node, which more tasks would make slower still.
const LONE_HOLD_MAX: Duration = Duration::from_millis(500);
/// After this long a task starts without a permit, so that it has time left to find a leader.
const WAIT_MAX: Duration = Duration::from_secs(5);

const _: () = assert!(WAIT_MAX.as_millis() * 2 <= ROUTE_TIMEOUT.as_millis());

/// Paces the wide produces of a node.
pub(crate) struct Pacer(Arc<Semaphore>);

/// When the tasks of a produce start.
#[derive(Clone, Copy)]
pub(crate) enum Pace<'a> {
    AtOnce,
    /// With the longest time that a task holds its permit.
    Paced(&'a Pacer, Duration),
}

impl Default for Pacer {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(PERMITS)))
    }
}

impl Pacer {
    /// Starts all tasks now and from now on: a node that stops has no time for pacing.
    pub(crate) fn end(&self) {
        self.0.close();
    }

    /// The pace of a produce with records for so many partitions.
    pub(crate) fn pace(&self, partitions: usize) -> Pace<'_> {
        if partitions > NARROW_MAX {
            Pace::Paced(self, HOLD_MAX)
        } else {
            Pace::AtOnce
        }
    }
}

impl Pace<'_> {
    /// The pace of a partition that is led here. `is_lone` says whether it has no other replica.
    pub(crate) fn here(self, is_lone: impl FnOnce() -> bool) -> Self {
        match self {
            Self::Paced(pacer, _) if is_lone() => Self::Paced(pacer, LONE_HOLD_MAX),
            pace => pace,
        }
    }

    /// Runs the task that `make` returns to its end. It takes its memory only when it starts.
    pub(crate) fn spawn<F>(self, runtime: &Handle, make: impl FnOnce() -> F + Send + 'static)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Self::Paced(Pacer(permits), hold_max) = self else {
            // Boxed, because Tokio moves a task several times before it runs.
            runtime.spawn(make().boxed());
            return;
        };
        let permits = Arc::clone(permits);
        runtime.spawn(
            async move {
                let permit = timeout(WAIT_MAX, permits.acquire()).await;
                let mut task = Box::pin(make());
                if timeout(hold_max, &mut task).await.is_err() {
                    drop(permit);
                    task.await;
                }
            }
            .boxed(),
        );
    }
}

#[cfg(test)]
mod tests {
    use futures::future::try_join_all;
    use tokio::{
        sync::oneshot,
        time::{Instant, sleep},
    };

    use super::*;

    /// When each task of a produce started, after all have ended.
    async fn starts(pacer: &Pacer, partitions: usize, each: Duration) -> Vec<Duration> {
        starts_at(pacer.pace(partitions), partitions, each).await
    }

    async fn starts_at(pace: Pace<'_>, partitions: usize, each: Duration) -> Vec<Duration> {
        let begun = Instant::now();
        let ends = (0..partitions).map(|_| {
            let (end, ended) = oneshot::channel();
            let task = move || async move {
                let start = begun.elapsed();
                sleep(each).await;
                end.send(start).unwrap();
            };
            pace.spawn(&Handle::current(), task);
            ended
        });
        try_join_all(ends).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_wide_produce_starts_a_few_partitions_at_a_time_and_other_partitions_pass_it() {
        let (pacer, commit) = (Pacer::default(), Duration::from_millis(2));
        let wide = starts(&pacer, 100 * PERMITS, commit);
        let (wide, narrow) = tokio::join!(wide, starts(&pacer, NARROW_MAX, commit));
        assert_eq!(wide.iter().filter(|it| it.is_zero()).count(), PERMITS);
        assert_eq!(wide.into_iter().max(), Some(commit * 99));
        assert!(narrow.iter().all(Duration::is_zero));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_node_starts_no_more_partitions_with_one_replica_than_a_fast_one() {
        let (pacer, commit) = (Pacer::default(), HOLD_MAX * 3);
        let pace = pacer.pace(10 * PERMITS).here(|| true);
        let starts = starts_at(pace, 10 * PERMITS, commit).await;
        assert_eq!(starts.into_iter().max(), Some(commit * 9));
    }

    #[tokio::test(start_paused = true)]
    async fn partitions_without_a_leader_delay_the_others_by_a_bounded_time() {
        for (partitions, last) in [(100 * PERMITS, HOLD_MAX * 99), (1000 * PERMITS, WAIT_MAX)] {
            let starts = starts(&Pacer::default(), partitions, ROUTE_TIMEOUT).await;
            assert_eq!(starts.into_iter().max(), Some(last));
        }
    }
}

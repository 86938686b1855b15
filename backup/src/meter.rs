//! Counts the work of a command, and holds it to its rate.

use std::{
    num::NonZeroU64,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kelda_client::Pace;
use kelda_proto::v1::ErrorReason;
use tokio::time::{Instant, sleep, sleep_until};

/// Most bytes of batches in one call. It is the window of a stream, and holds several batches of a little over 1 MiB.
const CALL_BYTES: u64 = 4 << 20;
/// The quota may be raised meanwhile, so this is shorter than the wait that the node asks for.
const QUOTA_PAUSE: Duration = Duration::from_secs(1);
/// How far a command may catch up after it was slower than its rate.
const BURST: Duration = Duration::from_millis(100);

/// Shared by all partitions of a command, and by whoever shows its progress.
pub struct Meter {
    pub(crate) bytes_per_second: Option<NonZeroU64>,
    state: Mutex<State>,
}

/// How far a command is.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// Records that are done, including those that an earlier run has copied.
    pub records: i64,
    /// Records that there are to do.
    pub records_total: i64,
    /// Bytes that this run has transferred.
    pub bytes: u64,
    /// Whether it waits for a prune to end.
    pub is_waiting: bool,
}

struct State {
    progress: Progress,
    /// When the rate has paid for all bytes so far.
    paid_at: Instant,
    /// Follows the share of the link that each call gets.
    pace: Pace,
    /// Lower once a proxy has refused a call.
    call_bytes_max: usize,
}

impl Meter {
    /// A meter with this limit, or without any.
    pub fn new(bytes_per_second: Option<NonZeroU64>) -> Self {
        let state = Mutex::new(State {
            progress: Progress::default(),
            paid_at: Instant::now(),
            pace: Pace::default(),
            call_bytes_max: usize::MAX,
        });
        Self {
            bytes_per_second,
            state,
        }
    }

    /// The progress now.
    pub fn progress(&self) -> Progress {
        self.state().progress
    }

    pub(crate) fn plan(&self, records: i64) {
        let progress = &mut self.state().progress;
        progress.records_total = progress.records_total.saturating_add(records);
    }

    pub(crate) fn advance(&self, records: i64) {
        let progress = &mut self.state().progress;
        progress.records = progress.records.saturating_add(records);
    }

    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        self.state().progress.is_waiting = is_waiting;
    }

    /// The size of a call, small enough to keep a limited rate even, and to pass the link and its proxies.
    pub(crate) fn call_bytes(&self) -> usize {
        let share = self.bytes_per_second.map_or(CALL_BYTES, |it| it.get() / 20);
        let state = self.state();
        let passing = state.pace.bytes().min(state.call_bytes_max);
        passing.min(share.min(CALL_BYTES) as usize).max(1)
    }

    /// A call has carried these bytes in this time.
    pub(crate) fn note_call(&self, bytes: usize, time: Duration) {
        self.state().pace.measure(bytes, time);
    }

    /// A proxy has refused a call of this size.
    pub(crate) fn note_too_large(&self, bytes: usize) {
        let bytes_max = &mut self.state().call_bytes_max;
        *bytes_max = (bytes / 2).min(*bytes_max);
    }

    /// Waits until the rate allows these bytes, and counts them.
    pub(crate) async fn transfer(&self, bytes: usize) {
        if let Some(rate) = self.bytes_per_second {
            let price = Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
            let paid_at = {
                let mut state = self.state();
                state.paid_at = state.paid_at.max(Instant::now() - BURST) + price;
                state.paid_at
            };
            sleep_until(paid_at).await;
        }
        self.state().progress.bytes += bytes as u64;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Repeats a call while a quota refuses it. One large call can use a quota up for longer than the client's timeout.
pub(crate) async fn within_quota<T, F: Future<Output = Result<T, kelda_client::Error>>>(
    call: impl Fn() -> F,
) -> Result<T, kelda_client::Error> {
    loop {
        let result = Box::pin(call()).await;
        if last_reason(&result) != Some(ErrorReason::QuotaExceeded) {
            return result;
        }
        sleep(QUOTA_PAUSE).await;
    }
}

/// Why the cluster has refused the last attempt of a call.
pub(crate) fn last_reason<T>(result: &Result<T, kelda_client::Error>) -> Option<ErrorReason> {
    match result.as_ref().err()? {
        kelda_client::Error::GaveUp { cause, .. } => cause.reason(),
        error => error.reason(),
    }
}

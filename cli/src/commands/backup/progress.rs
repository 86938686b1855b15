//! A line on standard error every few seconds, for a terminal and for a log alike.

use std::time::Duration;

use kelda_backup::{Meter, Progress};
use tokio::time::{Instant, sleep};

use super::view::bytes;
use crate::output::write_stderr;

const FIRST_AFTER: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(5);

/// Shows the meter while `work` runs.
pub(super) async fn shown<T>(meter: &Meter, work: impl Future<Output = T>) -> T {
    let (mut work, began, mut pause) = (Box::pin(work), Instant::now(), FIRST_AFTER);
    loop {
        // The work is only borrowed, so it goes on after each line.
        tokio::select! {
            result = &mut work => return result,
            () = sleep(pause) => write_stderr(&line(meter.progress(), began.elapsed())),
        }
        pause = INTERVAL;
    }
}

fn line(progress: Progress, elapsed: Duration) -> String {
    if progress.is_waiting {
        return "note: waiting for kelda backup prune to end".to_owned();
    }
    let (records, total) = (progress.records, progress.records_total);
    let percent = i128::from(records) * 100 / i128::from(total.max(1));
    let rate = bytes((progress.bytes as f64 / elapsed.as_secs_f64()) as u64);
    let (done, seconds) = (bytes(progress.bytes), elapsed.as_secs());
    format!("note: {percent} %: {records} of {total} records, {done} in {seconds} s, {rate}/s")
}

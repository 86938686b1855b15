//! Says which attempt has failed, and whether it was the last.

use std::{
    process::ExitStatus,
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_client::{Groups, Job};

use crate::output::counted;

/// Operators can change the limit, but asking at each failure would cost a call to the leaders of all partitions.
const ASK_AGAIN: Duration = Duration::from_secs(5);

pub(super) struct Attempts {
    groups: Groups,
    group: String,
    /// The last result of [`Attempts::max`], and its time.
    known: Mutex<Option<(Option<u32>, Instant)>>,
}

impl Attempts {
    pub(super) fn new(groups: Groups, group: &str) -> Self {
        Self {
            groups,
            group: group.to_owned(),
            known: Mutex::new(None),
        }
    }

    /// The note about a job whose command has failed.
    pub(super) async fn note(&self, job: &Job, status: ExitStatus) -> String {
        let (first, max) = (&job.records[0], self.max().await);
        let of_max = max.map(|max| format!(" of {max}")).unwrap_or_default();
        let note = format!(
            "note: attempt {}{of_max} at offset {} in partition {} of {} failed with {status}",
            first.attempt, first.offset, job.partition, job.topic
        );
        let is_last = |attempt: u32| max.is_some_and(|max| attempt >= max);
        let letters = match job.records.iter().filter(|it| is_last(it.attempt)).count() {
            0 => return note,
            1 if job.records.len() == 1 => "a dead letter".to_owned(),
            dead => format!("{} from this batch", counted(dead, "dead letter")),
        };
        format!("{note}; now {letters}: kelda dlq list {}", self.group)
    }

    /// None in mode log, or if the broker does not answer.
    async fn max(&self) -> Option<u32> {
        let known = *self.known.lock().expect("no holder panics");
        if let Some((max, at)) = known
            && at.elapsed() < ASK_AGAIN
        {
            return max;
        }
        let described = self.groups.describe(&self.group).await.ok();
        let max = described.and_then(|it| it.group?.config?.attempts_max.map(i32::unsigned_abs));
        *self.known.lock().expect("no holder panics") = Some((max, Instant::now()));
        max
    }
}

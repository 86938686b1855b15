//! Says which attempt has failed, and whether it was the last.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_client::{Groups, Job, JobContext, StopReason, Verdict};
use kelda_proto::v1::QueueConfig;

use crate::output::write_stderr;

/// Operators can change the limit, but asking at each failure would cost a call to the leaders of all partitions.
const ASK_AGAIN: Duration = Duration::from_secs(5);

pub(crate) struct Attempts {
    groups: Groups,
    group: String,
    /// The last result of [`Attempts::config`], and its time.
    known: Mutex<Option<(Option<QueueConfig>, Instant)>>,
}

impl Attempts {
    pub(crate) fn new(groups: Groups, group: &str) -> Self {
        Self {
            groups,
            group: group.to_owned(),
            known: Mutex::new(None),
        }
    }

    /// Writes a note if a job has failed.
    pub(crate) async fn note(&self, job: &Job, context: &JobContext, verdict: &Verdict) {
        let (Verdict::Nack { detail, .. } | Verdict::Reject { detail }) = verdict else {
            return;
        };
        let (first, group) = (&job.records[0], &self.group);
        // A member that stops, or has lost its broker, should not wait for a call.
        let max = if context.stop_reason().is_none() {
            let max = self.config().await.and_then(|it| it.attempts_max);
            max.map(i32::unsigned_abs)
        } else {
            None
        };
        let is_queue = context.epoch().is_none();
        let dead = format!("; now a dead letter: kelda dlq list {group}, kelda dlq retry {group}");
        let outcome = match context.stop_reason() {
            Some(StopReason::Lost) => "",
            _ if is_queue && matches!(verdict, Verdict::Reject { .. }) => &dead,
            Some(_) => "; this attempt does not count",
            None if is_queue && job.records.len() > 1 => {
                "; the records of this batch come again one by one"
            }
            None if max.is_some_and(|max| first.attempt >= max) => &dead,
            None => "",
        };
        let max = max.filter(|max| first.attempt <= *max);
        let of_max = max.map(|max| format!(" of {max}")).unwrap_or_default();
        write_stderr(&format!(
            "note: attempt {}{of_max} at offset {} in partition {} of {} failed with {detail}{outcome}",
            first.attempt, first.offset, job.partition, job.topic
        ));
    }

    /// The delay of the queue after this attempt. Zero if the broker does not answer.
    pub(crate) async fn delay(&self, attempt: u32) -> Duration {
        let config = self.config().await.unwrap_or_default();
        let doubled = i64::from(config.retry_delay_ms()) << attempt.saturating_sub(1).min(31);
        let delay_ms = doubled.min(config.retry_delay_ms_max().into());
        Duration::from_millis(delay_ms.unsigned_abs())
    }

    /// None in mode log, or if the broker does not answer.
    async fn config(&self) -> Option<QueueConfig> {
        let known = *self.known.lock().expect("no holder panics");
        if let Some((config, at)) = known
            && at.elapsed() < ASK_AGAIN
        {
            return config;
        }
        let described = self.groups.describe(&self.group).await.ok();
        let config = described.and_then(|it| it.group?.config);
        *self.known.lock().expect("no holder panics") = Some((config, Instant::now()));
        config
    }
}

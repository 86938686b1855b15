//! Ends a worker that only waits for the store of tiered topics.
//!
//! The stalls of its consumer group cannot show that: they have one unreadable partition for each member in the mode LOG, and none
//! for the records that a queue tracks already.

use std::{
    sync::{Arc, Mutex, OnceLock},
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use kelda_client::Notice;
use kelda_proto::v1::GroupTopics;
use kelda_server::types::lock::Locked as _;
use tokio::sync::Notify;

use crate::{commands::group::selects, failure::Failure};

/// After three heartbeats without that throttle, the next one begins another outage.
const PAUSE_MAX: Duration = Duration::from_secs(12);

#[derive(Default)]
pub(super) struct TierOutage {
    /// Each running job has a clone.
    jobs: Arc<()>,
    /// The first and the last throttle since the last job.
    throttled: Mutex<Option<(Instant, Instant)>>,
    cause: OnceLock<String>,
    has_lasted: Notify,
}

impl TierOutage {
    /// The worker does not count as waiting while this job runs.
    pub(super) fn track<F: Future>(&self, job: F) -> impl Future<Output = F::Output> + use<F> {
        *self.throttled.locked() = None;
        let running = Arc::clone(&self.jobs);
        job.inspect(move |_| drop(running))
    }

    /// The broker repeats its throttle with each heartbeat, so no timer is needed.
    pub(super) fn note(&self, notice: &Notice, topics: Option<&GroupTopics>, limit: Duration) {
        if let Notice::Throttled(throttle) = notice
            && let Some(topic) = &throttle.tier_outage_topic
            && topics.is_none_or(|it| selects(it, topic))
            && Arc::strong_count(&self.jobs) == 1
        {
            let (mut throttled, now) = (self.throttled.locked(), Instant::now());
            let lasting = throttled.filter(|(_, last)| now - *last < PAUSE_MAX);
            let first = lasting.map_or(now, |(first, _)| first);
            *throttled = Some((first, now));
            if now - first >= limit {
                self.cause.get_or_init(|| throttle.message.clone());
                self.has_lasted.notify_one();
            }
        }
    }

    /// Waits until the outage has lasted for the limit.
    pub(super) async fn failure(&self) -> Failure {
        self.has_lasted.notified().await;
        Failure::failed(self.cause.get().cloned().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::GroupThrottle;

    use super::*;

    #[test]
    fn the_field_shows_an_outage_whatever_the_message_says() {
        for (message, topic) in [("topic a are in tiered storage", None), ("down", Some("a"))] {
            let notice = Notice::Throttled(GroupThrottle {
                message: message.to_owned(),
                tier_outage_topic: topic.map(str::to_owned),
                ..GroupThrottle::default()
            });
            let outage = TierOutage::default();
            outage.note(&notice, None, Duration::ZERO);
            assert_eq!(outage.cause.get().is_some(), topic.is_some());
        }
    }
}

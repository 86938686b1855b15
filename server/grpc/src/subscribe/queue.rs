//! The records of a member of a queue: one call for leases at a time, while it has credit.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kelda_broker::{ConsumerGroupCaller, Cost, Delivery, Error};
use kelda_proto::{
    internal::v1::GroupTake,
    v1::{Credit, GroupThrottle, SubscribeHeartbeat, subscribe_response::Event},
};
use tokio::time::Instant;

use super::{Context, Slot, outbox::Outbox};
use crate::{consumed, convert::milliseconds};

/// How long one call waits for records.
const TAKE_WAIT: Duration = Duration::from_secs(120);

pub(super) struct QueueFeed {
    taking: Slot<Result<Delivery, Error>>,
    /// Its id, and its topic, whose quotas the next lease probably counts for.
    last_lease: (u64, String),
    /// What the coordinator said last, and when.
    progress: (SubscribeHeartbeat, Instant),
    /// End of the first lease that was sent since the member last did anything.
    pub(super) answer_due: Option<Instant>,
    /// Why leased records could not be read since the last heartbeat.
    pub(super) failure: Option<GroupThrottle>,
}

impl QueueFeed {
    pub(super) fn new(last_lease_id: u64) -> Self {
        Self {
            taking: Slot::default(),
            last_lease: (last_lease_id, String::new()),
            progress: (SubscribeHeartbeat::default(), Instant::now()),
            answer_due: None,
            failure: None,
        }
    }

    pub(super) fn start(
        &mut self,
        context: &Context,
        caller: &ConsumerGroupCaller,
        credit: Credit,
    ) {
        if !self.taking.is_free() {
            return;
        }
        let (throttle, caller) = (context.throttle.clone(), caller.clone());
        let (answer, throttled) = (Arc::clone(&context.answer), Arc::clone(&context.throttled));
        let (last_lease_id, topic) = self.last_lease.clone();
        self.taking.start(async move {
            // Before, since leases would run out meanwhile.
            throttle.pace_read(&topic, Cost::NextRead, &throttled).await;
            let portion = throttle.portion(&topic);
            let within =
                |credit: i64, portion: u64| credit.min(portion.try_into().unwrap_or(i64::MAX));
            let credit = Credit {
                records: within(credit.records, portion.records),
                bytes: within(credit.bytes, portion.bytes),
            };
            let has_quota = portion.records.min(portion.bytes) < u64::MAX;
            let take = GroupTake {
                terms: None,
                credit: Some(credit),
                last_lease_id,
                ahead_topic: if has_quota { String::new() } else { topic },
            };
            let mut delivery = caller
                .take(take, TAKE_WAIT, &answer, consumed::append_leased)
                .await?;
            // A refused charge comes again at once, and its topic need not be that of the last lease.
            if delivery.last_lease.is_none()
                && let Some(exceeded) = delivery.exceeded.take()
            {
                throttle.pause(exceeded, &throttled).await;
            }
            Ok(delivery)
        });
    }

    /// Waits for the call, and sends what it has brought. Safe to cancel.
    pub(super) async fn next(&mut self, outbox: &mut Outbox) -> Result<(), Error> {
        let Delivery {
            mut response,
            mut records,
            last_lease,
            ..
        } = self.taking.done().await?;
        if let Some(first) = response.leases.first() {
            let left = Duration::from_millis(first.lease_left_ms.unsigned_abs());
            self.answer_due.get_or_insert(Instant::now() + left);
        }
        // Without a lease the throttles are the coordinator's, which come as news, too.
        if let Some(last_lease) = last_lease {
            self.last_lease = last_lease;
            self.failure = response.throttles.pop().or(self.failure.take());
        }
        response
            .gaps
            .into_iter()
            .for_each(|gap| outbox.add(Event::Gap(gap)));
        let bytes = records.values().map(Bytes::len).sum();
        for lease in response.leases {
            outbox.transit.add(&lease, bytes);
            let encoded = records.remove(&lease.lease_id).unwrap_or_default();
            outbox.add_records(lease, encoded);
        }
        Ok(())
    }

    pub(super) fn set_progress(&mut self, progress: SubscribeHeartbeat) {
        self.progress = (progress, Instant::now());
    }

    /// Whether records wait while the member asks for none, or lets its leases run out. Within a lease it may take its time.
    pub(super) fn is_blocked(&self, has_credit: bool) -> bool {
        let SubscribeHeartbeat {
            positions,
            lease_left_ms,
        } = &self.progress.0;
        let is_late = self.answer_due.is_some_and(|due| due <= Instant::now());
        (is_late || (!has_credit && lease_left_ms.is_none()))
            && positions.iter().any(|it| it.lag_records > 0)
    }

    /// Only time has passed since the coordinator's last news.
    pub(super) fn heartbeat(&self) -> SubscribeHeartbeat {
        let (mut heartbeat, passed_ms) = (
            self.progress.0.clone(),
            milliseconds(self.progress.1.elapsed()),
        );
        heartbeat.lease_left_ms = heartbeat
            .lease_left_ms
            .map(|left_ms| (left_ms - passed_ms).max(0));
        for position in heartbeat
            .positions
            .iter_mut()
            .filter(|it| it.lag_records > 0)
        {
            position.lag_ms = position
                .lag_ms
                .map(|lag_ms| lag_ms.saturating_add(passed_ms));
        }
        heartbeat
    }
}

//! The facts about a job beside its records, and its stop signal.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kelda_proto::v1::RedeliveryCause;
use tokio::sync::Notify;

/// The second argument of a handler of [`crate::Member::run_with`]. Clones share the stop signal.
#[derive(Clone, Debug)]
pub struct JobContext(Arc<Facts>);

/// Why a handler should stop. A reason further down replaces one above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum StopReason {
    /// The member shuts down, and waits for the handler.
    Shutdown,
    /// The partition should move, and waits for the handler up to the revoke timeout.
    Revoked,
    /// No broker has answered for the session timeout, so the records may be lost.
    Disconnected,
    /// The partition or the lease is lost: another member may have the records.
    Lost,
    /// The handler has run for the extension limit, and its lease now runs out.
    ExtensionLimit,
}

/// The topic of a job, as of the message that brought its records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) topic_id: u64,
    pub(super) schema_version: i32,
}

#[derive(Debug)]
struct Facts {
    source: Source,
    epoch: Option<u64>,
    /// In ascending order of offset; only of records that come again.
    last_causes: Vec<(u64, RedeliveryCause)>,
    stop: Mutex<Option<StopReason>>,
    changed: Notify,
}

impl JobContext {
    pub(super) fn new(
        source: Source,
        epoch: Option<u64>,
        last_causes: Vec<(u64, RedeliveryCause)>,
    ) -> Self {
        JobContext(Arc::new(Facts {
            source,
            epoch,
            last_causes,
            stop: Mutex::new(None),
            changed: Notify::new(),
        }))
    }

    /// In LOG mode: the epoch in which the member got the partition. Each later owner has a higher one, so it is a fencing token.
    pub fn epoch(&self) -> Option<u64> {
        self.0.epoch
    }

    /// The id of the job's topic. 0 from an older broker.
    pub fn topic_id(&self) -> u64 {
        self.0.source.topic_id
    }

    /// The newest version of that topic's schema. 0: it has none.
    pub fn schema_version(&self) -> i32 {
        self.0.source.schema_version
    }

    /// In a queue: why the job's record at this offset comes again. None for a first delivery.
    pub fn last_cause(&self, offset: u64) -> Option<RedeliveryCause> {
        let causes = &self.0.last_causes;
        let index = causes.binary_search_by_key(&offset, |it| it.0).ok()?;
        Some(causes[index].1)
    }

    /// Why the handler should stop, if it should.
    pub fn stop_reason(&self) -> Option<StopReason> {
        *self.lock()
    }

    /// Waits for the stop signal. Then finish soon, or give up with a nack: it ends no member, and costs an attempt only at the
    /// extension limit. Safe to cancel.
    pub async fn stopped(&self) -> StopReason {
        self.reached(StopReason::Shutdown).await
    }

    /// As [`JobContext::stopped`], but only for [`StopReason::Lost`] and [`StopReason::ExtensionLimit`]: for a handler that
    /// prefers to finish while the records are its own.
    pub async fn lost(&self) -> StopReason {
        self.reached(StopReason::Lost).await
    }

    pub(super) fn stop(&self, reason: StopReason) {
        if self.stop_reason() < Some(reason) {
            *self.lock() = Some(reason);
            self.0.changed.notify_waiters();
        }
    }

    async fn reached(&self, least: StopReason) -> StopReason {
        loop {
            // Before the look, so that no change is missed.
            let changed = self.0.changed.notified();
            if let Some(reason) = self.stop_reason().filter(|it| *it >= least) {
                return reason;
            }
            changed.await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<StopReason>> {
        self.0.stop.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

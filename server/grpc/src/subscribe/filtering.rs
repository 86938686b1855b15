//! The filter of a member's stream in the mode LOG: when unmatched records are reported, and when a failure ends the stream.

use std::{sync::Arc, time::Duration};

use kelda_broker::{Error, without_filter};
use kelda_machine::consumer_group::Unreported;
use kelda_proto::internal::v1::UnmatchedRecords;
use tokio::time::sleep;

use super::Slot;

/// How long a report waits for a commit of the member to travel with. Each write costs every replica an fsync.
const REPORT_DELAY: Duration = Duration::from_millis(500);
/// How long a failure waits for the member to commit its matches. Libraries stop at the error, and would get them again.
const FAILURE_DELAY: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Filtering {
    /// Empty: none. The coordinator ends the stream when the filter changes.
    pub(super) filter: Arc<str>,
    /// Whether the member may not see the filter.
    is_hidden: bool,
    pub(super) unreported: Unreported,
    report_delay: Slot<()>,
    is_report_due: bool,
    failure: Option<Error>,
    failure_delay: Slot<()>,
}

impl Filtering {
    pub(super) fn new(filter: &str, is_hidden: bool) -> Self {
        Self {
            filter: filter.into(),
            is_hidden,
            ..Self::default()
        }
    }

    /// An error of a read as the member may hear it.
    pub(super) fn redact(&self, error: Error) -> Error {
        if self.is_hidden {
            without_filter(error)
        } else {
            error
        }
    }

    pub(super) fn allows_reading(&self) -> bool {
        self.failure.is_none() && !self.unreported.is_full()
    }

    pub(super) fn fail(&mut self, error: Error) {
        self.failure = Some(error);
        self.failure_delay.start(sleep(FAILURE_DELAY));
    }

    /// Fails when it is time to end the stream.
    pub(super) fn check(&mut self) -> Result<(), Error> {
        let due = self
            .failure
            .take_if(|_| self.failure_delay.is_free() || self.unreported.is_all_committed());
        due.map_or(Ok(()), Err)
    }

    /// The report, if it is due or a call is made anyway.
    pub(super) fn report(&mut self, is_calling: bool) -> Vec<UnmatchedRecords> {
        if is_calling || self.is_report_due || self.unreported.is_full() {
            (self.is_report_due, self.report_delay) = (false, Slot::default());
            return self.unreported.take();
        }
        if !self.unreported.is_empty() && self.report_delay.is_free() {
            self.report_delay.start(sleep(REPORT_DELAY));
        }
        Vec::new()
    }

    /// Waits until a delay is over. Safe to cancel.
    pub(super) async fn wait(&mut self) {
        // The timers stay in their slots.
        tokio::select! {
            () = self.report_delay.done() => self.is_report_due = true,
            () = self.failure_delay.done() => {}
        }
    }
}

//! How a worker and its handlers stop each other.

use std::{sync::OnceLock, time::Duration};

use kelda_client::{JobContext, Verdict};
use tokio::{sync::watch, time::sleep};

use crate::failure::Failure;

/// How long a job that should stop still waits for its schema.
const SCHEMA_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Control {
    is_killing: watch::Sender<bool>,
    /// Why a handler has stopped the member.
    failure: OnceLock<Failure>,
}

impl Control {
    /// The verdict that ends the worker with this error.
    pub(crate) fn stop(&self, error: impl Into<Failure>, doing: &str) -> Verdict {
        self.failure.get_or_init(|| error.into().context(doing));
        Verdict::Stop
    }

    /// Waits until the handlers must give up at once, and return their records.
    pub(crate) async fn killed(&self) {
        // The sender is a part of `self`, so it cannot fail.
        let _ = self.is_killing.subscribe().wait_for(|it| *it).await;
    }

    /// Runs a step that asks the broker about the topic of a job. An error is the job's verdict.
    pub(crate) async fn with_schema<T>(
        &self,
        context: &JobContext,
        step: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Verdict> {
        let is_stuck = async {
            context.stopped().await;
            sleep(SCHEMA_WAIT_MAX).await;
        };
        tokio::select! {
            // Both only wait and ask.
            biased;
            done = step => done.map_err(|failure| self.stop(failure, "cannot get the schema")),
            () = is_stuck => Err(Verdict::nack("no broker has told the schema")),
        }
    }

    pub(super) fn kill(&self) {
        self.is_killing.send_replace(true);
    }

    pub(super) fn result(&self) -> Result<(), Failure> {
        self.failure.get().cloned().map_or(Ok(()), Err)
    }
}

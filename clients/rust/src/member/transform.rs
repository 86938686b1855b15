//! A member whose handler returns outputs, which are committed together with its records.

use std::borrow::Borrow;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::time::sleep;

use super::{Job, JobContext, Member, RunningMember, Verdict};
use crate::error::Error;
use crate::trace::Inherited;
use crate::transaction::Output;

/// Pause after a call that has failed with all its retries.
const REPEAT_PAUSE: Duration = Duration::from_secs(1);

/// How a handler has ended.
pub(super) enum Handled {
    Verdict(Verdict),
    /// With the number of headers that the trace has added to each.
    Outputs(Vec<Output>, Vec<usize>),
}

impl Member {
    /// As [`Member::run_with`], for a handler that returns its outputs. The member appends them in one transaction with the ack or
    /// the commit of the job, so they are stored exactly once. The handler itself may still run more than once.
    ///
    /// The next jobs run meanwhile, and share the next transaction. If the broker refuses an output, such as for its schema or an
    /// unknown topic, only its job fails, as with a nack. The member waits out an outage or a missing grant as it does for its
    /// stream. The outputs of a job have at most 16 MiB.
    ///
    /// # Errors
    /// Those of [`Member::run`], and [`Error::Unsupported`] until all nodes have transactions.
    pub async fn transform<F>(
        self,
        mut handler: impl FnMut(Job, JobContext) -> F,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<Vec<Output>, Verdict>> + Send + 'static,
    {
        let mut closing = self.parts.add_member()?;
        let handler = move |job, context| Handled::of_transform(&mut handler, job, context);
        Box::pin(self.live(handler, shutdown, &mut closing)).await
    }

    /// As [`Member::transform`], in a task of the current runtime.
    pub fn spawn_transform<F>(
        self,
        mut handler: impl FnMut(Job, JobContext) -> F + Send + 'static,
    ) -> RunningMember
    where
        F: Future<Output = Result<Vec<Output>, Verdict>> + Send + 'static,
    {
        self.spawn_task(move |job, context| Handled::of_transform(&mut handler, job, context))
    }

    /// Starts the next transaction, if outputs wait and none is under way.
    pub(super) fn start_transaction(&mut self) {
        let Some(request) = self.session.transaction() else {
            return;
        };
        let client = self.link.client.clone();
        let call = async move {
            let result = client.commit(request).await.map(drop);
            if matches!(&result, Err(error) if error.retryable() || error.is_refusal()) {
                sleep(REPEAT_PAUSE).await;
            }
            result
        };
        self.transaction = call.boxed().fuse();
    }
}

impl Handled {
    /// Runs the handler. Its outputs continue the trace of the job.
    fn of_transform<F>(
        handler: &mut dyn FnMut(Job, JobContext) -> F,
        job: Job,
        context: JobContext,
    ) -> impl Future<Output = Self> + use<F>
    where
        F: Future<Output = Result<Vec<Output>, Verdict>>,
    {
        let trace = Inherited::of(&job);
        handler(job, context).map(move |result| match result {
            Ok(mut outputs) => {
                let added = outputs.iter_mut().map(|it| trace.pass_to(&mut it.record));
                let trace_headers = added.collect();
                Handled::Outputs(outputs, trace_headers)
            }
            // A plain commit could pass earlier records whose outputs still wait.
            Err(Verdict::Ack) => Handled::Outputs(Vec::new(), Vec::new()),
            Err(verdict) => Handled::Verdict(verdict),
        })
    }
}

impl Borrow<Verdict> for Handled {
    fn borrow(&self) -> &Verdict {
        match self {
            Handled::Verdict(verdict) => verdict,
            Handled::Outputs(..) => &Verdict::Ack,
        }
    }
}

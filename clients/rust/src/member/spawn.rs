//! A member in a task of its own.

use std::sync::{Arc, Once};

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use tokio::sync::Notify;

use super::{Handled, Job, JobContext, Member, Verdict};
use crate::close::Parts;
use crate::error::Error;

/// A member that runs in the background. Made by [`Member::spawn`].
///
/// If it is dropped, the member runs on until [`crate::Client::close`]. That returns the member's error, unless this handle has.
pub struct RunningMember {
    stop: Arc<Notify>,
    ended: Shared<BoxFuture<'static, Result<(), Error>>>,
    parts: Arc<Parts>,
    seen: Once,
}

impl Member {
    /// As [`Member::run_with`], in a task of the current runtime.
    pub fn spawn<F>(
        self,
        mut handler: impl FnMut(Job, JobContext) -> F + Send + 'static,
    ) -> RunningMember
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        self.spawn_task(move |job, context| handler(job, context).map(Handled::Verdict))
    }

    pub(super) fn spawn_task<F>(
        self,
        handler: impl FnMut(Job, JobContext) -> F + Send + 'static,
    ) -> RunningMember
    where
        F: Future<Output = Handled> + Send + 'static,
    {
        let (stop, parts) = (Arc::new(Notify::new()), Arc::clone(&self.parts));
        let (stopped, keeper) = (Arc::clone(&stop), Arc::clone(&parts));
        // Now, so that a close of the client waits for a task that has not started yet.
        let closing = parts.add_member();
        let task = tokio::spawn(async move {
            let mut closing = closing?;
            let ended = self.live(handler, stopped.notified(), &mut closing).await;
            ended.inspect_err(|error| keeper.keep(error.clone()))
        });
        let ended = task.map(|ended| match ended {
            Ok(ended) => ended,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            Err(_) => Err(Error::ClientClosed),
        });
        RunningMember {
            stop,
            ended: ended.boxed().shared(),
            parts,
            seen: Once::new(),
        }
    }
}

impl RunningMember {
    /// Shuts the member down, and waits until it has left.
    ///
    /// # Errors
    /// Those of [`Member::run`], unless this handle has returned the error before.
    pub async fn close(&self) -> Result<(), Error> {
        if self.seen.is_completed() {
            return Ok(());
        }
        self.stop.notify_one();
        self.ended().await
    }

    /// Waits until the member has ended. Safe to cancel.
    ///
    /// # Errors
    /// Those of [`Member::run`].
    pub async fn ended(&self) -> Result<(), Error> {
        let ended = self.ended.clone().await;
        ended.inspect_err(|error| self.seen.call_once(|| self.parts.forget(error)))
    }
}

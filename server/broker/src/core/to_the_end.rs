//! Changes of several steps, which whoever asked for them may give up half-way.

use std::sync::Arc;

use futures::FutureExt as _;
use tokio::{runtime::Handle, sync::Semaphore};

use super::Error;

/// Such changes at a time. Each has limits on how long it takes.
const CHANGES_MAX: usize = 64;

/// Runs such changes. Clones share one limit.
#[derive(Clone)]
pub(super) struct ChangeRunner {
    permits: Arc<Semaphore>,
    runtime: Handle,
}

impl ChangeRunner {
    pub(super) fn new(runtime: Handle) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(CHANGES_MAX)),
            runtime,
        }
    }

    /// Carries a change out in a task of its own: the caller only waits, and nothing stays half done if it does not.
    pub(super) async fn to_the_end<T: Send + 'static>(
        &self,
        change: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit = permit.map_err(|_| Error::Overloaded {
            limit: "changes of the cluster at a time",
        })?;
        let carried_out = kelda_task::spawn_on(change.inspect(|_| drop(permit)), &self.runtime);
        // It fails only with the runtime, which goes with the node.
        carried_out.await.unwrap_or(Err(Error::NotReady))
    }
}

//! Work that goes on while its owner waits for something else.

use futures::{FutureExt as _, future::RemoteHandle};

/// Starts `work` at once. It ends when its handle is dropped.
pub(crate) fn spawn<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> RemoteHandle<T> {
    let (task, handle) = work.remote_handle();
    tokio::spawn(task.boxed());
    handle
}

/// Runs `work` beside the thread that serves the connections.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let ended = kelda_task::spawn_blocking(work).await;
    ended.expect("the work does not panic, and the runtime outlives its tasks")
}

//! Tasks with a result, and a [`WakeFlag`] for tasks that wait for many things.
//!
//! The compiler builds Tokio's harness four times for each type of future, and twice for each blocking closure. Here the work and
//! its result are boxed, so all callers share one. A task without a result needs only `.boxed()` for that.

mod wake_flag;

use std::{
    any::Any,
    marker::PhantomData,
    pin::Pin,
    task::{Context, Poll},
};

use futures::FutureExt as _;
use tokio::{
    runtime::Handle,
    task::{JoinError, JoinHandle},
};
pub use wake_flag::{WakeFlag, when_woken};

type Output = Box<dyn Any + Send>;

/// As [`JoinHandle`]: the task goes on when this is dropped, unless [`Task::abort_on_drop`] was called.
#[derive(Debug)]
pub struct Task<T> {
    handle: JoinHandle<Output>,
    aborts_on_drop: bool,
    output: PhantomData<fn() -> T>,
}

/// As [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> Task<T> {
    spawn_on(work, &Handle::current())
}

/// As [`Handle::spawn`].
pub fn spawn_on<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
    runtime: &Handle,
) -> Task<T> {
    Task::new(runtime.spawn(work.map(|it| Box::new(it) as Output).boxed()))
}

/// As [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    spawn_blocking_on(work, &Handle::current())
}

/// As [`Handle::spawn_blocking`].
pub fn spawn_blocking_on<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
    runtime: &Handle,
) -> Task<T> {
    Task::new(start_blocking(Box::new(|| Box::new(work())), runtime))
}

fn start_blocking(
    work: Box<dyn FnOnce() -> Output + Send>,
    runtime: &Handle,
) -> JoinHandle<Output> {
    runtime.spawn_blocking(work)
}

impl<T> Task<T> {
    fn new(handle: JoinHandle<Output>) -> Self {
        Self {
            handle,
            aborts_on_drop: false,
            output: PhantomData,
        }
    }

    /// Ends the task when this is dropped. Blocking work ends only if it has not started.
    #[must_use]
    pub fn abort_on_drop(mut self) -> Self {
        self.aborts_on_drop = true;
        self
    }
}

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match Pin::new(&mut self.handle).poll(context) {
            Poll::Ready(Ok(it)) => Poll::Ready(Ok(*it.downcast().expect("the task returns a T"))),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if self.aborts_on_drop {
            self.handle.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_task_gives_its_result_or_its_panic() {
        assert_eq!(spawn(async { 1 }).await.ok(), Some(1));
        assert_eq!(spawn_blocking(|| "two").await.ok(), Some("two"));
        let panicked = spawn_blocking(|| std::panic::resume_unwind(Box::new(()))).await;
        assert!(panicked.is_err_and(|it| it.is_panic()));
    }

    #[tokio::test]
    async fn a_dropped_task_goes_on_unless_it_aborts_on_drop() {
        let (sender, sent) = oneshot::channel();
        drop(spawn(async { sender.send(()) }));
        assert!(sent.await.is_ok());
        let (sender, sent) = oneshot::channel();
        drop(spawn(async { sender.send(()) }).abort_on_drop());
        assert!(sent.await.is_err());
    }
}

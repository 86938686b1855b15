//! Spares a busy task the polls of the things that seldom happen.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll},
};

use futures::task::{ArcWake, AtomicWaker, waker_ref};
use pin_project_lite::pin_project;

/// Remembers whether one of the things that a task waits for has woken it. A `FuturesUnordered` would not do: it wakes its
/// task again whenever it has polled all its futures.
#[derive(Debug, Default)]
pub struct WakeFlag(Arc<Flag>);

#[derive(Debug, Default)]
struct Flag {
    is_asleep: AtomicBool,
    task: AtomicWaker,
}

impl ArcWake for Flag {
    fn wake_by_ref(flag: &Arc<Self>) {
        flag.is_asleep.store(false, SeqCst);
        flag.task.wake();
    }
}

impl WakeFlag {
    /// Calls `poll`, unless it was pending the last time and has not been woken since.
    pub fn poll<T>(
        &self,
        context: &Context<'_>,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        // Before the flag is read, so that no wake-up falls between the two.
        self.0.task.register(context.waker());
        if self.0.is_asleep.swap(true, SeqCst) {
            return Poll::Pending;
        }
        let polled = poll(&mut Context::from_waker(&waker_ref(&self.0)));
        if polled.is_ready() {
            self.set();
        }
        polled
    }

    /// Lets the next poll through, because it is for new work.
    pub fn set(&self) {
        self.0.is_asleep.store(false, SeqCst);
    }
}

/// Waits for `work`, and polls it only when it has woken the task itself.
pub fn when_woken<F: Future>(work: F) -> impl Future<Output = F::Output> {
    let flag = WakeFlag::default();
    WhenWoken { work, flag }
}

pin_project! {
    struct WhenWoken<F> {
        #[pin]
        work: F,
        flag: WakeFlag,
    }
}

impl<F: Future> Future for WhenWoken<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.flag.poll(context, |it| this.work.poll(it))
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, pin::pin};

    use futures::{FutureExt as _, channel::oneshot};

    use super::*;

    #[test]
    fn work_is_polled_at_its_start_and_after_a_wake_up() {
        let ((sender, mut receiver), mut polls) = (oneshot::channel(), 0);
        let mut work = pin!(when_woken(poll_fn(|context| {
            polls += 1;
            receiver.poll_unpin(context).map(|_| polls)
        })));
        for _ in 0..3 {
            assert_eq!(work.as_mut().now_or_never(), None);
        }
        sender.send(()).unwrap();
        assert_eq!(work.now_or_never(), Some(2));
    }
}

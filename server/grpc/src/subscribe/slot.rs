//! One piece of work that is under way, or none. A stream has several, and polls each only when it has been woken.

use std::{
    future::poll_fn,
    task::{Poll, ready},
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_task::WakeFlag;

/// See the module.
pub(super) struct Slot<T> {
    work: Option<BoxFuture<'static, T>>,
    flag: WakeFlag,
}

impl<T> Default for Slot<T> {
    fn default() -> Self {
        Self {
            work: None,
            flag: WakeFlag::default(),
        }
    }
}

impl<T> Slot<T> {
    pub(super) fn is_free(&self) -> bool {
        self.work.is_none()
    }

    /// Drops the work that was under way.
    pub(super) fn start(&mut self, work: impl Future<Output = T> + Send + 'static) {
        self.work = Some(work.boxed());
        self.flag.set();
    }

    /// Waits for the work; without any, for ever. Safe to cancel.
    pub(super) fn done(&mut self) -> impl Future<Output = T> {
        poll_fn(|context| {
            let Some(work) = &mut self.work else {
                return Poll::Pending;
            };
            let done = ready!(self.flag.poll(context, |it| work.poll_unpin(it)));
            self.work = None;
            Poll::Ready(done)
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::channel::oneshot;

    use super::*;

    #[test]
    fn work_is_polled_at_its_start_and_after_a_wake_up() {
        let (sender, mut receiver) = oneshot::channel();
        let (mut slot, mut polls) = (Slot::default(), 0);
        slot.start(poll_fn(move |context| {
            polls += 1;
            receiver.poll_unpin(context).map(|_| polls)
        }));
        for _ in 0..3 {
            assert_eq!(slot.done().now_or_never(), None);
        }
        sender.send(()).unwrap();
        assert_eq!(slot.done().now_or_never(), Some(2));
        assert!(slot.is_free());
    }
}

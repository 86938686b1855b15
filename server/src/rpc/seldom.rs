//! Polls a future or a stream only after it has woken its task.
//!
//! `select!` polls every branch whenever one has news. A branch that waits for the node to stop, or for the catalog to change,
//! takes locks that all threads share: that must not happen for each record.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures::{Stream, task::AtomicWaker};

/// See the module.
pub(super) struct Seldom<T> {
    inner: T,
    signal: Arc<Signal>,
}

struct Signal {
    is_due: AtomicBool,
    task: AtomicWaker,
}

impl<T: Unpin> Seldom<T> {
    pub(super) fn new(inner: T) -> Self {
        let signal = Arc::new(Signal {
            is_due: AtomicBool::new(true),
            task: AtomicWaker::new(),
        });
        Self { inner, signal }
    }

    fn poll_if_due<R>(
        &mut self,
        cx: &Context<'_>,
        poll: impl FnOnce(Pin<&mut T>, &mut Context<'_>) -> Poll<R>,
    ) -> Poll<R> {
        self.signal.task.register(cx.waker());
        if !self.signal.is_due.load(SeqCst) {
            return Poll::Pending;
        }
        self.signal.is_due.store(false, SeqCst);
        let waker = Waker::from(Arc::clone(&self.signal));
        let polled = poll(Pin::new(&mut self.inner), &mut Context::from_waker(&waker));
        if polled.is_ready() {
            // A stream that has yielded an item owes no wake-up for the next.
            self.signal.is_due.store(true, SeqCst);
        }
        polled
    }
}

impl<T: Future + Unpin> Future for Seldom<T> {
    type Output = T::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T::Output> {
        self.get_mut().poll_if_due(cx, T::poll)
    }
}

impl<T: Stream + Unpin> Stream for Seldom<T> {
    type Item = T::Item;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T::Item>> {
        self.get_mut().poll_if_due(cx, T::poll_next)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_due.store(true, SeqCst);
        self.task.wake();
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, time::Duration};

    use futures::{FutureExt as _, StreamExt as _, stream};
    use tokio::{
        sync::mpsc,
        time::{sleep, timeout},
    };

    use super::*;

    #[test]
    fn a_stream_is_polled_only_for_its_news_and_yields_all_of_them() {
        let ((sender, mut receiver), polls) = (mpsc::channel(2), Cell::new(0));
        let mut news = Seldom::new(stream::poll_fn(|cx| {
            polls.set(polls.get() + 1);
            receiver.poll_recv(cx)
        }));
        let mut take = || [(); 4].map(|()| news.next().now_or_never().flatten());
        assert_eq!((take(), polls.get()), ([None; 4], 1));
        sender.try_send(1).unwrap();
        sender.try_send(2).unwrap();
        assert_eq!((take(), polls.get()), ([Some(1), Some(2), None, None], 4));
    }

    #[tokio::test(start_paused = true)]
    async fn a_future_wakes_the_task_that_polled_it_last() {
        let second = Duration::from_secs(1);
        let mut waiting = Seldom::new(Box::pin(sleep(second)));
        assert!((&mut waiting).now_or_never().is_none());
        timeout(2 * second, tokio::spawn(waiting))
            .await
            .unwrap()
            .unwrap();
    }
}

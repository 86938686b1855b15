//! A watch channel with one list of waiting receivers.
//!
//! That of Tokio has eight, for values that thousands of tasks watch, and each send locks them all. openraft sends about a dozen
//! times for each entry, and hardly anybody waits.

use std::{
    future::poll_fn,
    sync::{
        Arc, Mutex, RwLock, RwLockReadGuard,
        atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll, Waker, ready},
};

use kelda_types::lock::{Locked as _, Shared as _};
use openraft::{
    OptionalSend, OptionalSync,
    async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender},
};
use slab::Slab;
use tokio::task::coop::poll_proceed;

/// See the module.
pub(crate) struct Unsharded;

struct Shared<T> {
    value: RwLock<T>,
    /// It rises only under the write lock, so a reader sees it together with its value.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    waiting: Mutex<Waiting>,
}

/// A receiver stays in it until the next send, so that a loop which waits again and again need not enter and leave.
#[derive(Default)]
struct Waiting {
    wakers: Slab<Waker>,
    /// It rises whenever all are woken, which voids their keys.
    round: u64,
}

pub(crate) struct Sender<T>(Arc<Shared<T>>);

pub(crate) struct Receiver<T> {
    shared: Arc<Shared<T>>,
    seen: u64,
    /// Its round and key in [`Waiting`].
    place: Option<(u64, usize)>,
}

impl<T> Shared<T> {
    fn wake_all(&self) {
        let mut waiting = self.waiting.locked();
        if waiting.wakers.is_empty() {
            return;
        }
        waiting.round += 1;
        let wakers = std::mem::take(&mut waiting.wakers);
        drop(waiting);
        wakers.into_iter().for_each(|(_, it)| it.wake());
    }
}

impl Watch for Unsharded {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let sender = Sender(Arc::new(Shared {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(0),
            waiting: Mutex::default(),
        }));
        let receiver = sender.subscribe();
        (sender, receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<Unsharded, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        // The old value is dropped outside of the lock.
        self.send_if_modified(|old| {
            std::mem::swap(old, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.writing();
        let is_modified = modify(&mut value);
        if is_modified {
            self.0.version.fetch_add(1, SeqCst);
            drop(value);
            self.0.wake_all();
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.reading()
    }

    fn subscribe(&self) -> Receiver<T> {
        Receiver::new(&self.0, self.0.version.load(SeqCst))
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, SeqCst) == 1 {
            self.0.wake_all();
        }
    }
}

impl<T> Receiver<T> {
    fn new(shared: &Arc<Shared<T>>, seen: u64) -> Self {
        shared.receivers.fetch_add(1, SeqCst);
        let shared = Arc::clone(shared);
        Self {
            shared,
            seen,
            place: None,
        }
    }

    fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<Result<(), RecvError>> {
        // A sender takes this lock after its change. So either the change shows below, or the sender finds the waker.
        let mut waiting = self.shared.waiting.locked();
        // Before the version, so that the last value is never missed.
        let is_closed = self.shared.senders.load(SeqCst) == 0;
        let version = self.shared.version.load(SeqCst);
        if version == self.seen && !is_closed {
            match self.place.filter(|(round, _)| *round == waiting.round) {
                Some((_, key)) => waiting.wakers[key].clone_from(context.waker()),
                None => {
                    let key = waiting.wakers.insert(context.waker().clone());
                    self.place = Some((waiting.round, key));
                }
            }
            return Poll::Pending;
        }
        drop(waiting);
        // A task that always finds a change must still let the others run.
        ready!(poll_proceed(context)).made_progress();
        let has_changed = std::mem::replace(&mut self.seen, version) != version;
        Poll::Ready(has_changed.then_some(()).ok_or(RecvError(())))
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<Unsharded, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        poll_fn(|context| self.poll_changed(context))
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.value.reading()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.value.reading();
        self.seen = self.shared.version.load(SeqCst);
        value
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::new(&self.shared, self.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.receivers.fetch_sub(1, SeqCst);
        if let Some((round, key)) = self.place {
            let mut waiting = self.shared.waiting.locked();
            if round == waiting.round {
                waiting.wakers.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, executor::block_on};

    use super::*;
    use crate::runtime::Lean;

    #[tokio::test(start_paused = true)]
    async fn it_passes_the_tests_that_openraft_has_for_a_watch_channel() {
        type Suite = openraft::testing::runtime::Suite<Lean>;
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_wait_until_ge().await;
        Suite::test_watch_wait_until().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_changed_returns_immediately_when_unseen().await;
        Suite::test_watch_changed_reports_final_value_before_close().await;
        Suite::test_watch_multiple_borrow_then_changed().await;
        Suite::test_watch_wait_loop_pattern().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
        Suite::test_watch_send_if_different().await;
        Suite::test_watch_send_if_greater().await;
    }

    #[test]
    fn a_receiver_has_one_place_however_often_it_waits_and_none_after_its_end() {
        let (sender, mut receiver) = Unsharded::channel(0);
        let waiting = || sender.0.waiting.locked().wakers.len();
        let mut other = receiver.clone();
        assert!(other.changed().now_or_never().is_none());
        sender.send(1).unwrap();
        for is_new in [true, false, false] {
            assert_eq!(receiver.changed().now_or_never().is_some(), is_new);
        }
        // Its key is of the round before, and now belongs to the first.
        drop(other);
        assert_eq!(waiting(), 1);
        drop(receiver);
        assert_eq!(waiting(), 0);
    }

    #[test]
    fn two_threads_miss_no_value_of_each_other_and_see_the_end() {
        let ((ping, mut pinged), (pong, mut ponged)) =
            (Unsharded::channel(0), Unsharded::channel(0));
        let echo = std::thread::spawn(move || {
            while block_on(pinged.changed()).is_ok() {
                pong.clone().send(*pinged.borrow_and_update()).unwrap();
            }
        });
        for number in 1..2000 {
            ping.send(number).unwrap();
            block_on(ponged.changed()).unwrap();
            assert_eq!(*ponged.borrow_watched(), number);
        }
        drop(ping);
        assert!(block_on(ponged.changed()).is_err());
        echo.join().unwrap();
    }
}

//! A watch channel for openraft that is cheap while nobody waits.
//!
//! A group has more than a dozen, and most of them change with each entry. Tokio's is made for many waiters: it has eight lists
//! of them, and locks each for every change.

use std::sync::{
    Arc, RwLock, RwLockReadGuard,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst},
};

use openraft::{
    OptionalSend, OptionalSync,
    async_runtime::watch::{RecvError, SendError, Watch, WatchReceiver, WatchSender},
};
use tokio::{sync::Notify, task::coop::cooperative};

use crate::types::lock::Shared as _;

/// See the module.
pub(crate) struct LeanWatch;

pub(crate) struct Sender<T>(Arc<Channel<T>>);

pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    seen: u64,
}

struct Channel<T> {
    value: RwLock<T>,
    /// Rises only while `value` is locked for writing.
    version: AtomicU64,
    senders: AtomicUsize,
    receivers: AtomicUsize,
    /// Whether a receiver has begun to wait since the last notification.
    is_awaited: AtomicBool,
    changed: Notify,
}

impl Watch for LeanWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(value: T) -> (Sender<T>, Receiver<T>) {
        let channel = Arc::new(Channel {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            receivers: AtomicUsize::new(1),
            is_awaited: AtomicBool::new(false),
            changed: Notify::new(),
        });
        (Sender(Arc::clone(&channel)), Receiver { channel, seen: 0 })
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<LeanWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.receivers.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|old| {
            *old = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        let mut value = self.0.value.writing();
        if !modify(&mut value) {
            return false;
        }
        self.0.version.fetch_add(1, SeqCst);
        drop(value);
        if self.0.is_awaited.load(SeqCst) {
            self.0.is_awaited.store(false, SeqCst);
            self.0.changed.notify_waiters();
        }
        true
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
            self.0.changed.notify_waiters();
        }
    }
}

impl<T> Receiver<T> {
    fn new(channel: &Arc<Channel<T>>, seen: u64) -> Self {
        channel.receivers.fetch_add(1, SeqCst);
        let channel = Arc::clone(channel);
        Self { channel, seen }
    }

    async fn next_version(&mut self) -> Result<(), RecvError> {
        let channel = &self.channel;
        loop {
            // In this order, a sender sees the flag or this sees its version, also the last one before it closed.
            let changed = channel.changed.notified();
            channel.is_awaited.store(true, SeqCst);
            let is_closed = channel.senders.load(SeqCst) == 0;
            let version = channel.version.load(SeqCst);
            if std::mem::replace(&mut self.seen, version) != version {
                return Ok(());
            }
            if is_closed {
                return Err(RecvError(()));
            }
            changed.await;
        }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<LeanWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        cooperative(self.next_version()).await
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.reading()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.value.reading();
        self.seen = self.channel.version.load(SeqCst);
        value
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self::new(&self.channel, self.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.channel.receivers.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_passes_the_tests_of_openraft() {
        type Suite = openraft::rt::testing::Suite<crate::consensus::runtime::Lean>;
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
    }

    #[tokio::test]
    async fn the_last_sender_closes_it_after_the_last_change() {
        let (sender, mut late) = LeanWatch::channel(0);
        sender.send(1).unwrap();
        let (other, mut current) = (sender.clone(), sender.subscribe());
        let mut waiting = Box::pin(current.changed());
        drop(sender);
        assert!(poll!(&mut waiting).is_pending());
        drop(other);
        assert_eq!(waiting.now_or_never(), Some(Err(RecvError(()))));
        assert_eq!(late.changed().await, Ok(()));
        assert_eq!(late.changed().await, Err(RecvError(())));
    }
}

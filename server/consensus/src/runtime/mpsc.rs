//! A bounded channel that is a queue under a lock.
//!
//! That of Tokio holds room for 32 to 96 messages, which would be a third of the memory of an idle partition. It is also made for many
//! threads at once, while openraft passes each entry through five channels on one thread, and polls empty ones twenty times.

use std::{
    collections::VecDeque,
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard},
    task::{Poll, Waker, ready},
};

use futures::FutureExt as _;
use kelda_types::lock::Locked as _;
use openraft::{
    OptionalSend,
    async_runtime::{Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError},
};
use tokio::{sync::Semaphore, task::coop::poll_proceed};

/// See the module.
pub(crate) struct Locked;

struct Shared<T> {
    state: Mutex<State<T>>,
    /// A permit for each free slot. A sender that waits and is not polled keeps only its own.
    room: Semaphore,
}

struct State<T> {
    /// Boxed, because the queue keeps its largest size.
    messages: VecDeque<Box<T>>,
    senders: usize,
    has_receiver: bool,
    receiver: Option<Waker>,
}

pub(crate) struct Sender<T>(Arc<Shared<T>>);
pub(crate) struct WeakSender<T>(Arc<Shared<T>>);
pub(crate) struct Receiver<T>(Arc<Shared<T>>);

impl Mpsc for Locked {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn channel<T: OptionalSend>(capacity: usize) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            state: Mutex::new(State {
                messages: VecDeque::new(),
                senders: 1,
                has_receiver: true,
                receiver: None,
            }),
            room: Semaphore::new(capacity.clamp(1, Semaphore::MAX_PERMITS)),
        });
        (Sender(Arc::clone(&shared)), Receiver(shared))
    }
}

impl<T> Shared<T> {
    fn pop(&self, mut state: MutexGuard<'_, State<T>>) -> Result<T, TryRecvError> {
        let Some(message) = state.messages.pop_front() else {
            return Err(match state.senders {
                0 => TryRecvError::Disconnected,
                _ => TryRecvError::Empty,
            });
        };
        drop(state);
        self.room.add_permits(1);
        Ok(*message)
    }
}

/// Unlocks first, so that a receiver on another thread does not wake up to a lock.
fn wake_receiver<T>(mut state: MutexGuard<'_, State<T>>) {
    let waker = state.receiver.take();
    drop(state);
    if let Some(waker) = waker {
        waker.wake();
    }
}

impl<T: OptionalSend> MpscSender<Locked, T> for Sender<T> {
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + OptionalSend {
        // Both boxes keep the task that sends small.
        let message = Box::new(message);
        async move {
            let permit = match self.0.room.try_acquire().ok() {
                None => self.0.room.acquire().boxed().await.ok(),
                permit => permit,
            };
            let mut state = self.0.state.locked();
            let Some(permit) = permit.filter(|_| state.has_receiver) else {
                return Err(SendError(*message));
            };
            permit.forget();
            state.messages.push_back(message);
            wake_receiver(state);
            Ok(())
        }
    }

    fn downgrade(&self) -> WeakSender<T> {
        WeakSender(Arc::clone(&self.0))
    }
}

impl<T: OptionalSend> MpscWeakSender<Locked, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        let mut state = self.0.state.locked();
        (state.senders > 0).then(|| {
            state.senders += 1;
            Sender(Arc::clone(&self.0))
        })
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + OptionalSend {
        poll_fn(|context| {
            let mut state = self.0.state.locked();
            if state.messages.is_empty() && state.senders > 0 {
                match &mut state.receiver {
                    Some(waker) => waker.clone_from(context.waker()),
                    none => *none = Some(context.waker().clone()),
                }
                return Poll::Pending;
            }
            // A task that always finds a message must still let the others run.
            ready!(poll_proceed(context)).made_progress();
            Poll::Ready(self.0.pop(state).ok())
        })
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.pop(self.0.state.locked())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.state.locked().senders += 1;
        Self(Arc::clone(&self.0))
    }
}

impl<T> Clone for WeakSender<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.locked();
        state.senders -= 1;
        if state.senders == 0 {
            wake_receiver(state);
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.locked();
        state.has_receiver = false;
        // They are dropped outside of the lock, since one may hold a sender.
        let _unread = (std::mem::take(&mut state.messages), state.receiver.take());
        drop(state);
        self.0.room.close();
    }
}

#[cfg(test)]
mod tests {
    use futures::{executor::block_on, poll};

    use super::*;
    use crate::runtime::Lean;

    #[tokio::test(start_paused = true)]
    async fn it_passes_the_tests_that_openraft_has_for_a_channel() {
        type Suite = openraft::testing::runtime::Suite<Lean>;
        Suite::test_mpsc_recv_empty().await;
        Suite::test_mpsc_recv_channel_closed().await;
        Suite::test_mpsc_weak_sender_wont_prevent_channel_close().await;
        Suite::test_mpsc_weak_sender_upgrade().await;
        Suite::test_mpsc_send().await;
        Suite::test_mpsc_send_to_closed_channel().await;
        Suite::test_mpsc_backpressure().await;
    }

    #[tokio::test]
    async fn senders_that_wait_keep_their_order_and_a_cancelled_one_sends_nothing() {
        let (sender, mut receiver) = Locked::channel(1);
        sender.send(0).await.unwrap();
        let [mut first, mut second, mut third, mut late] =
            [1, 2, 3, 4].map(|it| sender.send(it).boxed());
        for send in [&mut first, &mut second, &mut third] {
            assert!(poll!(send).is_pending());
        }
        drop(first);
        assert_eq!(receiver.recv().await, Some(0));
        assert!(
            poll!(&mut late).is_pending(),
            "it took the room of an earlier one"
        );
        second.await.unwrap();
        assert_eq!(receiver.recv().await, Some(2));
        third.await.unwrap();
        drop(receiver);
        assert_eq!(late.await.unwrap_err().0, 4);
    }

    #[tokio::test]
    async fn a_sender_that_waits_and_is_not_polled_holds_up_no_other() {
        let (sender, mut receiver) = Locked::channel(2);
        let mut sends = [0, 1, 2, 3, 4].map(|it| sender.send(it).boxed());
        for (number, send) in sends.iter_mut().enumerate() {
            assert_eq!(poll!(send).is_ready(), number < 2);
        }
        assert_eq!(
            [receiver.recv().await, receiver.recv().await],
            [Some(0), Some(1)]
        );
        assert!(matches!(poll!(&mut sends[3]), Poll::Ready(Ok(()))));
        drop(receiver);
        assert!(matches!(poll!(&mut sends[4]), Poll::Ready(Err(_))));
    }

    #[test]
    fn threads_that_fill_it_lose_no_message_and_no_wake_up() {
        let (sender, mut receiver) = Locked::channel(2);
        for thread in 0..3 {
            let sender = sender.clone();
            std::thread::spawn(move || {
                (0..2000).for_each(|it| block_on(sender.send((thread, it))).unwrap());
            });
        }
        drop(sender);
        let mut next = [0; 3];
        while let Some((thread, number)) = block_on(receiver.recv()) {
            assert_eq!(std::mem::replace(&mut next[thread], number + 1), number);
        }
        assert_eq!(next, [2000; 3]);
    }
}

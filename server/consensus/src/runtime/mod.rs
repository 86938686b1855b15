//! Tokio as openraft's runtime, with channels that take little memory while they are empty.
//!
//! A channel of Tokio holds room for 32 to 96 messages, and those of openraft have up to 256 bytes. That was a third of the
//! memory of an idle partition. Here the room is for pointers.

mod watch;

use std::time::Duration;

use futures::FutureExt as _;
use openraft::{
    OptionalSend,
    async_runtime::{
        AsyncRuntime, Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError,
    },
    impls::TokioRuntime as Tokio,
};
use tokio::sync::mpsc;

/// See the module.
#[derive(Debug)]
pub(crate) struct Lean(Tokio);

impl AsyncRuntime for Lean {
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = Boxed<()>;
    type Watch = watch::Unsharded;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future<Output: OptionalSend + 'static> + OptionalSend + 'static,
    {
        Tokio::spawn(future.boxed())
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Tokio::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(deadline)
    }

    fn timeout<R, F>(duration: Duration, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        Tokio::timeout(duration, future)
    }

    fn timeout_at<R, F>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F>
    where
        F: Future<Output = R> + OptionalSend,
    {
        Tokio::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Tokio::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Tokio::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

/// An end of a channel whose messages are boxed.
#[derive(Clone)]
pub(crate) struct Boxed<End>(End);

type Sender<T> = Boxed<mpsc::Sender<Box<T>>>;
type WeakSender<T> = Boxed<mpsc::WeakSender<Box<T>>>;
type Receiver<T> = Boxed<mpsc::Receiver<Box<T>>>;

impl Mpsc for Boxed<()> {
    type Sender<T: OptionalSend> = Sender<T>;
    type Receiver<T: OptionalSend> = Receiver<T>;
    type WeakSender<T: OptionalSend> = WeakSender<T>;

    fn channel<T: OptionalSend>(buffer: usize) -> (Sender<T>, Receiver<T>) {
        let (sender, receiver) = mpsc::channel(buffer);
        (Boxed(sender), Boxed(receiver))
    }
}

impl<T: OptionalSend> MpscSender<Boxed<()>, T> for Sender<T> {
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + OptionalSend {
        // Outside of the future, which is part of the task that sends.
        let sending = self.0.send(Box::new(message));
        futures::TryFutureExt::map_err(sending, |error| SendError(*error.0))
    }

    fn downgrade(&self) -> WeakSender<T> {
        Boxed(self.0.downgrade())
    }
}

impl<T: OptionalSend> MpscWeakSender<Boxed<()>, T> for WeakSender<T> {
    fn upgrade(&self) -> Option<Sender<T>> {
        self.0.upgrade().map(Boxed)
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Receiver<T> {
    async fn recv(&mut self) -> Option<T> {
        self.0.recv().await.map(|message| *message)
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        match self.0.try_recv() {
            Ok(message) => Ok(*message),
            Err(mpsc::error::TryRecvError::Empty) => Err(TryRecvError::Empty),
            Err(mpsc::error::TryRecvError::Disconnected) => Err(TryRecvError::Disconnected),
        }
    }
}

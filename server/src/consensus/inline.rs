//! Tasks that the thread which wakes them may poll itself (ADR 0031).
//!
//! To wake a sleeping thread takes longer than a step of Raft. So for a lone small entry, the thread of the connection proposes
//! it, and the storage writer commits and applies it. Each task still belongs to its runtime, which polls it at all other times
//! and drops it at the end.

use std::{
    cell::RefCell,
    collections::VecDeque,
    panic::{AssertUnwindSafe, resume_unwind},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Wake, Waker, ready},
};

use futures::{
    FutureExt as _,
    future::{BoxFuture, CatchUnwind, MaybeDone},
    task::AtomicWaker,
};
use tokio::{runtime::Handle, sync::mpsc, task::JoinHandle};

use crate::types::lock::Locked as _;

/// Most polls that a thread makes for others at a time. A commit takes five.
const POLLS_MAX: usize = 8;

thread_local! {
    static TURN: RefCell<Option<Turn>> = const { RefCell::new(None) };
}

/// Runs jobs that propose entries, one after the other. Its task ends with it, after the last job.
pub struct InlineProposer(mpsc::Sender<BoxFuture<'static, ()>>);

/// A time in which this thread polls the tasks that it wakes.
struct Turn {
    is_proposing: bool,
    woken: VecDeque<Arc<dyn Woken>>,
}

/// Ends the turn, also after a panic.
struct EndOfTurn;

struct Task<T> {
    /// A panic belongs to the task, and not to the thread that happens to poll it.
    future: Mutex<MaybeDone<Caught<T>>>,
    runtime: Handle,
    owner: AtomicWaker,
}

type Caught<T> = CatchUnwind<AssertUnwindSafe<BoxFuture<'static, T>>>;

/// A task as its runtime sees it, with the waker that its future gets.
struct Owner<T>(Arc<Task<T>>, Waker);

/// A task with any output.
trait Woken {
    fn poll_here(self: Arc<Self>);
    fn leave_to_owner(&self);
}

impl InlineProposer {
    /// Starts its task on `runtime`.
    pub fn new(runtime: &Handle) -> Self {
        let (sender, mut jobs) = mpsc::channel::<BoxFuture<'static, ()>>(1);
        let work = async move {
            while let Some(job) = jobs.recv().await {
                job.await;
            }
        };
        spawn(runtime, work.boxed());
        Self(sender)
    }

    /// Starts a job on this thread, which must hold no lock. Gives it back if another one waits, or the task has ended.
    pub fn start(&self, job: BoxFuture<'static, ()>) -> Result<(), BoxFuture<'static, ()>> {
        take_turn(true, || self.0.try_send(job).map_err(|it| it.into_inner()))
    }
}

/// As [`Handle::spawn`], for a task that may be polled inline.
pub(super) fn spawn<T: Send + 'static>(
    runtime: &Handle,
    future: BoxFuture<'static, T>,
) -> JoinHandle<T> {
    let task = Arc::new(Task {
        future: Mutex::new(MaybeDone::Future(AssertUnwindSafe(future).catch_unwind())),
        runtime: runtime.clone(),
        owner: AtomicWaker::new(),
    });
    runtime.spawn(Owner(Arc::clone(&task), task.into()))
}

/// Wraps the callback of a write. If the write was proposed inline, the tasks that the callback wakes run inline too.
/// Writes that those make do not inherit this, or a busy partition would stay on the storage writer.
pub(super) fn continuing<T>(callback: impl FnOnce(T)) -> impl FnOnce(T) {
    let is_inline = with_turn(|turn| turn.is_proposing) == Some(true);
    move |result| match is_inline {
        true => take_turn(false, || callback(result)),
        false => callback(result),
    }
}

fn take_turn<R>(is_proposing: bool, wake: impl FnOnce() -> R) -> R {
    if with_turn(|_| ()).is_some() {
        return wake();
    }
    TURN.set(Some(Turn {
        is_proposing,
        woken: VecDeque::new(),
    }));
    let _end = EndOfTurn;
    let result = wake();
    let woken = std::iter::from_fn(|| with_turn(|turn| turn.woken.pop_front())?);
    woken.take(POLLS_MAX).for_each(Woken::poll_here);
    result
}

fn with_turn<R>(visit: impl FnOnce(&mut Turn) -> R) -> Option<R> {
    // A thread that ends may still wake tasks.
    TURN.try_with(|turn| turn.borrow_mut().as_mut().map(visit))
        .ok()?
}

impl Drop for EndOfTurn {
    fn drop(&mut self) {
        for task in TURN.take().into_iter().flat_map(|turn| turn.woken) {
            task.leave_to_owner();
        }
    }
}

impl<T: Send + 'static> Wake for Task<T> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if with_turn(|turn| turn.woken.push_back(Arc::<Self>::clone(self))).is_none() {
            self.leave_to_owner();
        }
    }
}

impl<T: Send + 'static> Woken for Task<T> {
    fn poll_here(self: Arc<Self>) {
        // Its timers, and the tasks that it spawns, belong to its own runtime.
        let _runtime = self.runtime.enter();
        let waker = Waker::from(Arc::clone(&self));
        let waits = self.future.try_lock().is_ok_and(|mut future| {
            matches!(*future, MaybeDone::Future(_))
                && future
                    .poll_unpin(&mut Context::from_waker(&waker))
                    .is_pending()
        });
        // It has ended, or another thread polls it and may have missed the reason for this wake-up.
        if !waits {
            self.leave_to_owner();
        }
    }

    fn leave_to_owner(&self) {
        self.owner.wake();
    }
}

impl<T> Future for Owner<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Self(task, waker) = &*self;
        task.owner.register(context.waker());
        let mut future = task.future.locked();
        ready!(future.poll_unpin(&mut Context::from_waker(waker)));
        let output = Pin::new(&mut *future).take_output();
        Poll::Ready(
            output
                .expect("it is ready")
                .unwrap_or_else(|panic| resume_unwind(panic)),
        )
    }
}

impl<T> Drop for Owner<T> {
    fn drop(&mut self) {
        // Its own wakers would keep the future alive.
        *self.0.future.locked() = MaybeDone::Gone;
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::poll_fn,
        sync::atomic::{AtomicUsize, Ordering::SeqCst},
        thread,
    };

    use tokio::{sync::oneshot, task::yield_now};

    use super::*;

    /// A task that waits, and the function that lets it go on with `rest`.
    async fn waiting<T: Send + 'static>(
        rest: impl Future<Output = T> + Send + 'static,
    ) -> (impl FnOnce(()) + Send + 'static, JoinHandle<T>) {
        let (wake, woken) = oneshot::channel();
        let task = spawn(&Handle::current(), woken.then(|_| rest).boxed());
        yield_now().await;
        (move |()| wake.send(()).expect("it waits"), task)
    }

    #[tokio::test]
    async fn only_the_callback_of_an_inline_proposal_polls_on_its_own_thread() {
        for turn in [None, Some(false), Some(true)] {
            let place = async { (thread::current().id(), Handle::try_current().is_ok()) };
            let (wake, task) = waiting(place).await;
            let callback = match turn {
                Some(is_proposing) => take_turn(is_proposing, || continuing(wake)),
                None => continuing(wake),
            };
            let writer = thread::spawn(|| callback(()));
            let (thread, has_runtime) = task.await.unwrap();
            assert_eq!(thread == writer.thread().id(), turn == Some(true));
            assert!(has_runtime);
        }
    }

    #[tokio::test]
    async fn the_runtime_goes_on_where_a_turn_ends() {
        let polls = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&polls);
        let busy = poll_fn(move |context| {
            context.waker().wake_by_ref();
            match counted.fetch_add(1, SeqCst) {
                100 => Poll::Ready(()),
                _ => Poll::Pending,
            }
        });
        let (wake, task) = waiting(busy).await;
        take_turn(true, || wake(()));
        assert_eq!(polls.load(SeqCst), POLLS_MAX);
        task.await.unwrap();
    }

    #[tokio::test]
    async fn a_wake_up_during_a_poll_is_not_lost() {
        let mut was_polled = false;
        let future = poll_fn(move |context| {
            if std::mem::replace(&mut was_polled, true) {
                return Poll::Ready(());
            }
            take_turn(true, || context.waker().wake_by_ref());
            Poll::Pending
        });
        spawn(&Handle::current(), future.boxed()).await.unwrap();
    }

    #[tokio::test]
    async fn a_panic_ends_the_task_and_spares_the_thread() {
        let (wake, task) = waiting::<()>(async { resume_unwind(Box::new(())) }).await;
        take_turn(true, || wake(()));
        assert!(task.await.unwrap_err().is_panic());
    }

    #[tokio::test]
    async fn a_cancelled_task_is_dropped_although_its_waker_lives() {
        let (sender, mut wakers) = mpsc::channel(1);
        let future = poll_fn(move |context| {
            sender.try_send(context.waker().clone()).unwrap();
            Poll::<()>::Pending
        });
        let task = spawn(&Handle::current(), future.boxed());
        let waker = wakers.recv().await.unwrap();
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled() && wakers.is_closed());
        take_turn(true, || waker.wake());
    }
}

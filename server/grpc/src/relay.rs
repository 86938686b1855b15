//! Hands wake-ups from other threads to a worker in batches.
//!
//! Tokio makes a system call for each task that another thread wakes, and one commit wakes hundreds. Here only the first makes
//! one: it wakes a task on the worker, which wakes all that have come by then.

use std::{
    mem,
    sync::{Arc, Mutex},
    task::{Wake, Waker},
    thread::{self, ThreadId},
};

use futures::FutureExt as _;
use kelda_types::lock::Locked as _;
use tokio::sync::Notify;

/// See the module.
pub(super) struct Relay {
    worker: ThreadId,
    /// One for each thing that a call has waited for, so the limits on calls bound them.
    due: Mutex<Vec<Waker>>,
    filled: Notify,
}

struct Relayed {
    task: Waker,
    relay: Arc<Relay>,
}

impl Relay {
    /// Starts the relay of this thread. Its task ends with the runtime, as the last of the tasks that it wakes do.
    pub(super) fn start() -> Arc<Self> {
        let relay = Arc::new(Self {
            worker: thread::current().id(),
            due: Mutex::default(),
            filled: Notify::new(),
        });
        tokio::spawn(Arc::clone(&relay).run().boxed());
        relay
    }

    /// The waker that a task of the worker uses in place of its own.
    pub(super) fn waker(self: &Arc<Self>, task: &Waker) -> Waker {
        Waker::from(Arc::new(Relayed {
            task: task.clone(),
            relay: Arc::clone(self),
        }))
    }

    async fn run(self: Arc<Self>) {
        let mut due = Vec::new();
        loop {
            self.filled.notified().await;
            mem::swap(&mut due, &mut *self.due.locked());
            due.drain(..).for_each(Waker::wake);
        }
    }
}

impl Wake for Relayed {
    fn wake(self: Arc<Self>) {
        if thread::current().id() == self.relay.worker {
            self.task.wake_by_ref();
        } else {
            self.relay.due.locked().push(self.task.clone());
            self.relay.filled.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Notes the threads that wake it.
    #[derive(Default)]
    struct Task(Mutex<Vec<ThreadId>>);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.locked().push(thread::current().id());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_its_own_thread_wakes_a_task_and_no_wake_up_is_lost() {
        let (task, here) = (Arc::<Task>::default(), thread::current().id());
        let waker = Relay::start().waker(&Arc::clone(&task).into());
        let woken = || mem::take(&mut *task.0.locked());
        waker.wake_by_ref();
        assert_eq!(woken(), [here]);
        for count in [3, 1, 2] {
            thread::scope(|scope| {
                scope.spawn(|| (0..count).for_each(|_| waker.wake_by_ref()));
            });
            // A paused clock moves when all tasks wait.
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert_eq!(woken(), vec![here; count]);
        }
    }
}

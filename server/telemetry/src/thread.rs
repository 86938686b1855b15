//! A component on a thread of its own: its name tells in `top -H` and under `/proc` what the component costs, and no
//! other component makes it late.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
    task::JoinSet,
};

/// Calls that block, such as reads of the disk, are made on other threads of the same name. They stay: with one that
/// ends, what it has cost would be forgotten.
const BLOCKING_MAX: usize = 4;
const BLOCKING_KEEP: Duration = Duration::from_secs(365 * 24 * 3600);

/// A task holds its thread so long, so that the next task goes to another one.
const HOLD: Duration = Duration::from_millis(5);

/// A thread with a runtime. Dropped, it ends with all its tasks, as soon as those let it.
#[derive(Debug)]
pub struct Thread {
    handle: Handle,
    /// Threads that it has started for calls that block.
    blocking: Arc<AtomicUsize>,
    /// The thread runs until this is dropped.
    _running: oneshot::Sender<()>,
}

impl Thread {
    /// Starts a thread of this name, of which Linux shows the first 15 bytes.
    ///
    /// # Errors
    /// If the process may have no more threads or files.
    pub fn start(name: &str) -> io::Result<Self> {
        Self::start_with(name, Builder::new_current_thread().enable_io())
    }

    /// The same for tasks that open no socket. Only a thread that sleeps takes a system call to wake, whereas with sockets
    /// Tokio makes one for each task that another thread wakes.
    ///
    /// # Errors
    /// If the process may have no more threads.
    pub fn start_without_sockets(name: &str) -> io::Result<Self> {
        Self::start_with(name, &mut Builder::new_current_thread())
    }

    fn start_with(name: &str, builder: &mut Builder) -> io::Result<Self> {
        let blocking = Arc::new(AtomicUsize::new(0));
        let started = Arc::clone(&blocking);
        let runtime = builder
            .on_thread_start(move || _ = started.fetch_add(1, Relaxed))
            .enable_time()
            .thread_name(name)
            .max_blocking_threads(BLOCKING_MAX)
            .thread_keep_alive(BLOCKING_KEEP)
            .build()?;
        let handle = runtime.handle().clone();
        let (running, ended) = oneshot::channel();
        let thread = thread::Builder::new().name(name.to_owned());
        thread.spawn(move || {
            // It ends with an error, when its sender is dropped.
            let _ = runtime.block_on(ended);
            runtime.shutdown_background();
        })?;
        Ok(Self {
            handle,
            blocking,
            _running: running,
        })
    }

    /// Runs tasks on the thread.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `work` on the thread, and on each of those for its calls that block. A busy one may be left out.
    pub async fn on_each_thread(&self, work: fn()) {
        let mut tasks = JoinSet::new();
        for _ in 0..self.blocking.load(Relaxed) {
            tasks.spawn_blocking_on(move || hold(work), &self.handle);
        }
        on_each_worker(&self.handle, work).await;
        while tasks.join_next().await.is_some() {}
    }
}

/// Runs `work` on each worker thread of a runtime. A busy one may be left out.
pub async fn on_each_worker(runtime: &Handle, work: fn()) {
    let (workers, mut tasks) = (runtime.metrics().num_workers(), JoinSet::new());
    for _ in 0..workers {
        let task = async move { if workers > 1 { hold(work) } else { work() } };
        tasks.spawn_on(task, runtime);
    }
    while tasks.join_next().await.is_some() {}
}

fn hold(work: fn()) {
    work();
    thread::sleep(HOLD);
}

#[cfg(test)]
mod tests {
    use std::{collections::HashSet, sync::Mutex};

    use super::*;

    #[tokio::test]
    async fn work_for_each_thread_also_reaches_one_for_calls_that_block() {
        static REACHED: Mutex<Vec<thread::ThreadId>> = Mutex::new(Vec::new());
        let thread = Thread::start_without_sockets("each").expect("a thread");
        let id = || thread::current().id();
        let own = thread.handle().spawn(async move { id() }).await;
        thread.handle().spawn_blocking(id).await.expect("it ran");
        let note = || REACHED.lock().unwrap().push(thread::current().id());
        thread.on_each_thread(note).await;
        let reached = HashSet::<_>::from_iter(REACHED.lock().unwrap().clone());
        assert!(reached.len() == 2 && reached.contains(&own.expect("it ran")));
    }

    #[tokio::test]
    async fn tasks_run_on_the_named_thread_and_end_with_it() {
        let thread = Thread::start("named").expect("a thread");
        let name = thread
            .handle()
            .spawn(async { thread::current().name().map(str::to_owned) });
        assert_eq!(name.await.expect("it ran").as_deref(), Some("named"));
        let endless = thread.handle().spawn(std::future::pending::<()>());
        drop(thread);
        assert!(
            endless
                .await
                .expect_err("it never ends by itself")
                .is_cancelled()
        );
    }
}

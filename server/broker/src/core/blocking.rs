//! Work of more than about a millisecond: the threads that serve connections have others to serve meanwhile.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use kelda_admission::Client;
use tokio::{
    runtime::{Builder, Runtime},
    sync::Semaphore,
    task::JoinError,
};

use super::{Budgets, Error};

/// Schemas that are compiled or compared for clients at a time. An address has only one turn for that.
const SCHEMAS_AT_ONCE: usize = 2;

/// A scan then gets about a sixth of a core that another thread keeps busy.
const SCAN_NICENESS: i32 = 7;

/// Only its blocking pool is used, which has no threads while nobody scans. It is static, since a task must not drop a runtime.
static SCAN_POOL: LazyLock<Runtime> = LazyLock::new(|| {
    Builder::new_current_thread()
        .thread_name("kelda-rpc-scan")
        .on_thread_start(lower_priority)
        .build()
        .expect("a runtime without drivers needs nothing from the system")
});

/// Runs `work` on the blocking pool. It goes on if the caller is dropped.
pub(super) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let done = kelda_task::spawn_blocking(work).await;
    done.map_err(|error| ended_early(&error))
}

fn ended_early(error: &JoinError) -> Error {
    Error::Internal {
        detail: format!("the work ended early: {error}"),
    }
}

/// A request passes several threads, and each of them could otherwise wait behind a scan.
fn lower_priority() {
    // On other systems, it would apply to the whole process.
    if cfg!(target_os = "linux")
        && let Err(error) = rustix::process::nice(SCAN_NICENESS)
    {
        tracing::debug!(%error, "scans keep the usual priority");
    }
}

/// Tells work on the blocking pool that nobody waits for it any more: its deadline has passed, or its client has gone.
#[derive(Clone, Default)]
pub(crate) struct Abandoned(Arc<AtomicBool>);

/// Abandons its work when it is dropped.
pub(crate) struct Waiter(Abandoned);

impl Abandoned {
    /// The caller keeps this while it waits for the work.
    pub(crate) fn waiter(&self) -> Waiter {
        Waiter(self.clone())
    }

    /// Fails if the work should end.
    pub(crate) fn check(&self) -> Result<(), Error> {
        if self.is_set() {
            return Err(Error::DeadlineExceeded);
        }
        Ok(())
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Relaxed)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.0.0.store(true, Relaxed);
    }
}

/// Each kind of work has its own turns, so a client's slow work does not hold up its quick work.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Records,
    Scans,
    Schemas,
}

/// Limits how many batches a node decompresses at a time. Clones share the limit.
#[derive(Clone)]
pub(super) struct Decompression {
    permits: Arc<Semaphore>,
    purpose: Purpose,
}

impl Decompression {
    pub(super) fn new(budgets: &Budgets) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(budgets.decompressions)),
            purpose: Purpose::Records,
        }
    }

    /// A separate limit for filtered reads, which would otherwise keep every core busy. They get half of the cores.
    pub(super) fn for_scans(budgets: &Budgets) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            permits: Arc::new(Semaphore::new((cores / 2).clamp(1, budgets.scans))),
            purpose: Purpose::Scans,
        }
    }

    /// A separate limit for compiling and comparing schemas, which can take seconds.
    pub(super) fn for_schemas() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(SCHEMAS_AT_ONCE)),
            purpose: Purpose::Schemas,
        }
    }

    /// As [`Decompression::run`], for work that looks between its steps whether it is abandoned.
    pub(super) async fn run_in_steps<T: Send + 'static>(
        &self,
        client: &Client,
        work: impl FnOnce(&Abandoned) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let abandoned = Abandoned::default();
        let _waiter = abandoned.waiter();
        self.run(client, move || work(&abandoned)).await?
    }

    /// As [`run_blocking`], once `client` has its turn and a permit is free. `work` gives back nothing of what it has decompressed.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        client: &Client,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let turn = match self.purpose {
            Purpose::Records => client.turn().await,
            Purpose::Scans => client.scan_turn().await,
            Purpose::Schemas => client.schema_turn().await,
        };
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.map_err(|_| Error::NotReady)?;
        let work = move || {
            // They count until the work is done, also if nobody waits for that any more.
            let _taken = (turn, permit);
            work()
        };
        if self.purpose != Purpose::Scans {
            return run_blocking(work).await;
        }
        let done = kelda_task::spawn_blocking_on(work, SCAN_POOL.handle()).await;
        done.map_err(|error| ended_early(&error))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Barrier,
            atomic::{AtomicUsize, Ordering},
        },
        time::Duration,
    };

    use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
    use tokio::{sync::oneshot, time::timeout};

    use kelda_admission::TURNS_MAX;

    use super::*;

    /// Longer than anything here takes, unless it hangs.
    const TIMEOUT: Duration = Duration::from_secs(20);

    #[tokio::test]
    async fn so_many_batches_are_decompressed_at_a_time_and_no_more() {
        let decompression = Decompression::new(&Budgets::default());
        let at_once = Arc::new(AtomicUsize::new(0));
        // Nobody gets on before all of them are at work.
        let all = Arc::new(Barrier::new(Budgets::default().decompressions));
        let works = (0..Budgets::default().decompressions * 5).map(|_| {
            let (at_once, all) = (Arc::clone(&at_once), Arc::clone(&all));
            let decompression = &decompression;
            let work = move || {
                let now = at_once.fetch_add(1, Ordering::SeqCst) + 1;
                all.wait();
                at_once.fetch_sub(1, Ordering::SeqCst);
                now
            };
            async move { decompression.run(&Client::default(), work).await }
        });
        for now in join_all(works).await {
            let now = now.expect("the work ends");
            assert!(now <= Budgets::default().decompressions, "{now} at a time");
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn only_scans_have_a_lower_priority() {
        let niceness = || rustix::process::getpriority_process(None).unwrap();
        let (usual, client) = (niceness(), Client::default());
        let scan = Decompression::for_scans(&Budgets::default())
            .run(&client, niceness)
            .await;
        assert_eq!(scan.unwrap(), (usual + SCAN_NICENESS).min(19));
        let other = Decompression::new(&Budgets::default())
            .run(&client, niceness)
            .await;
        assert_eq!((other.unwrap(), niceness()), (usual, usual));
    }

    #[tokio::test]
    async fn work_ends_when_its_caller_stops_waiting() {
        let ((begin, begun), (end, ended)) = (oneshot::channel(), oneshot::channel());
        let endless = move |abandoned: &Abandoned| {
            begin.send(()).unwrap();
            while abandoned.check().is_ok() {
                std::thread::yield_now();
            }
            end.send(()).map_err(|()| Error::NotReady)
        };
        let (work, client) = (Decompression::new(&Budgets::default()), Client::default());
        tokio::select! {
            _ = work.run_in_steps(&client, endless) => panic!("it goes on"),
            begun = begun => begun.unwrap(),
        }
        timeout(TIMEOUT, ended).await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn the_scans_and_schemas_of_a_client_do_not_hold_up_its_other_work() {
        other_work_goes_on_beside(Decompression::for_scans(&Budgets::default())).await;
        other_work_goes_on_beside(Decompression::for_schemas()).await;
    }

    async fn other_work_goes_on_beside(slow: Decompression) {
        let (client, others) = (Client::default(), Decompression::new(&Budgets::default()));
        let (_kept, gates): (Vec<_>, Vec<_>) =
            (0..TURNS_MAX).map(|_| oneshot::channel::<()>()).unzip();
        let endless = gates
            .into_iter()
            .map(|gate| slow.run(&client, move || gate.blocking_recv()));
        tokio::select! {
            biased;
            _ = join_all(endless) => panic!("its slow work goes on"),
            done = timeout(TIMEOUT, others.run(&client, || ())) => {
                done.expect("it has a turn").expect("the work ends");
            }
        }
    }

    #[tokio::test]
    async fn whoever_has_much_to_decompress_leaves_room_for_others() {
        let decompression = Decompression::new(&Budgets::default());
        let greedy = Client::default();
        let (mut kept, mut endless) = (Vec::new(), FuturesUnordered::new());
        for _ in 0..Budgets::default().decompressions * 5 {
            // The work goes on until the other end is dropped.
            let (keep, gate) = oneshot::channel::<()>();
            kept.push(keep);
            endless.push(decompression.run(&greedy, move || gate.blocking_recv()));
        }
        let other = Client::default();
        tokio::select! {
            // The greedy one was there first.
            biased;
            Some(_) = endless.next() => panic!("its work goes on"),
            done = timeout(TIMEOUT, decompression.run(&other, || ())) => {
                done.expect("there is room").expect("the work ends");
            }
        }
    }
}

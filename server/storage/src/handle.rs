//! One writer of a node, as its groups see it: its queue, its files and its threads.

use std::collections::HashMap;
use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;

use bytes::Bytes;
use futures::future::try_join_all;
use kelda_types::{RaftGroupId, lock::Locked as _};

use super::backend::{Backend, Engine, guarded, large_bytes};
use super::common::Common;
use super::keys::Place;
use super::open::{self, Opened};
use super::queue::{Change, Operation, Queue};
use super::tail::{RaftGroup, Tail};
use super::types::{Config, Done};
use super::writer::Writer;
use super::{Error, OpenError, reader};

/// What handles and the writer's threads share.
pub(super) struct Shared {
    pub(super) backend: Arc<Backend>,
    pub(super) queue: Queue,
    pub(super) config: Config,
    pub(super) common: Arc<Common>,
    groups: Mutex<RaftGroups>,
    /// Memory of the tails of all groups.
    pub(super) tail_used: Arc<AtomicUsize>,
    /// Asks the writer to empty the tails and the caches.
    pub(super) drops_caches: AtomicBool,
    /// The error that ended storage.
    pub(super) failure: OnceLock<Error>,
    /// There is no thread: a simulation writes step by step, and reads run on the task that asks.
    pub(super) stepped: bool,
}

impl Shared {
    /// See [`Storage::group`](super::Storage::group).
    pub(super) fn group(&self, id: RaftGroupId) -> Arc<RaftGroup> {
        let mut groups = self.groups.locked();
        let RaftGroups { open, places } = &mut *groups;
        let known = open.get(&id).filter(|group| !group.is_over());
        known.cloned().unwrap_or_else(|| {
            let before = open.get(&id);
            let place = before.map(|group| group.place_now());
            let place = place.or_else(|| places.get(&id).copied());
            let place = place.or_else(|| Place::first(id));
            let group = RaftGroup::new(
                id,
                place.unwrap_or(Place::NONE),
                self.tail_used.clone(),
                self.common.damages.clone(),
            );
            if place.is_none() {
                // No catalog gives this number out.
                group.with(Tail::delete);
            }
            if before.is_some() {
                // The handle before may have left a deletion in the queue.
                group.with(Tail::assume_pending);
            }
            if let Some(damage) = before.and_then(|group| group.damage_now()) {
                group.note(&damage);
            }
            let group = Arc::new(group);
            open.insert(id, group.clone());
            group
        })
    }

    /// Lets the writer end, also if it waits for disk space.
    fn close(&self) {
        self.queue.close(Error::Closed);
        self.backend.stop_waiting();
    }

    /// Ends storage after a disk error: notifies the process once, then every operation in the queue. Returns the error
    /// that they got.
    pub(super) fn fail(&self, error: Error) -> Error {
        let error = error.into_failed();
        let first = self.failure.set(error.clone()).is_ok();
        let rest = self.queue.fail(error.clone());
        if first {
            (self.common.hooks.on_fatal)(&error);
        }
        for operation in rest {
            operation.finish(Err(error.clone()));
        }
        error
    }
}

/// What every handle holds; when the last one goes, the writer ends.
pub(super) struct Handle {
    pub(super) shared: Arc<Shared>,
    writer: Mutex<Option<JoinHandle<Result<(), Error>>>>,
    closed: AtomicBool,
    /// Held as long as the database is open, see `open.rs`.
    lock: Option<File>,
}

/// Groups that have a handle, and where groups are that were deleted before.
#[derive(Default)]
struct RaftGroups {
    open: HashMap<RaftGroupId, Arc<RaftGroup>>,
    places: HashMap<RaftGroupId, Place>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.close();
    }
}

impl Handle {
    /// Fails once it was closed or the disk failed.
    pub(super) fn check_open(&self) -> Result<(), Error> {
        if let Some(error) = self.shared.failure.get() {
            return Err(error.clone());
        }
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::Closed);
        }
        Ok(())
    }

    /// Queues a change of `group`. `prepare` changes what is in memory, in the same order as the queue; it may refuse.
    /// If this fails, it has called `done` with the error.
    pub(super) async fn submit(
        &self,
        (group, change): (Arc<RaftGroup>, Change),
        bytes: usize,
        done: Option<Done>,
        prepare: impl FnOnce(&mut Tail, &Change, u64) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut operation = self.reserve(Some(group.id), bytes, done).await?;
        let pushed = group.clone().with(|tail| {
            let sequence = tail.next_sequence();
            let refusal = group.refusal().filter(|_| !change.deletes());
            let prepared = refusal
                .map_or(Ok(()), |error| Err(error.clone()))
                .and_then(|()| tail.check(group.id))
                .and_then(|()| prepare(tail, &change, sequence));
            operation.sequence = sequence;
            operation.change = Some((group, change));
            match prepared {
                Ok(()) => self.shared.queue.push(operation),
                Err(error) => Err(Box::new((operation, error))),
            }
        });
        pushed.map_err(|refused| {
            let (operation, error) = *refused;
            operation.finish(Err(error.clone()));
            error
        })
    }

    /// Waits for room for an operation that has no change yet. If this fails, it has called `done` with the error.
    pub(super) async fn reserve(
        &self,
        group: Option<RaftGroupId>,
        bytes: usize,
        done: Option<Done>,
    ) -> Result<Operation, Error> {
        match self.shared.queue.reserve(bytes).await {
            Ok(permit) => Ok(Operation {
                group,
                change: None,
                sequence: 0,
                bytes,
                done,
                permit,
            }),
            Err(error) => {
                if let Some(done) = done {
                    done(Err(error.clone()));
                }
                Err(error)
            }
        }
    }

    /// As [`Handle::submit`], and waits until the change is durable.
    pub(super) async fn submit_durable(
        &self,
        target: (Arc<RaftGroup>, Change),
        bytes: usize,
        prepare: impl FnOnce(&mut Tail, &Change, u64) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (done, durable) = awaited();
        self.submit(target, bytes, Some(done), prepare).await?;
        durable.await
    }

    /// Waits for the operations of a group that were submitted before. Without a group, it waits for the notes alone.
    pub(super) async fn flush_group(&self, group: Option<RaftGroupId>) -> Result<(), Error> {
        let (done, durable) = awaited();
        let operation = self.reserve(group, 0, Some(done)).await?;
        self.shared.queue.push(operation).map_err(|it| it.1)?;
        durable.await
    }

    /// Waits for all operations that were submitted before, and for the notes.
    pub(super) async fn flush(&self) -> Result<(), Error> {
        let mut groups = vec![None];
        {
            let open = &self.shared.groups.locked().open;
            let pending = open
                .values()
                .filter(|it| !it.with(|tail| tail.is_durable()));
            groups.extend(pending.map(|it| Some(it.id)));
        }
        // A simulation needs the same order each time.
        groups.sort_unstable();
        let flushes = groups.into_iter().map(|group| self.flush_group(group));
        try_join_all(flushes).await.map(drop)
    }

    /// Waits for the writer thread to end. Blocks.
    fn join(&self) -> Result<(), Error> {
        let writer = {
            let mut writer = self.writer.locked();
            writer.take().ok_or(Error::Closed)?
        };
        let result = writer
            .join()
            .unwrap_or_else(|_| Err(Error::damaged("the writer panicked")));
        if let Some(lock) = &self.lock {
            // Dropping it would do, but a clone of this handle may live on.
            let _ = lock.unlock();
        }
        result
    }
}

/// A callback, and the wait for its result.
fn awaited() -> (Done, impl Future<Output = Result<(), Error>>) {
    let (sender, durable) = tokio::sync::oneshot::channel();
    // Nobody waits any more if the caller went away.
    let done = Box::new(move |result| _ = sender.send(result));
    (done, async { durable.await.unwrap_or(Err(Error::Closed)) })
}

impl Shared {
    /// The writer of this `number` among those of the node. With `stepped` there is no thread.
    pub(super) fn writer(
        engine: Engine,
        config: Config,
        (common, number): (Arc<Common>, usize),
        stepped: bool,
    ) -> Result<Writer, OpenError> {
        let path = open::shown_path(&config);
        let backend = engine.backend().clone();
        let places = backend.read(reader::places);
        let places = places.map_err(|error| open::corrupt(&path, &error))?;
        let places = places.into_iter().map(|it| (it.group(), it)).collect();
        let shared = Arc::new(Shared {
            backend,
            queue: Queue::new(large_bytes(&config)),
            config,
            common,
            groups: Mutex::new(RaftGroups {
                open: HashMap::new(),
                places,
            }),
            tail_used: Arc::default(),
            drops_caches: AtomicBool::new(false),
            failure: OnceLock::new(),
            stepped,
        });
        Ok(Writer::new(engine, shared, number))
    }
}

impl Handle {
    pub(super) fn new(
        shared: Arc<Shared>,
        writer: Option<JoinHandle<Result<(), Error>>>,
        lock: Option<File>,
    ) -> Arc<Self> {
        Arc::new(Self {
            shared,
            writer: Mutex::new(writer),
            closed: AtomicBool::new(false),
            lock,
        })
    }

    /// Starts the threads of a writer.
    pub(super) fn start(
        opened: Opened,
        config: Config,
        common: (Arc<Common>, usize),
    ) -> Result<Arc<Self>, OpenError> {
        let path = open::shown_path(&config);
        let writer = Shared::writer(opened.engine, config, common, false)?;
        let shared = writer.shared().clone();
        let thread = std::thread::Builder::new()
            .name("kelda-writer".to_owned())
            .spawn(move || writer.run())
            .map_err(|source| OpenError::Io { path, source })?;
        Ok(Self::new(shared, Some(thread), opened.lock))
    }

    /// Deletes everything of a group, and then saves `vote`.
    pub(super) async fn delete(&self, id: RaftGroupId, vote: Option<Bytes>) -> Result<(), Error> {
        self.check_open()?;
        let group = {
            let groups = self.shared.groups.locked();
            // Also one that takes no more writes: whoever reads it is to hear that it is deleted.
            let open = groups.open.get(&id);
            open.filter(|group| group.with(|tail| tail.check(id)).is_ok())
                .cloned()
        };
        let group = group.unwrap_or_else(|| self.shared.group(id));
        let place = group.place;
        let target = (group, Change::Delete { vote });
        let deleted = self.submit_durable(target, 0, |tail, _, _| {
            tail.delete();
            Ok(())
        });
        deleted.await?;
        // Whoever does not wait for this is not missed: the group itself knows that it is over.
        let mut groups = self.shared.groups.locked();
        if groups.open.get(&id).is_some_and(|open| open.place == place) {
            groups.open.remove(&id);
            groups.places.insert(id, place.next());
        }
        Ok(())
    }

    /// Writes what waits, ends the thread and closes the files.
    pub(super) async fn close(self: Arc<Self>) -> Result<(), Error> {
        if self.closed.swap(true, Ordering::AcqRel) {
            return Err(Error::Closed);
        }
        self.shared.close();
        let joined = kelda_task::spawn_blocking(move || guarded(|| self.join()));
        joined.await.unwrap_or(Err(Error::Closed))
    }
}

//! The room's front door: one storage a node.

use std::collections::HashMap;
use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::JoinHandle;

use bytes::Bytes;
use tokio::sync::watch;

use super::backend::{self, Backend, Engine, guarded};
use super::group::GroupStore;
use super::keys::{NOTES_KEY, Place, Table};
use super::queue::{Change, Operation, Queue};
use super::room::Room;
use super::tail::{Group, Tail};
use super::types::{Config, Done, Hooks, Status};
use super::writer::Writer;
use super::{Directory, Error, OpenError, open, reader, rows};
use crate::types::{GroupId, lock::Locked as _};

/// The logs and states of all groups of a node. Cheap to clone; everything ends with [`Storage::close`], or when the
/// last clone and the last [`GroupStore`] are dropped.
#[derive(Clone)]
pub struct Storage {
    pub(super) handle: Arc<Handle>,
}

/// What handles and the writer thread share.
pub(super) struct Shared {
    pub(super) backend: Arc<Backend>,
    pub(super) queue: Queue,
    pub(super) config: Config,
    pub(super) hooks: Hooks,
    groups: Mutex<Groups>,
    /// Memory of the tails of all groups.
    pub(super) tail_used: Arc<AtomicUsize>,
    /// See [`Storage::damages`].
    damages: watch::Sender<u64>,
    /// See [`Storage::age_at_start`].
    age_at_start: u64,
    /// Room on the disk.
    pub(super) room: Room,
    /// The error that ended storage.
    pub(super) failure: OnceLock<Error>,
    /// There is no thread: a simulation writes step by step, and reads run on the task that asks.
    pub(super) stepped: bool,
}

impl Shared {
    /// See [`Storage::group`].
    pub(super) fn group(&self, id: GroupId) -> Arc<Group> {
        let mut groups = self.groups.locked();
        let Groups { open, places } = &mut *groups;
        let known = open.get(&id).filter(|group| !group.is_over());
        known.cloned().unwrap_or_else(|| {
            let before = open.get(&id);
            let place = before.map(|group| group.place_now());
            let place = place.or_else(|| places.get(&id).copied());
            let place = place.or_else(|| Place::first(id));
            let group = Group::new(
                id,
                place.unwrap_or(Place::NONE),
                self.tail_used.clone(),
                self.damages.clone(),
            );
            if place.is_none() {
                // No catalog gives this number out.
                group.with(Tail::delete);
            }
            if let Some(damage) = before.and_then(|group| group.damage_now()) {
                group.note(damage);
            }
            let group = Arc::new(group);
            open.insert(id, group.clone());
            group
        })
    }

    /// Ends storage after an error of the disk: tells the process, once, then everybody who waits in the queue. Gives
    /// back what they were told.
    pub(super) fn fail(&self, error: Error) -> Error {
        let error = error.into_failed();
        let first = self.failure.set(error.clone()).is_ok();
        let rest = self.queue.fail(error.clone());
        if first {
            (self.hooks.on_fatal)(&error);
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
struct Groups {
    open: HashMap<GroupId, Arc<Group>>,
    places: HashMap<GroupId, Place>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.queue.close(Error::Closed);
    }
}

impl Handle {
    /// Fails once [`Storage::close`] was called or the disk failed.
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
    /// If this fails, `done` was told.
    pub(super) async fn submit(
        &self,
        target: Option<(Arc<Group>, Change)>,
        bytes: usize,
        done: Option<Done>,
        prepare: impl FnOnce(&mut Tail, &Change, u64) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let queue = &self.shared.queue;
        let room = match queue.reserve(bytes).await {
            Ok(room) => room,
            Err(error) => {
                if let Some(done) = done {
                    done(Err(error.clone()));
                }
                return Err(error);
            }
        };
        let mut operation = Operation {
            change: None,
            sequence: 0,
            bytes,
            done,
            _room: room,
        };
        let pushed = match target {
            None => queue.push(operation),
            Some((group, change)) => group.clone().with(|tail| {
                let sequence = tail.next_sequence();
                let refusal = group.refusal().filter(|_| !change.deletes());
                let prepared = refusal
                    .map_or(Ok(()), |error| Err(error.clone()))
                    .and_then(|()| tail.check(group.id))
                    .and_then(|()| prepare(tail, &change, sequence));
                operation.sequence = sequence;
                operation.change = Some((group, change));
                match prepared {
                    Ok(()) => queue.push(operation),
                    Err(error) => Err(Box::new((operation, error))),
                }
            }),
        };
        pushed.map_err(|refused| {
            let (operation, error) = *refused;
            operation.finish(Err(error.clone()));
            error
        })
    }

    /// As [`Handle::submit`], and waits until the change is durable.
    pub(super) async fn submit_durable(
        &self,
        target: Option<(Arc<Group>, Change)>,
        bytes: usize,
        prepare: impl FnOnce(&mut Tail, &Change, u64) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (told, durable) = tokio::sync::oneshot::channel();
        let done: Done = Box::new(move |result| {
            // Nobody waits any more if the caller went away.
            let _ = told.send(result);
        });
        self.submit(target, bytes, Some(done), prepare).await?;
        durable.await.unwrap_or(Err(Error::Closed))
    }

    pub(super) async fn flush(&self) -> Result<(), Error> {
        self.submit_durable(None, 0, |_, _, _| Ok(())).await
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

impl Storage {
    /// Opens the storage in `config.data_dir`, creating it if the directory is empty. Blocks.
    pub fn open(config: Config, hooks: Hooks) -> Result<Storage, OpenError> {
        let opened = open::open(&config)?;
        Storage::start(opened.engine, opened.lock, config, hooks)
    }

    /// Opens the storage on custom files, for simulations. `config.data_dir` is not touched. Blocks.
    pub fn open_on(
        directory: impl Directory,
        config: Config,
        hooks: Hooks,
    ) -> Result<Storage, OpenError> {
        let engine = open::open_on(Box::new(directory), &config)?;
        Storage::start(engine, None, config, hooks)
    }

    fn start(
        engine: Engine,
        lock: Option<File>,
        config: Config,
        hooks: Hooks,
    ) -> Result<Storage, OpenError> {
        let path = open::shown_path(&config);
        let writer = Storage::writer(engine, config, hooks, false)?;
        let shared = writer.shared().clone();
        let thread = std::thread::Builder::new()
            .name("kelda-writer".to_owned())
            .spawn(move || writer.run_guarded())
            .map_err(|source| OpenError::Io { path, source })?;
        Ok(Storage::on(shared, Some(thread), lock))
    }

    pub(super) fn writer(
        engine: Engine,
        config: Config,
        hooks: Hooks,
        stepped: bool,
    ) -> Result<Writer, OpenError> {
        let path = open::shown_path(&config);
        let backend = engine.backend().clone();
        let places = backend.read(reader::places);
        let places = places.map_err(|error| open::corrupt(&path, &error))?;
        let places = places.into_iter().map(|it| (it.group(), it)).collect();
        let shared = Arc::new(Shared {
            age_at_start: backend.age(),
            backend,
            queue: Queue::new(),
            config,
            hooks,
            groups: Mutex::new(Groups {
                open: HashMap::new(),
                places,
            }),
            tail_used: Arc::default(),
            damages: watch::Sender::default(),
            room: Room::new(),
            failure: OnceLock::new(),
            stepped,
        });
        Ok(Writer::new(engine, shared))
    }

    pub(super) fn on(
        shared: Arc<Shared>,
        writer: Option<JoinHandle<Result<(), Error>>>,
        lock: Option<File>,
    ) -> Storage {
        Storage {
            handle: Arc::new(Handle {
                shared,
                writer: Mutex::new(writer),
                closed: AtomicBool::new(false),
                lock,
            }),
        }
    }

    /// Every group that has any row, ascending. Blocks.
    pub fn groups(&self) -> Result<Vec<GroupId>, Error> {
        self.handle.check_open()?;
        let places = self.handle.shared.backend.read(reader::places)?;
        let mut groups: Vec<_> = places.into_iter().map(Place::group).collect();
        groups.sort_unstable();
        Ok(groups)
    }

    /// Number of transactions that had ever been durable here when it was opened. Whatever was promised or acknowledged
    /// is in one, so a directory that has fewer than it had was put back to an older state.
    pub fn age_at_start(&self) -> u64 {
        self.handle.shared.age_at_start
    }

    /// The notes that were written last, see [`Hooks::notes`]; empty if there are none, or they cannot be read: a node
    /// serves without them, too. Blocks.
    pub fn notes(&self) -> Vec<u8> {
        let backend = &self.handle.shared.backend;
        let read = backend.read(|view| backend::get(view, Table::Format, NOTES_KEY));
        let row = read.as_ref().ok().and_then(Option::as_deref);
        let notes = row.map(|row| rows::unseal(Table::Format, NOTES_KEY, row));
        if read.is_err() || notes == Some(None) {
            tracing::warn!(
                "the stored notes about other nodes are damaged: this node collects them again"
            );
        }
        notes.flatten().unwrap_or_default().to_vec()
    }

    /// A handle of one group, which need not exist yet. All handles of one group share what is in memory, unless it takes
    /// no more writes: then new ones begin with what is on the disk.
    pub fn group(&self, id: GroupId) -> GroupStore {
        GroupStore::new(self.handle.clone(), self.handle.shared.group(id))
    }

    /// Changes when something of a group is found damaged that was not known to be: see [`GroupStore::damage`].
    pub fn damages(&self) -> watch::Receiver<u64> {
        self.handle.shared.damages.subscribe()
    }

    /// Deletes everything of a group. Handles of it give [`Error::Deleted`] from the call on; when this returns,
    /// [`Storage::group`] gives an empty one. The room on the disk comes back step by step, also after a restart.
    pub async fn delete_group(&self, id: GroupId) -> Result<(), Error> {
        self.delete(id, None).await
    }

    /// As [`Storage::delete_group`], but for the vote, which becomes this one: there is no moment without either.
    pub async fn empty_group(&self, id: GroupId, vote: Bytes) -> Result<(), Error> {
        self.delete(id, Some(vote)).await
    }

    async fn delete(&self, id: GroupId, vote: Option<Bytes>) -> Result<(), Error> {
        self.handle.check_open()?;
        let group = {
            let groups = &self.handle.shared.groups;
            let groups = groups.locked();
            // Also one that takes no more writes: whoever reads it is to hear that it is deleted.
            let open = groups.open.get(&id);
            open.filter(|group| group.with(|tail| tail.check(id)).is_ok())
                .cloned()
        };
        let group = group.unwrap_or_else(|| self.handle.shared.group(id));
        let place = group.place;
        let target = Some((group, Change::Delete { vote }));
        let deleted = self.handle.submit_durable(target, 0, |tail, _, _| {
            tail.delete();
            Ok(())
        });
        deleted.await?;
        // Whoever does not wait for this is not missed: the group itself knows that it is over.
        let groups = &self.handle.shared.groups;
        let mut groups = groups.locked();
        if groups.open.get(&id).is_some_and(|open| open.place == place) {
            groups.open.remove(&id);
            groups.places.insert(id, place.next());
        }
        Ok(())
    }

    /// Waits until everything submitted before, [`GroupStore::apply`] included, is durable.
    pub async fn flush(&self) -> Result<(), Error> {
        self.handle.check_open()?;
        self.handle.flush().await
    }

    /// Room on the disk, now. Blocks for a moment.
    pub(super) fn status(&self) -> Result<Status, Error> {
        self.handle.check_open()?;
        let config = &self.handle.shared.config;
        open::status(config, &self.handle.shared.backend)
            .map_err(|error| Error::Read(Arc::new(error)))
    }

    /// Writes what waits, ends the writer thread and closes the files. Everything after gives [`Error::Closed`].
    pub async fn close(&self) -> Result<(), Error> {
        if self.handle.closed.swap(true, Ordering::AcqRel) {
            return Err(Error::Closed);
        }
        self.handle.shared.queue.close(Error::Closed);
        let handle = self.handle.clone();
        let joined = tokio::task::spawn_blocking(move || guarded(|| handle.join()));
        joined.await.unwrap_or(Err(Error::Closed))
    }
}

#[cfg(test)]
impl Storage {
    /// Waits until the writer has freed all the space that it would, or has failed.
    pub(super) async fn reclaimed(&self) {
        // The second comes after what follows the first.
        let _ = self.flush().await;
        while self.flush().await.is_ok() && self.handle.shared.backend.reclaims() {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    }
}

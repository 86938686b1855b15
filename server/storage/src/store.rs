//! The entry point of this crate. Each node has one storage.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use futures::future::join_all;
use kelda_types::RaftGroupId;
use tokio::sync::watch;

use super::backend::WAL_FILE;
use super::background::Budget;
use super::common::Common;
use super::free_space::FreeSpace;
use super::handle::Handle;
use super::open::{self, Opened};
use super::raft_group::RaftGroupStore;
use super::types::{Config, Hooks};
use super::writers::{self, Writers};
use super::{Directory, Error, OpenError, reader};

/// The logs and states of all Raft groups of a node. Cheap to clone; everything ends with [`Storage::close`], or when
/// the last clone and the last [`RaftGroupStore`] are dropped.
#[derive(Clone)]
pub struct Storage {
    /// One for each writer; at least one.
    pub(super) handles: Arc<[Arc<Handle>]>,
    pub(super) free_space: Arc<FreeSpace>,
    common: Arc<Common>,
    commit_sequence_at_start: u64,
}

impl Storage {
    /// Opens the storage in `config.data_dir`, creating it with one writer if the directory is empty. Blocks.
    pub fn open(config: Config, hooks: Hooks) -> Result<Storage, OpenError> {
        Storage::open_with(config, &Writers::default(), hooks)
    }

    /// As [`Storage::open`], with these writers.
    pub fn open_with(
        config: Config,
        writers: &Writers,
        hooks: Hooks,
    ) -> Result<Storage, OpenError> {
        Storage::start(writers::open(config, writers)?, hooks)
    }

    /// Opens the storage on custom files, for simulations. `config.data_dir` is not touched. Blocks.
    pub fn open_on(
        directory: impl Directory,
        config: Config,
        hooks: Hooks,
    ) -> Result<Storage, OpenError> {
        let engine = open::open_on(Arc::new(directory), &config)?;
        Storage::start(vec![(config, Opened { engine, lock: None })], hooks)
    }

    pub(super) fn start(
        writers: Vec<(Config, Opened)>,
        hooks: Hooks,
    ) -> Result<Storage, OpenError> {
        let backends = writers.iter().map(|(_, it)| it.engine.backend().as_ref());
        let common = Common::new(hooks, &backends.collect::<Vec<_>>());
        let handles = writers.into_iter().enumerate();
        let handles = handles.map(|(number, (config, opened))| {
            Handle::start(opened, config, (Arc::clone(&common), number))
        });
        let handles = handles.collect::<Result<_, _>>()?;
        Ok(Storage::of(handles, common))
    }

    pub(super) fn of(handles: Arc<[Arc<Handle>]>, common: Arc<Common>) -> Storage {
        Storage {
            handles,
            free_space: Arc::new(FreeSpace::new()),
            commit_sequence_at_start: common.commit_sequence(),
            common,
        }
    }

    fn handle(&self, group: RaftGroupId) -> &Arc<Handle> {
        &self.handles[group.among(self.handles.len())]
    }

    /// Every group that has any row, ascending. Blocks.
    pub fn groups(&self) -> Result<Vec<RaftGroupId>, Error> {
        let mut groups = Vec::new();
        for handle in self.handles.iter() {
            handle.check_open()?;
            let places = handle.shared.backend.read(reader::places)?;
            groups.extend(places.into_iter().map(|place| place.group()));
        }
        groups.sort_unstable();
        Ok(groups)
    }

    /// Number of transactions that had ever been durable here when it was opened. Whatever was promised or acknowledged
    /// is in one, so a directory that has fewer than it had was put back to an older state.
    pub fn commit_sequence_at_start(&self) -> u64 {
        self.commit_sequence_at_start
    }

    /// The notes that were written last before it was opened, see [`Hooks::notes`]; empty if there are none, or they cannot
    /// be read: a node serves without them, too.
    pub fn notes(&self) -> Vec<u8> {
        self.common.stored_notes.clone()
    }

    /// For each writer a number that a copy of its files does not have, where the file system shows that. Blocks.
    pub fn origin(&self) -> Vec<u64> {
        let of = |handle: &Arc<Handle>| {
            let dir = handle.shared.config.data_dir.as_ref()?;
            let log = fs::metadata(dir.join(WAL_FILE)).ok()?;
            // A copy may get the inode of its deleted original, and some file systems number them anew at each mount.
            let birth = log.created().ok();
            let birth = birth.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
            let birth = birth.filter(|it| !it.is_zero());
            Some(birth.map_or(log.ino(), |it| it.as_nanos() as u64))
        };
        self.handles.iter().filter_map(of).collect()
    }

    /// A handle of one group, which need not exist yet. All handles of one group share what is in memory, unless it takes
    /// no more writes: then new ones begin with what is on the disk.
    pub fn group(&self, id: RaftGroupId) -> RaftGroupStore {
        let handle = self.handle(id);
        RaftGroupStore::new(Arc::clone(handle), handle.shared.group(id))
    }

    /// The budget of the node's background work.
    pub fn background(&self) -> &Budget {
        &self.common.background
    }

    /// Changes when a group is found damaged, or no longer counts as that: see [`RaftGroupStore::damage`].
    pub fn damages(&self) -> watch::Receiver<u64> {
        self.common.damages.subscribe()
    }

    /// Deletes everything of a Raft group. Its handles give [`Error::Deleted`] from the call on; when this returns,
    /// [`Storage::group`] gives an empty one. Storage frees the disk space step by step, also after a restart.
    pub async fn delete_group(&self, id: RaftGroupId) -> Result<(), Error> {
        self.handle(id).delete(id, None).await
    }

    /// As [`Storage::delete_group`], but for the vote, which becomes this one: there is no moment without either.
    pub async fn empty_group(&self, id: RaftGroupId, vote: Bytes) -> Result<(), Error> {
        self.handle(id).delete(id, Some(vote)).await
    }

    /// Waits until everything submitted before, [`RaftGroupStore::apply`] included, is durable.
    pub async fn flush(&self) -> Result<(), Error> {
        // Flushes one writer after the other: a later writer writes the notes that it takes meanwhile before it
        // responds.
        for handle in self.handles.iter() {
            handle.check_open()?;
            handle.flush().await?;
        }
        Ok(())
    }

    /// Frees the memory of recent entries and of cached pages, which the next reads then take from the files. Commits and
    /// reads wait for a few syncs meanwhile.
    pub async fn drop_caches(&self) -> Result<(), Error> {
        for handle in self.handles.iter() {
            handle.shared.drops_caches.store(true, Ordering::Release);
        }
        self.flush().await
    }

    /// Writes what waits, ends the writer threads and closes the files. Everything after gives [`Error::Closed`].
    pub async fn close(&self) -> Result<(), Error> {
        let closing = self.handles.iter().cloned().map(Handle::close);
        join_all(closing).await.into_iter().collect()
    }
}

#[cfg(test)]
impl Storage {
    /// Waits until the writers have freed all the space that they would, or have failed.
    pub(super) async fn reclaimed(&self) {
        let works =
            |it: &Arc<Handle>| !it.shared.queue.is_bulk_idle() || it.shared.backend.reclaims();
        // The second comes after what follows the first.
        let _ = self.flush().await;
        while self.flush().await.is_ok() && self.handles.iter().any(works) {
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
        }
    }
}

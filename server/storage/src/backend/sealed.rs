//! Sealed volumes are opened when they are read. Only those that were read last stay open.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;

use super::Leaves;
use super::label::Identity;
use super::redb::{Database, Databases};
use super::volumes::VolumeId;
use crate::directory::File;
use crate::{Config, Error};

/// Sealed volumes that stay open. Each takes a file descriptor and its cache.
const OPEN_MAX: usize = 32;
/// Damaged volumes whose leaves stay indexed. Each takes a file descriptor, and about a hundredth of its size in memory.
const INDEXED_MAX: usize = 4;

pub(super) struct Sealed {
    databases: Arc<Databases>,
    /// `None` if the metadata are lost.
    identity: Option<Identity>,
    /// Of each volume.
    cache_bytes: usize,
    /// The one that was read last is at the back.
    open: Mutex<VecDeque<(VolumeId, Arc<Database>)>>,
    indexed: Mutex<VecDeque<(VolumeId, Arc<Leaves>)>>,
    /// The volumes whose trees have failed, and how. They are rewritten.
    damaged: Mutex<BTreeMap<VolumeId, Error>>,
    has_new_damage: AtomicBool,
}

impl Sealed {
    pub(super) fn new(
        databases: Arc<Databases>,
        identity: Option<Identity>,
        config: &Config,
    ) -> Self {
        Self {
            databases,
            identity,
            cache_bytes: config.cache_bytes / 8 / OPEN_MAX,
            open: Mutex::default(),
            indexed: Mutex::default(),
            damaged: Mutex::default(),
            has_new_damage: false.into(),
        }
    }

    pub(super) fn is_foreign(&self, id: VolumeId, file: &File) -> io::Result<bool> {
        self.identity
            .map_or(Ok(false), |identity| identity.is_foreign(id, file))
    }

    /// The id in the labels of its volumes; `None` if the metadata are lost.
    pub(super) fn storage(&self) -> Option<u64> {
        self.identity.map(|identity| identity.storage)
    }

    pub(super) fn is_unlabelled(&self, id: VolumeId) -> bool {
        self.identity
            .is_some_and(|identity| id <= identity.unlabelled)
    }

    fn file(&self, id: VolumeId) -> Result<File, Error> {
        let file = self.databases.directory.open_read_only(&id.file());
        let file = file.map_err(|error| Error::unopened(&id.file(), &error))?;
        // A label that cannot be read is a damaged one.
        match self.is_foreign(id, &file).unwrap_or_default() {
            true => Err(Error::damaged("it belongs to another storage")),
            false => Ok(file),
        }
    }

    /// The first call for a volume reads all of it.
    pub(super) fn leaves(&self, id: VolumeId) -> Result<Arc<Leaves>, Error> {
        // With the lock, so that many readers of one damaged volume read it once.
        let mut indexed = self.indexed.locked();
        let known = indexed.iter().position(|(other, _)| *other == id);
        let leaves = match known.and_then(|at| indexed.remove(at)) {
            Some((_, leaves)) if !leaves.is_outdated() => leaves,
            _ => Arc::new(Leaves::index(self.file(id)?)),
        };
        indexed.push_front((id, leaves.clone()));
        indexed.truncate(INDEXED_MAX);
        Ok(leaves)
    }

    pub(super) fn note_damage(&self, id: VolumeId, error: &Error) {
        if self.damaged.locked().insert(id, error.clone()).is_none() {
            tracing::warn!(volume = %id, %error, "a volume is damaged: what is left of it is read page by page");
            self.has_new_damage.store(true, Ordering::Release);
        }
    }

    pub(super) fn damaged(&self) -> BTreeMap<VolumeId, Error> {
        self.damaged.locked().clone()
    }

    /// Whether a volume was found damaged since this was last asked.
    pub(super) fn take_new_damage(&self) -> bool {
        self.has_new_damage.swap(false, Ordering::AcqRel)
    }

    pub(super) fn volume(&self, id: VolumeId) -> Result<Arc<Database>, Error> {
        if let Some(volume) = self.find(id) {
            return Ok(volume);
        }
        // Without the lock, so that a slow file holds up only its own readers. Two of them may both open it.
        let open = || {
            self.databases
                .open_read_only(self.file(id)?, self.cache_bytes)
        };
        let volume = match open() {
            Err(Error::NoDescriptor) => {
                self.close(|_| true);
                open()
            }
            opened => opened,
        };
        let volume = Arc::new(volume.map_err(|error| match error {
            Error::Damaged(detail) => Error::damaged(&format!("{id}: {detail}")),
            error => error,
        })?);
        let mut open = self.open.locked();
        open.retain(|(other, _)| *other != id);
        open.push_back((id, volume.clone()));
        if open.len() > OPEN_MAX {
            open.pop_front();
        }
        Ok(volume)
    }

    fn find(&self, id: VolumeId) -> Option<Arc<Database>> {
        let mut open = self.open.locked();
        let at = open.iter().rposition(|(other, _)| *other == id)?;
        let (_, volume) = open.remove(at)?;
        open.push_back((id, volume.clone()));
        Some(volume)
    }

    /// Closes the volumes that are `meant`, once their readers are done.
    pub(super) fn close(&self, meant: impl Fn(VolumeId) -> bool) {
        self.open.locked().retain(|(id, _)| !meant(*id));
        self.indexed.locked().retain(|(id, _)| !meant(*id));
    }

    /// Closes all sound volumes. The index of a damaged one stays, since it takes a read of the whole file.
    pub(super) fn close_caches(&self) {
        self.open.locked().clear();
    }

    /// As [`Sealed::close`] for volumes that are being deleted.
    pub(super) fn forget(&self, volumes: &[VolumeId]) {
        self.close(|id| volumes.contains(&id));
        self.damaged.locked().retain(|id, _| !volumes.contains(id));
    }
}

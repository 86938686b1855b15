//! Sealed volumes are opened when they are read. Only those that were read last stay open.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;

use super::redb::{Database, Databases};
use super::volumes::VolumeId;
use crate::Error;

/// Sealed volumes that stay open. Each takes a file descriptor and its cache.
pub(super) const OPEN_MAX: usize = 32;

pub(super) struct Sealed {
    databases: Arc<Databases>,
    /// Of each volume.
    cache_bytes: usize,
    /// The one that was read last is at the back.
    open: Mutex<VecDeque<(VolumeId, Arc<Database>)>>,
}

impl Sealed {
    pub(super) fn new(databases: Arc<Databases>, cache_bytes: usize) -> Self {
        Self {
            databases,
            cache_bytes,
            open: Mutex::default(),
        }
    }

    pub(super) fn volume(&self, id: VolumeId) -> Result<Arc<Database>, Error> {
        if let Some(volume) = self.find(id) {
            return Ok(volume);
        }
        // Without the lock, so that a slow file holds up only its own readers. Two of them may both open it.
        let open = || self.databases.open_read_only(&id.file(), self.cache_bytes);
        let volume = match open() {
            Err(Error::NoDescriptor) => {
                self.close(|_| true);
                open()
            }
            opened => opened,
        }?;
        let volume = Arc::new(volume);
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
    }
}

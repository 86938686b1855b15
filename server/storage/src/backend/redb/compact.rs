//! Shrinks the file of a database. redb uses free pages again, but keeps them in the file.

use kelda_types::lock::{Locked as _, Shared as _};
use redb::{CompactionError, CompactionMode};

use super::{Database, Handle, guarded, storage_error};
use crate::Error;

impl Database {
    /// Moves its pages to the front of the file, with commits that change no row. Does nothing while somebody has a snapshot.
    ///
    /// # Errors
    /// As [`Database::write`].
    pub(in crate::backend) fn compact(&self) -> Result<(), Error> {
        self.snapshot.locked().take();
        let mut slot = self.slot.writing();
        let Some(Handle::Writable(database)) = slot.as_mut() else {
            return Err(Error::Closed);
        };
        let compacted = guarded(|| match database.compact(CompactionMode::Balanced) {
            Ok(_) | Err(CompactionError::TransactionInProgress) => Ok(()),
            Err(CompactionError::Storage(error)) => Err(storage_error(error)),
            Err(other) => Err(Error::damaged(&other)),
        });
        compacted.map_err(|error| self.file.judge(error))
    }
}

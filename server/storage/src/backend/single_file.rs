//! The one database of an older format, opened only to be read.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::redb::{Database, Databases, Verify};
use super::{Read, Row, guarded};
use crate::directory::{Memory, Overlay, PlainFile};
use crate::{Config, Error};

/// Its pages are read once, so they gain little from a cache.
const CACHE_BYTES: usize = 16 << 20;

/// A database whose file stays as it is, also if its last process was killed.
pub(crate) struct SingleFile(Database);

impl SingleFile {
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        let file = fs::File::open(path).and_then(|file| Overlay::new(Box::new(PlainFile(file))));
        let file = file.map_err(|error| Error::unopened(&path.to_string_lossy(), &error))?;
        let databases = Databases::new(Arc::new(Memory::default()), &Config::in_memory());
        databases
            .open_existing(&file, CACHE_BYTES, Verify::AfterCrash)
            .map(Self)
    }

    /// Runs `work` on the tables that have kept their names. Blocks.
    pub(crate) fn read<T>(
        &self,
        work: impl FnOnce(&dyn Read) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let snapshot = self.0.snapshot()?;
        guarded(|| work(&*snapshot))
    }

    /// All rows of a table that the present format lacks. Blocks.
    pub(crate) fn rows_of(&self, table: &str) -> Result<Vec<Row>, Error> {
        self.0.snapshot()?.rows_of(table)
    }
}

//! The metadata database and its mirror. All groups share them, so any failure to write to them is final.

use std::ops::ControlFlow;
use std::sync::Arc;

use crate::backend::census::Census;
use crate::backend::label::Identity;
use crate::backend::redb::{Changes, Commit, Database, Databases, Snapshot};
use crate::backend::volumes::VolumeId;
use crate::backend::wal::Change;
use crate::backend::{Order, Read as _};
use crate::keys::{CENSUS_KEY, FORMAT_KEY, KEYS_END, LEDGER_KEY, Table};
use crate::reserve::without_waiting;
use crate::{Error, FORMAT_VERSION, rows};

/// Name of its file.
pub(crate) const METADATA_FILE: &str = "kelda.redb";
/// Name of the file with the same rows.
pub(crate) const MIRROR_FILE: &str = "kelda.mirror.redb";
/// Only checkpoints read the mirror.
pub(super) const MIRROR_CACHE_BYTES: usize = 1 << 20;

/// Where a start goes on. Every checkpoint writes it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ledger {
    /// Commit sequence number of the last transaction in the last checkpoint.
    pub(super) commit_sequence: u64,
    /// Number of commits of the metadata database.
    pub(super) generation: u64,
    pub(super) identity: Identity,
}

impl Ledger {
    fn encode(self) -> Vec<u8> {
        let Identity {
            storage,
            unlabelled,
        } = self.identity;
        let numbers = [self.commit_sequence, self.generation, storage, unlabelled.0];
        rows::seal_numbers(Table::Format, LEDGER_KEY, numbers)
    }

    pub(super) fn decode(row: &[u8]) -> Option<Self> {
        let [commit_sequence, generation, storage, unlabelled] =
            rows::unseal_numbers(Table::Format, LEDGER_KEY, row)?;
        let unlabelled = VolumeId(unlabelled);
        Some(Self {
            commit_sequence,
            generation,
            identity: Identity {
                storage,
                unlabelled,
            },
        })
    }
}

/// The file that is not read.
#[derive(Clone)]
pub(super) enum Mirror {
    Current(Arc<Database>),
    /// The file of this name is to be written anew.
    Stale(&'static str),
    /// The other file is damaged too, so it is left alone until the next start.
    Failed,
}

/// Clones share the databases.
#[derive(Clone)]
pub(super) struct Metadata {
    /// What was committed last. Before the database, which it must not outlive.
    snapshot: Arc<Snapshot>,
    database: Arc<Database>,
    pub(super) mirror: Mirror,
    pub(super) ledger: Ledger,
    census: Census,
    /// Bytes of rows that have gone since the files were last checked for a compaction. At a start that is not known.
    pub(super) freed_bytes: u64,
}

impl Metadata {
    pub(super) fn new(database: Database, ledger: Ledger, census: Census) -> Result<Self, Error> {
        Ok(Self {
            snapshot: database.snapshot()?,
            database: Arc::new(database),
            mirror: Mirror::Stale(MIRROR_FILE),
            ledger,
            census,
            freed_bytes: u64::MAX,
        })
    }

    /// Makes an empty one in a new file.
    pub(super) fn create(
        databases: &Databases,
        name: &str,
        identity: Identity,
    ) -> Result<Self, Error> {
        let database = databases.open(databases.create(name)?, MIRROR_CACHE_BYTES)?;
        let ledger = Ledger {
            commit_sequence: 0,
            generation: 0,
            identity,
        };
        let mut metadata = Self::new(database, ledger, Census::default())?;
        metadata.write(0, &[]).map(|()| metadata)
    }

    pub(super) fn into_mirror(self) -> Mirror {
        Mirror::Current(self.database)
    }

    pub(super) fn is_mirrored(&self) -> bool {
        matches!(self.mirror, Mirror::Current(_))
    }

    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.clone()
    }

    pub(super) fn mirror_snapshot(&self) -> Option<Arc<Snapshot>> {
        match &self.mirror {
            Mirror::Current(mirror) => mirror.snapshot().ok(),
            Mirror::Stale(_) | Mirror::Failed => None,
        }
    }

    /// Writes the rows that have changed up to this transaction, with one commit of each file.
    pub(super) fn write(&mut self, commit_sequence: u64, rows: &[Change]) -> Result<(), Error> {
        self.ledger.commit_sequence = commit_sequence;
        self.ledger.generation += 1;
        let (commit, mirror) = match &self.mirror {
            Mirror::Current(mirror) => (Commit::OnePhase, Some(mirror)),
            // The only copy must open after a crash even if a page of it is damaged.
            Mirror::Stale(_) | Mirror::Failed => (Commit::QuickRepair, None),
        };
        let (before, freed_bytes) = (self.census, self.freed_bytes);
        for database in std::iter::once(&self.database).chain(mirror) {
            self.census = before;
            let written = database.write(commit, |changes| {
                write_rows(changes, rows, &mut self.census, self.ledger)?;
                self.freed_bytes = freed_bytes.saturating_add(changes.freed_bytes);
                Ok(())
            });
            written.map_err(Error::into_failed)?;
        }
        self.snapshot = self.database.snapshot().map_err(Error::into_failed)?;
        Ok(())
    }

    /// Reads from the mirror from now on, and returns the database that was read so far; `None` without a current mirror.
    pub(super) fn swap(&mut self) -> Result<Option<Arc<Database>>, Error> {
        let Mirror::Current(mirror) = &mut self.mirror else {
            return Ok(None);
        };
        self.snapshot = mirror.snapshot()?;
        std::mem::swap(&mut self.database, mirror);
        Ok(Some(mirror.clone()))
    }

    /// Writes a stale mirror anew, if the disk has room.
    pub(super) fn restore_mirror(&mut self, databases: &Databases) -> Result<(), Error> {
        let Mirror::Stale(name) = self.mirror else {
            return Ok(());
        };
        let bytes = databases
            .size(METADATA_FILE)
            .max(databases.size(MIRROR_FILE));
        if databases.reserve.free_bytes() / 2 <= bytes {
            // It falls further behind, and a later start must not take it for the sound copy.
            if databases.size(name) > 0 {
                let _ = databases.empty(name);
            }
            return Ok(());
        }
        match without_waiting(|| self.copy_to(databases, name)) {
            Ok(mirror) => self.mirror = Mirror::Current(Arc::new(mirror)),
            Err(Error::NoDescriptor) => {}
            Err(error) if error.is_out_of_space() => {}
            Err(error) if error.spares_others() => {
                tracing::error!(file = name, %error, "cannot copy the metadata database: run kelda storage check at the next stop");
                self.mirror = Mirror::Failed;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn copy_to(&self, databases: &Databases, name: &str) -> Result<Database, Error> {
        let mirror = databases.open(databases.empty(name)?, MIRROR_CACHE_BYTES)?;
        mirror.write(Commit::OnePhase, |changes| {
            for table in Table::METADATA {
                let mut copied = changes.make(table);
                self.snapshot.scan(
                    table,
                    &[],
                    &KEYS_END,
                    Order::Ascending,
                    &mut |key, value| {
                        if copied.is_ok() {
                            copied = changes.set(table, key, Some(value)).map(drop);
                        }
                        ControlFlow::Continue(())
                    },
                )?;
                copied?;
            }
            Ok(())
        })?;
        Ok(mirror)
    }

    pub(super) fn close(&self) -> Result<(), Error> {
        if let Mirror::Current(mirror) = &self.mirror {
            mirror.close()?;
        }
        self.database.close()
    }
}

fn write_rows(
    changes: &mut Changes<'_>,
    rows: &[Change],
    census: &mut Census,
    ledger: Ledger,
) -> Result<(), Error> {
    for (table, key, value) in rows {
        match (changes.set(*table, key, value.as_deref())?, value) {
            (false, Some(_)) => census.add(*table, key),
            (true, None) => census.remove(*table, key),
            _ => {}
        }
    }
    // A new database, or one of an older format, gets its tables and its version this way.
    Table::METADATA
        .iter()
        .try_for_each(|table| changes.make(*table))?;
    changes.set(
        Table::Format,
        FORMAT_KEY,
        Some(&FORMAT_VERSION.to_be_bytes()),
    )?;
    changes.set(Table::Format, CENSUS_KEY, Some(&census.encode()))?;
    changes
        .set(Table::Format, LEDGER_KEY, Some(&ledger.encode()))
        .map(drop)
}

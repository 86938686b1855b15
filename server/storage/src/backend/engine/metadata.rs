//! The metadata database. All groups share it, so any failure to write to it is final.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::Role;
use crate::backend::census::Census;
use crate::backend::journal::Change;
use crate::backend::redb::{Commit, Database, Snapshot};
use crate::backend::volumes::{Usage, VolumeId};
use crate::backend::{all, get};
use crate::keys::{self, CENSUS_KEY, FORMAT_KEY, KEYS_END, LEDGER_KEY, Place, Table};
use crate::{Error, FORMAT_VERSION, rows};

/// Name of its file.
pub(crate) const METADATA_FILE: &str = "kelda.redb";

/// Where a start goes on. Every transaction of the metadata database writes it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ledger {
    /// Commit sequence number of the last transaction in the last checkpoint.
    pub(super) commit_sequence: u64,
    /// Number of transactions of the metadata database.
    pub(super) generation: u64,
    /// Number of the volume that was made last.
    newest: u64,
    active: Option<VolumeId>,
    cold: Option<VolumeId>,
}

impl Ledger {
    /// The volume in a role. Its file may be missing or half made.
    pub(super) fn open(&mut self, role: Role) -> &mut Option<VolumeId> {
        match role {
            Role::Active => &mut self.active,
            Role::Cold => &mut self.cold,
        }
    }

    fn encode(self) -> Vec<u8> {
        let [active, cold] = [self.active, self.cold].map(|it| it.map_or(0, |id| id.0));
        rows::seal_numbers(
            Table::Format,
            LEDGER_KEY,
            [
                self.commit_sequence,
                self.generation,
                self.newest,
                active,
                cold,
            ],
        )
    }

    fn decode(row: &[u8]) -> Option<Self> {
        let [commit_sequence, generation, newest, active, cold] =
            rows::unseal_numbers(Table::Format, LEDGER_KEY, row)?;
        let [active, cold] = [active, cold].map(|id| (id > 0).then_some(VolumeId(id)));
        Some(Self {
            commit_sequence,
            generation,
            newest,
            active,
            cold,
        })
    }
}

pub(super) struct Metadata {
    /// What was committed last. Before the database, which it must not outlive.
    snapshot: Arc<Snapshot>,
    database: Database,
    /// As of the next transaction.
    pub(super) ledger: Ledger,
    census: Census,
}

impl Metadata {
    /// Makes every table in an empty database, and notes the version.
    pub(super) fn create(database: Database) -> Result<Self, Error> {
        let census = Census::default();
        database.write(Commit::QuickRepair, |changes| {
            Table::METADATA
                .iter()
                .try_for_each(|table| changes.clear(*table))?;
            changes.set(
                Table::Format,
                FORMAT_KEY,
                Some(&FORMAT_VERSION.to_be_bytes()),
            )?;
            changes.set(Table::Format, CENSUS_KEY, Some(&census.encode()))?;
            changes.set(Table::Format, LEDGER_KEY, Some(&Ledger::default().encode()))?;
            Ok(())
        })?;
        Self::resume(database)
    }

    /// Takes up a database of our format, if the rows that all groups share are whole.
    pub(super) fn resume(database: Database) -> Result<Self, Error> {
        let snapshot = database.snapshot()?;
        let census = Census::take(&*snapshot)?;
        census.check(get(&*snapshot, Table::Format, CENSUS_KEY)?.as_deref())?;
        let ledger = get(&*snapshot, Table::Format, LEDGER_KEY)?;
        let ledger = ledger.and_then(|row| Ledger::decode(&row));
        Ok(Self {
            snapshot,
            database,
            ledger: ledger.ok_or_else(|| Error::damaged("its last checkpoint is not known"))?,
            census,
        })
    }

    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        self.snapshot.clone()
    }

    /// Writes these rows and the ledger in one transaction.
    pub(super) fn write(&mut self, rows: &[Change]) -> Result<(), Error> {
        self.ledger.generation += 1;
        let census = &mut self.census;
        let written = self.database.write(Commit::QuickRepair, |changes| {
            for (table, key, value) in rows {
                match (changes.set(*table, key, value.as_deref())?, value) {
                    (false, Some(_)) => census.add(*table, key),
                    (true, None) => census.remove(*table, key),
                    _ => {}
                }
            }
            changes.set(Table::Format, CENSUS_KEY, Some(&census.encode()))?;
            changes.set(Table::Format, LEDGER_KEY, Some(&self.ledger.encode()))?;
            Ok(())
        });
        let snapshot = written.and_then(|()| self.database.snapshot());
        self.snapshot = snapshot.map_err(Error::into_failed)?;
        Ok(())
    }

    /// Enters a new volume. It passes over numbers that are taken: nothing overwrites a file that it does not know.
    pub(super) fn add_volume(
        &mut self,
        role: Role,
        is_taken: impl Fn(VolumeId) -> bool,
    ) -> Result<VolumeId, Error> {
        let mut id = VolumeId(self.ledger.newest + 1);
        while is_taken(id) {
            id.0 += 1;
        }
        self.ledger.newest = id.0;
        *self.ledger.open(role) = Some(id);
        let (key, usage) = (id.key().to_vec(), Usage::default().encode(id));
        self.write(&[(Table::Volumes, key.into(), Some(usage.into()))])?;
        Ok(id)
    }

    pub(super) fn set_dirty(&mut self, places: &BTreeSet<Place>) -> Result<(), Error> {
        let row = |place: &Place| {
            let key = Bytes::copy_from_slice(&keys::place(*place));
            (Table::Dirty, key, Some(Bytes::new()))
        };
        self.write(&places.iter().map(row).collect::<Vec<_>>())
    }

    pub(super) fn dirty(&self) -> Result<BTreeSet<Place>, Error> {
        let rows = all(&*self.snapshot, Table::Dirty, &[], &KEYS_END)?;
        let places = rows.iter().filter_map(|(key, _)| Place::of_key(key));
        Ok(places.collect())
    }

    pub(super) fn close(&self) -> Result<(), Error> {
        self.database.close()
    }
}

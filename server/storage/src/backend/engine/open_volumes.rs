//! The volumes that are written to: making, filling and sealing them.
//!
//! Rows go to a volume before the transaction that gives them an extent. So a volume decides nothing, and one that is damaged
//! or torn takes nothing with it but its own rows.

use std::sync::Arc;

use kelda_types::lock::Shared as _;

use super::Engine;
use crate::Error;
use crate::backend::label::LABEL_AT;
use crate::backend::redb::{Commit, Database, Snapshot};
use crate::backend::transaction::LogRow;
use crate::backend::volumes::{Usage, VolumeId};
use crate::backend::{Transaction, get};
use crate::keys::{Table, WRITTEN_KEY};
use crate::reserve::without_waiting;

/// A cache that is only this part full is not worth the syncs that free it.
const KEPT_CACHE_PART: usize = 32;

/// The two kinds of volumes that are written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Active,
    Cold,
}

/// What becomes of a volume that is closed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Then {
    Seal,
    Reopen,
}

/// A volume that is written to. Clones share its database.
#[derive(Clone)]
pub(super) struct Open {
    pub(super) id: VolumeId,
    /// What was committed last. Before the database, which it must not outlive.
    snapshot: Arc<Snapshot>,
    database: Arc<Database>,
    /// See [`Usage::written`].
    pub(super) written: u64,
}

impl Open {
    pub(super) fn new(id: VolumeId, database: Database, written: u64) -> Result<Self, Error> {
        Ok(Self {
            id,
            snapshot: database.snapshot()?,
            database: Arc::new(database),
            written,
        })
    }

    /// The same for a volume that was closed a moment ago. The next write would hide that it has gone back.
    fn again(id: VolumeId, database: Database, written: u64) -> Result<Self, Error> {
        let row = get(&*database.snapshot()?, Table::Format, WRITTEN_KEY)?;
        match row
            .and_then(|it| it.try_into().ok())
            .map_or(0, u64::from_be_bytes)
            >= written
        {
            true => Self::new(id, database, written),
            false => Err(Error::damaged("it has lost its last commit")),
        }
    }

    pub(super) fn snapshot(&self) -> (VolumeId, Arc<Snapshot>) {
        (self.id, self.snapshot.clone())
    }

    /// Makes rows of this weight durable, with one sync.
    pub(super) fn write(&mut self, rows: &[LogRow], weight: u64) -> Result<(), Error> {
        self.written += weight;
        self.database.write(Commit::OnePhase, |volume| {
            volume.put_all(rows)?;
            // redb's repair takes a damaged last commit for a torn one, and drops it in silence. This row shows that.
            volume
                .set(
                    Table::Format,
                    WRITTEN_KEY,
                    Some(&self.written.to_be_bytes()),
                )
                .map(drop)
        })?;
        self.snapshot = self.database.snapshot()?;
        Ok(())
    }
}

impl Engine {
    pub(super) fn open(&mut self, role: Role) -> &mut Option<Open> {
        match role {
            Role::Active => &mut self.active,
            Role::Cold => &mut self.cold,
        }
    }

    pub(super) fn role_of(&self, id: VolumeId) -> Option<Role> {
        let mut roles = [(Role::Active, &self.active), (Role::Cold, &self.cold)].into_iter();
        roles.find_map(|(role, open)| (open.as_ref()?.id == id).then_some(role))
    }

    /// Adds the extents of rows that go to the active volume, if there is one, and returns their weight.
    pub(super) fn cover(
        &self,
        transaction: &mut Transaction,
        rows: &[LogRow],
    ) -> Result<u64, Error> {
        match &self.active {
            Some(active) if !rows.is_empty() => transaction.cover(rows, active.id),
            _ => Ok(0),
        }
    }

    /// Makes rows of this weight durable in the active volume. Returns false if there is none, or if it is damaged and not new.
    pub(super) fn store(
        &mut self,
        rows: &[LogRow],
        weight: u64,
        is_new: bool,
    ) -> Result<bool, Error> {
        let Some(active) = &mut self.active else {
            return Ok(false);
        };
        match active.write(rows, weight) {
            Ok(()) => {
                self.let_others_commit();
                Ok(true)
            }
            Err(error) if is_new || !error.spares_others() => Err(error.into_failed()),
            Err(error) => {
                self.view.sealed.note_damage(active.id, &error);
                Ok(false)
            }
        }
    }

    pub(super) fn replace_active(&mut self) -> Result<(), Error> {
        self.seal(Role::Active)?;
        self.begin_volume(Role::Active)
    }

    /// Makes a volume for a role that has none.
    pub(super) fn begin_volume(&mut self, role: Role) -> Result<(), Error> {
        let databases = self.backend.databases.clone();
        let id = self.add_volume()?;
        let made = databases.open(databases.create(&id.file())?, self.cache_bytes(role));
        let made = made.and_then(|database| {
            database.write_padding(LABEL_AT, &self.metadata.ledger.identity.label(id))?;
            database.write(Commit::OnePhase, |volume| {
                Table::LOGS.iter().try_for_each(|table| volume.make(*table))
            })?;
            Open::new(id, database, 0)
        });
        *self.open(role) = Some(made.map_err(Error::into_failed)?);
        self.publish();
        self.survey().map(drop)
    }

    /// The metadata database has a quarter of the cache, and the sealed volumes have an eighth.
    fn cache_bytes(&self, role: Role) -> usize {
        match role {
            Role::Active => self.config.cache_bytes / 2,
            Role::Cold => self.config.cache_bytes / 8,
        }
    }

    /// Enters a new volume. The row comes before the file, so that no crash leaves a file that nobody knows.
    fn add_volume(&mut self) -> Result<VolumeId, Error> {
        let mut id = VolumeId::newest(&self.view).map_err(Error::into_failed)?;
        let is_taken = |id: VolumeId| self.backend.databases.directory.size(&id.file()).is_ok();
        // The last attempt had no descriptor for the file.
        if !is_taken(id)
            && Usage::of(&self.view, id).map_err(Error::into_failed)? == Some(Usage::default())
        {
            return Ok(id);
        }
        id.0 += 1;
        // Nothing overwrites a file that it does not know.
        while is_taken(id) {
            id.0 += 1;
        }
        self.change(|transaction| {
            transaction.put(Table::Volumes, &id.key(), &[&Usage::default().encode(id)]);
            id.put_as_newest(transaction);
            Ok(())
        })?;
        Ok(id)
    }

    /// Closes the volume in a role for good, if there is one.
    pub(super) fn seal(&mut self, role: Role) -> Result<(), Error> {
        self.close_volume(role, Then::Seal)
    }

    /// Frees the cached pages of the volumes.
    pub(crate) fn drop_caches(&mut self) -> Result<(), Error> {
        self.view.sealed.close_caches();
        for role in [Role::Active, Role::Cold] {
            let open = self.open(role).as_ref();
            let Some((id, database)) = open.map(|it| (it.id, it.database.clone())) else {
                continue;
            };
            // If somebody has deleted or replaced the file, this descriptor has the only copy of its rows.
            let named = self.backend.databases.directory.open_read_only(&id.file());
            let is_in_place = named.is_ok_and(|file| database.is_in(&file));
            let is_worth_it = database.cached_bytes() > self.cache_bytes(role) / KEPT_CACHE_PART;
            drop(database);
            // redb frees its cache only when it is closed, which takes syncs and some space.
            if is_in_place && is_worth_it && self.commits.lock().spare_bytes() > 0 {
                self.close_volume(role, Then::Reopen)?;
            }
        }
        Ok(())
    }

    /// A volume that cannot be opened again is sealed.
    fn close_volume(&mut self, role: Role, then: Then) -> Result<(), Error> {
        let Some(Open {
            id,
            snapshot,
            database,
            written,
        }) = self.open(role).take()
        else {
            return Ok(());
        };
        let backend = self.backend.clone();
        // The turn first: the other thread may hold it while it waits for disk space, and readers must not wait with it.
        let mut commits = self.commits.lock();
        let gate = backend.gate.writing();
        // No view has a snapshot of it after this.
        self.share_snapshots(&mut commits);
        commits.publish();
        self.view = commits.view.clone();
        drop((commits, snapshot));
        // Readers wait meanwhile, so this must not wait for disk space. If it fails, they go by the leaves.
        let (databases, cache_bytes) = (&backend.databases, self.cache_bytes(role));
        let closed: Result<(), Error> = without_waiting(|| {
            database.close()?;
            // It has the lock of the file.
            drop(database);
            let file = (then == Then::Reopen).then(|| databases.directory.open(&id.file()));
            if let Some(Ok(file)) = file {
                let database = databases.open(file, cache_bytes)?;
                *self.open(role) = Some(Open::again(id, database, written)?);
            }
            Ok(())
        });
        self.view.sealed.close(|other| other == id);
        if self.open(role).is_some() {
            self.publish();
        }
        drop(gate);
        match closed {
            Ok(()) if self.open(role).is_some() => return Ok(()),
            Err(error) if error.spares_others() || error.is_out_of_space() => {
                self.view.sealed.note_damage(id, &error);
            }
            closed => closed.map_err(Error::into_failed)?,
        }
        self.note_sealed(id)
    }

    pub(super) fn note_sealed(&mut self, id: VolumeId) -> Result<(), Error> {
        let size = self.backend.databases.size(&id.file()).max(1);
        self.change(|transaction| transaction.change_usage(id, |usage| usage.size = size))?;
        self.backend.set_reclaims(true);
        self.survey().map(drop)
    }
}

//! Starting: checks the metadata database, and seals the volumes that a crash has left open.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::metadata::Metadata;
use super::{COMMIT_MARKER_FILE, CommitMarker, Engine, METADATA_FILE, Pending, Role};
use crate::backend::redb::{Database, Databases};
use crate::backend::sealed::{OPEN_MAX, Sealed};
use crate::backend::view::View;
use crate::backend::volumes::{Usage, VolumeId};
use crate::backend::{Backend, Transaction, get, journal};
use crate::directory::{Directory, File};
use crate::keys::{FORMAT_KEY, Place, Table};
use crate::marker::check_format;
use crate::{Config, Error, OpenError};

impl Engine {
    /// Opens the tables in a directory, or makes them if `metadata`, the file of the metadata database, is empty. `path`
    /// names that file in errors.
    pub(crate) fn start(
        directory: Box<dyn Directory>,
        metadata: File,
        config: &Config,
        path: &Path,
    ) -> Result<Engine, OpenError> {
        let refused = |error| refusal(path, error);
        let databases = Arc::new(Databases::new(directory));
        let database = databases.open(metadata, config.cache_bytes / 4);
        let metadata = identify(database.map_err(refused)?, &databases, path)?;
        let (commit_marker, marked) = CommitMarker::open(&*databases.directory);
        if marked.generation > metadata.ledger.generation {
            return Err(refused(Error::damaged("it is older than the other files")));
        }
        let mut engine =
            Engine::new(databases, metadata, commit_marker, config).map_err(refused)?;
        engine.recover(marked.commit_sequence).map_err(refused)?;
        Ok(engine)
    }

    fn new(
        databases: Arc<Databases>,
        metadata: Metadata,
        commit_marker: CommitMarker,
        config: &Config,
    ) -> Result<Engine, Error> {
        let sealed = Sealed::new(databases.clone(), config.cache_bytes / 8 / OPEN_MAX);
        Ok(Engine {
            backend: Arc::new(Backend {
                databases,
                gate: Default::default(),
                view: Default::default(),
                commit_sequence: Default::default(),
                space: Default::default(),
                reclaims: true.into(),
            }),
            view: View {
                version: metadata.ledger.commit_sequence,
                memtable: Arc::default(),
                metadata: metadata.snapshot(),
                active: None,
                cold: None,
                sealed: Arc::new(sealed),
            },
            dirty: metadata.dirty()?,
            metadata,
            active: None,
            cold: None,
            pending: Pending::default(),
            commit_marker,
            rewrite: None,
            stuck: BTreeMap::new(),
            suspects: Vec::new(),
            volume_bytes: config.volume_bytes,
            cache_bytes: config.cache_bytes,
        })
    }

    /// `marked`: the commit sequence number from the commit marker. The directory has reached at least that.
    fn recover(&mut self, marked: u64) -> Result<(), Error> {
        if let Some(id) = *self.metadata.ledger.open(Role::Active) {
            let (flushed_to, lost) = match self.replay(id, marked) {
                Err(error) if error.is_corrupt() => (id, self.lose(id, marked, &error)),
                replayed => (replayed?, BTreeSet::new()),
            };
            self.note_sealed(Role::Active, id, flushed_to, |it| mark_lost(it, id, &lost))?;
        }
        if let Some(id) = *self.metadata.ledger.open(Role::Cold) {
            // Without extents it may be half made, and is deleted anyway.
            if Usage::of(&self.view, id)?.is_none_or(|usage| usage.extents > 0) {
                let repaired = self.reopen(Role::Cold, id);
                self.survive(Role::Cold, id, repaired.and_then(|it| it.database.close()))?;
            }
            self.note_sealed(Role::Cold, id, id, |_| Ok(()))?;
        }
        self.publish()?;
        self.survey().map(drop)
    }

    /// Reads the journal into the memtable, and closes its volume with all its rows. Returns as [`Engine::survive`].
    fn replay(&mut self, id: VolumeId, marked: u64) -> Result<VolumeId, Error> {
        let open = self.reopen(Role::Active, id)?;
        let transactions = journal::read(&*open.database.snapshot()?, self.view.version)?;
        if self.view.version + (transactions.len() as u64) < marked {
            return Err(Error::damaged("its last transactions are missing"));
        }
        for changes in transactions {
            self.pending.count(&changes);
            let mut transaction = Transaction::after(&self.view);
            for (table, key, value) in changes {
                transaction.set(table, key, value);
            }
            transaction.keep();
            self.view.version += 1;
        }
        let finished = self.finish(&open);
        self.survive(Role::Active, id, finished)
    }

    /// Goes on without the journal, and returns the places that may have had rows in it.
    fn lose(&mut self, id: VolumeId, marked: u64, error: &Error) -> BTreeSet<Place> {
        // Otherwise the other nodes would take the directory for an old copy, and refuse the node.
        self.view.version = self.view.version.max(marked);
        // Without any, the crash came while the volume was made.
        if !self.dirty.is_empty() {
            let replicas = self.dirty.len();
            tracing::error!(volume = %id, replicas, %error, "the volume that was written last is damaged: the replicas that wrote to it are lost, and are copied from other nodes where there are any");
        }
        self.dirty.clone()
    }
}

/// Marks the last life of each group as lost, and deletes its earlier lives: the journal may have had those deletions.
fn mark_lost(
    transaction: &mut Transaction,
    volume: VolumeId,
    places: &BTreeSet<Place>,
) -> Result<(), Error> {
    let mut groups = BTreeSet::new();
    for place in places.iter().rev() {
        if groups.insert(place.group()) {
            transaction.mark_lost(*place, volume)?;
        } else {
            transaction.delete_place(*place)?;
        }
    }
    Ok(())
}

/// Makes the tables of a new database, checks the version of an old one.
fn identify(database: Database, databases: &Databases, path: &Path) -> Result<Metadata, OpenError> {
    let refused = |error| refusal(path, error);
    let snapshot = database.snapshot().map_err(refused)?;
    let tables = snapshot.tables().map_err(refused)?;
    if tables.is_empty() {
        // It would speak of another database.
        let removed = databases.directory.remove(&[COMMIT_MARKER_FILE.to_owned()]);
        removed.map_err(|error| refused(Error::uncreated(METADATA_FILE, &error)))?;
        return Metadata::create(database).map_err(refused);
    }
    if !tables.iter().any(|name| name == Table::Format.name()) {
        let path = path.to_owned();
        return Err(OpenError::NotADatabase { path });
    }
    let version = get(&*snapshot, Table::Format, FORMAT_KEY).map_err(refused)?;
    let version = version.and_then(|value| value.try_into().ok());
    let version =
        version.ok_or_else(|| refused(Error::damaged("its format version is missing")))?;
    // Before anything whose meaning depends on it.
    check_format(u32::from_be_bytes(version), path)?;
    Metadata::resume(database).map_err(refused)
}

fn refusal(path: &Path, error: Error) -> OpenError {
    let path = path.to_owned();
    match error {
        Error::Unavailable(source) if source.kind() == io::ErrorKind::ResourceBusy => {
            OpenError::InUse { path }
        }
        Error::Read(source) | Error::Failed(source) | Error::Unavailable(source) => OpenError::Io {
            path,
            source: io::Error::new(source.kind(), source.to_string()),
        },
        Error::NoDescriptor => OpenError::Io {
            path,
            source: io::Error::other(error),
        },
        Error::Damaged(detail) => OpenError::Corrupt {
            path,
            detail: detail.to_string(),
        },
        other => OpenError::Corrupt {
            path,
            detail: other.to_string(),
        },
    }
}

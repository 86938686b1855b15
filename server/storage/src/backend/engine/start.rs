//! Starting: reads and checks the files, and only then writes to them. So a start that is refused has changed nothing.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::FairMutex;

use super::checkpoint::{Pending, fill_memtable};
use super::commit_marker::{CommitMarker, Reached};
use super::metadata::{Ledger, Metadata};
use super::mirror::{self, Chosen};
use super::reload::reload;
use super::repair::{Checked, check_volumes};
use super::{COMMIT_MARKER_FILE, Commits, Engine, METADATA_FILE, MIRROR_FILE};
use crate::backend::extents::Extent;
use crate::backend::label::Identity;
use crate::backend::redb::Databases;
use crate::backend::sealed::Sealed;
use crate::backend::view::View;
use crate::backend::volumes::{Usage, VolumeId};
use crate::backend::wal::{Change, Replay, WAL_FILE, Wal, read_remains};
use crate::backend::{Backend, Read};
use crate::directory::{Directory, File};
use crate::findings::{Findings, Problem, Tolerance};
use crate::{Config, Error, OpenError};

/// All that a start has read.
struct Found {
    view: View,
    chosen: Chosen,
    marked: Reached,
    /// `None`: it is to be made.
    wal: Option<File>,
    replay: Replay,
    pending: Pending,
    volumes: Checked,
}

/// A start that has found the files usable, and has written nothing yet. So all writers of a node can be checked first.
pub(crate) struct Start {
    found: Found,
    databases: Arc<Databases>,
    config: Config,
    pub(crate) findings: Findings,
}

impl Start {
    pub(crate) fn check(
        directory: Arc<dyn Directory>,
        config: &Config,
        mut findings: Findings,
    ) -> Result<Self, OpenError> {
        let databases = Arc::new(Databases::new(directory, config));
        Ok(Self {
            found: read(&databases, config, &mut findings)?,
            databases,
            config: config.clone(),
            findings,
        })
    }

    pub(crate) fn commit_sequence(&self) -> u64 {
        self.found.view.version
    }

    pub(crate) fn view(&self) -> &dyn Read {
        &self.found.view
    }

    /// Needs no free space.
    pub(crate) fn finish(self) -> Result<Engine, OpenError> {
        let commit_sequence = self.commit_sequence();
        let backend = Backend::new(
            self.databases,
            self.found.view.sealed.clone(),
            self.findings.found.clone(),
        );
        let engine = Engine::resume(self.found, Arc::new(backend), &self.config);
        let engine = engine.map_err(|error| self.findings.refusal("", error))?;
        // The transactions of the start must not make an old copy of a directory look newer.
        engine
            .backend
            .commit_sequence
            .store(commit_sequence, Ordering::Release);
        Ok(engine)
    }
}

impl Engine {
    /// Makes the files of an empty storage, with the metadata database under this name.
    pub(crate) fn create(
        directory: Arc<dyn Directory>,
        name: &str,
        config: &Config,
    ) -> Result<(), Error> {
        let databases = Databases::new(directory, config);
        // An attempt that a crash has ended may have left them.
        let left = [name, WAL_FILE, COMMIT_MARKER_FILE].map(str::to_owned);
        databases.directory.remove(&left).map_err(Error::failed)?;
        Wal::create(databases.wrap(databases.create(WAL_FILE)?), config)?;
        Metadata::create(&databases, name, Identity::new(VolumeId(0))?)?.close()
    }

    fn resume(found: Found, backend: Arc<Backend>, config: &Config) -> Result<Engine, Error> {
        let databases = backend.databases.clone();
        // The last process may have made or renamed a file, and ended before it had synced the name.
        databases.directory.sync().map_err(Error::failed)?;
        databases.reserve.prepare_for(0);
        let commit_marker = CommitMarker::open(&*databases.directory, found.marked)?;
        for overlay in &found.chosen.overlays {
            overlay
                .write_through(&databases.reserve)
                .map_err(Error::failed)?;
        }
        let wal = match found.wal {
            Some(file) => Wal::resume(databases.wrap(file), config, found.replay)?,
            None => Wal::create(databases.wrap(databases.empty(WAL_FILE)?), config)?,
        };
        // Long reads and writes leave large folios in the page cache, and a small frame would dirty a whole one.
        databases.directory.evict(WAL_FILE);
        let commits = Commits {
            backend: backend.clone(),
            view: found.view.clone(),
            wal,
            pending: found.pending,
            ledger: found.chosen.metadata.ledger,
            commit_marker,
            later: None,
            free_floor_bytes: config.free_floor_bytes,
            failure: None,
        };
        let mut engine = Engine {
            backend,
            commits: Arc::new(FairMutex::new(commits)),
            view: found.view,
            metadata: found.chosen.metadata,
            active: None,
            cold: None,
            rewrite: None,
            stuck: BTreeMap::new(),
            suspects: Vec::new(),
            config: config.clone(),
            #[cfg(feature = "simulation")]
            meanwhile: None,
        };
        if let Some(old) = found.chosen.format_6 {
            let stale = databases.directory.remove(&[MIRROR_FILE.to_owned()]);
            stale.map_err(Error::failed)?;
            engine.convert(old)?;
        }
        engine.take_over(found.volumes)?;
        engine.metadata.restore_mirror(&databases)?;
        engine.publish();
        engine.survey()?;
        databases.reserve.allow_waiting();
        Ok(engine)
    }

    /// Seals the volumes of the last process, and reports the places that have rows in those that cannot be used.
    fn take_over(&mut self, volumes: Checked) -> Result<(), Error> {
        for (id, repair) in volumes.unsealed {
            match repair
                .map_or(Ok(()), |it| {
                    it.write_through(&self.backend.databases.reserve)
                })
                .map_err(Error::failed)
            {
                Err(error) if error.is_out_of_space() => self.view.sealed.note_damage(id, &error),
                repaired => repaired?,
            }
            // The next start can do it, too.
            if !self.commits.lock().wal.is_full() {
                self.note_sealed(id)?;
            }
        }
        if volumes.unusable.is_empty() {
            return Ok(());
        }
        Extent::scan_all(&self.view, &[], &mut |_, extent| {
            if let Some(extent) = extent.filter(|it| volumes.unusable.contains(&it.volume)) {
                let error = Error::damaged(&format!("{} cannot be used", extent.volume));
                self.suspects.push((extent.place, error));
            }
            ControlFlow::Continue(())
        })
    }
}

fn read(
    databases: &Arc<Databases>,
    config: &Config,
    findings: &mut Findings,
) -> Result<Found, OpenError> {
    let only_reads = findings.tolerance == Tolerance::Inspection;
    for name in [METADATA_FILE, MIRROR_FILE, WAL_FILE] {
        reload(&*databases.directory, name, findings)?;
    }
    let marker = CommitMarker::read(&*databases.directory, findings)?;
    let marked = marker.unwrap_or_default();
    let (mut chosen, ledger) = read_metadata(databases, config, findings)?;
    let commit_sequence = chosen.metadata.ledger.commit_sequence;
    if marked.generation > chosen.metadata.ledger.generation && !only_reads {
        let error = Error::damaged("it is older than the other files");
        return Err(findings.refusal(METADATA_FILE, error));
    }
    let journal = chosen.format_6.as_ref().and_then(|old| old.active);
    let (wal, mut replay) = match &mut chosen.format_6 {
        Some(old) => (
            None,
            old.read_journal(databases, commit_sequence, findings)?,
        ),
        None => read_wal(databases, ledger, findings)?,
    };
    // Without either, nothing says whether this node has voted since the checkpoint.
    let lacks_wal = wal.is_none() || replay.is_foreign || replay.is_cut;
    if lacks_wal && marked.generation == 0 && chosen.format_6.is_none() && !only_reads {
        return Err(findings.refusal(WAL_FILE, Error::damaged("nothing shows that it was empty")));
    }
    let mut transactions = std::mem::take(&mut replay.transactions);
    let last = transactions.keys().next_back().copied().unwrap_or_default();
    let durable = last.max(replay.durable).max(marked.commit_sequence);
    let lost = durable.saturating_sub(commit_sequence + transactions.len() as u64);
    if lost > 0 && ledger.is_some() {
        let name = journal.map_or(WAL_FILE.to_owned(), VolumeId::file);
        findings.note(&name, Problem::LostTransactions(lost))?;
    } else if ledger.is_some() {
        CommitMarker::check_end(&*databases.directory, marker, last, findings)?;
    }
    if let Some(wal) = wal.as_ref().filter(|_| only_reads) {
        // Without a marker, the frame after the last known one may have been durable too.
        let newest = durable + u64::from(marker.is_none());
        add_remains(wal, ledger, newest, &mut transactions);
    }
    let mut view = View {
        version: commit_sequence,
        memtable: Arc::default(),
        metadata: chosen.metadata.snapshot(),
        mirror: None,
        active: None,
        cold: None,
        sealed: Arc::new(Sealed::new(
            databases.clone(),
            ledger.map(|it| it.identity),
            config,
        )),
    };
    let mut pending = fill_memtable(&mut view, transactions);
    pending.is_urgent = replay.repaired > 0;
    let volumes = check_volumes(&view, databases, journal, findings)?;
    Ok(Found {
        view,
        chosen,
        marked,
        wal,
        replay,
        pending,
        volumes,
    })
}

/// Adds the sound entries of the frames up to `newest` that are not whole. Only an inspection may go on with half a transaction.
fn add_remains(
    wal: &File,
    ledger: Option<Ledger>,
    newest: u64,
    transactions: &mut BTreeMap<u64, Vec<Change>>,
) {
    // Without metadata, a frame before the first whole one may be from before the checkpoint.
    let oldest = ledger.map(|it| it.commit_sequence + 1);
    let oldest = oldest.or(transactions.keys().next().copied());
    let since_checkpoint = oldest.unwrap_or(newest)..=newest;
    let lost = |it| since_checkpoint.contains(&it) && !transactions.contains_key(&it);
    let remains = read_remains(wal, ledger.map(|it| it.identity.storage), lost);
    transactions.extend(remains.unwrap_or_default());
}

/// The ledger is `None` if an inspection goes on without metadata.
fn read_metadata(
    databases: &Databases,
    config: &Config,
    findings: &mut Findings,
) -> Result<(Chosen, Option<Ledger>), OpenError> {
    // Nothing can be read without the list of the volumes.
    let chosen = mirror::choose(databases, config, findings)?.and_then(|it| {
        Usage::of_all(&*it.metadata.snapshot())?;
        Ok(it)
    });
    match chosen {
        Ok(chosen) => {
            let ledger = chosen.metadata.ledger;
            Ok((chosen, Some(ledger)))
        }
        Err(_) if findings.tolerance == Tolerance::Inspection => {
            Ok((without_metadata(databases, findings)?, None))
        }
        Err(error) => Err(findings.refusal(METADATA_FILE, error)),
    }
}

/// Stands an empty database in for a ruined one. Only an inspection does that, whose writes stay in memory.
fn without_metadata(databases: &Databases, findings: &mut Findings) -> Result<Chosen, OpenError> {
    findings.note(METADATA_FILE, Problem::NoMetadata)?;
    let empty =
        Identity::new(VolumeId(0)).and_then(|it| Metadata::create(databases, METADATA_FILE, it));
    Ok(Chosen {
        metadata: empty.map_err(|error| findings.refusal(METADATA_FILE, error))?,
        overlays: Vec::new(),
        format_6: None,
    })
}

fn read_wal(
    databases: &Databases,
    ledger: Option<Ledger>,
    findings: &mut Findings,
) -> Result<(Option<File>, Replay), OpenError> {
    let checkpoint = ledger.map(|it| (it.identity.storage, it.commit_sequence));
    let file = databases.directory.open(WAL_FILE);
    let (mut replay, file) =
        match file.and_then(|file| Ok((Replay::read(&file, checkpoint)?, file))) {
            Ok(read) => read,
            Err(error)
                if error.kind() == std::io::ErrorKind::NotFound
                    || findings.tolerance == Tolerance::Inspection =>
            {
                return findings
                    .note_error(WAL_FILE, error)
                    .map(|()| Default::default());
            }
            // A new log would replace this one, which may be sound.
            Err(error) => return Err(findings.refusal(WAL_FILE, Error::unreadable(error))),
        };
    if let Some(error) = replay.read_error.take() {
        findings.note_error(WAL_FILE, error)?;
    }
    if replay.is_cut {
        findings.note(WAL_FILE, Problem::Unreadable("it was cut short".to_owned()))?;
    }
    if replay.is_foreign {
        findings.note(WAL_FILE, Problem::Foreign)?;
    }
    if replay.repaired > 0 {
        let detail = format!(
            "parity makes up for a torn or damaged block in {} of its frames",
            replay.repaired
        );
        findings.note(WAL_FILE, Problem::Repairable(detail))?;
    }
    let is_useless = (replay.is_cut || replay.is_foreign) && replay.transactions.is_empty();
    Ok(((!is_useless).then_some(file), replay))
}

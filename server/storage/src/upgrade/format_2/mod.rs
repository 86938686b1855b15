//! The step from format 2, which release 302415a wrote: one redb file with all Raft groups.
//!
//! Each group is copied through [`Storage`], which makes its volumes and extents. Then the new storage is opened again, and
//! everything in it is read and compared with what was copied.

mod file;
mod messages;
mod pieces;

use std::path::Path;
use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

use super::progress::Progress;
use super::{Job, Step};
use crate::backend::{METADATA_FILE, wal_bytes};
use crate::keys::Place;
use crate::marker::{MARKER_FILE, remove};
use crate::open::{check_magic, fitted_to_disk, lock};
use crate::reserve::free_bytes;
use crate::writers::LABEL_FILE;
use crate::{Applied, Config, Error, Hooks, OpenError, RaftGroupState, RaftGroupStore, Storage};
use file::OldFile;
use pieces::{Cursor, Summary};

const FORMAT: u32 = 2;

pub(super) const STEP: Step = Step {
    from: FORMAT,
    to: 7,
    build: |job| build(job).boxed(),
};

const _: () = assert!(
    STEP.to == crate::FORMAT_VERSION,
    "this step writes through `Storage`: let it convert to the new format, too"
);

/// Groups that are copied at once, so that small ones share their commits.
const GROUPS_AT_ONCE: usize = 16;
/// Room for copied pages of the active volume, at most.
const WORKING_BYTES_MAX: u64 = 64 << 20;
/// Room for the files that even an empty storage has, without the write-ahead log.
const EMPTY_BYTES: u64 = 8 << 20;

async fn build(job: Job) -> Result<(), OpenError> {
    let path = job.dir.clone();
    if job.writers.check(&path)? != 1 {
        let detail = "it has one storage writer: give one --data-dir, and no --storage-writers";
        return Err(failure(&path, detail.to_owned()));
    }
    let failed = |error: Error| failure(&path, error.to_string());
    let file = path.join(METADATA_FILE);
    check_magic(&file)?;
    let old = blocking(move || OldFile::open(&file)).await;
    let old = Arc::new(old.map_err(failed)?);
    let free = free_bytes(&path).map_err(|source| OpenError::Io {
        path: path.clone(),
        source,
    })?;
    let fitted = fitted_to_disk(&job.config, &path);
    check_room(&path, &fitted, old.data_bytes, free)?;
    let config = Config {
        data_dir: Some(job.staging),
        free_floor_bytes: 0,
        ..job.config
    };

    let progress = Progress::begin("copying", old.entry_count);
    let storage = open(&config).await?;
    let copies = old.places.iter().copied();
    let copies = copies.map(|place| copy(old.clone(), place, storage.clone(), &progress).boxed());
    let copies = stream::iter(copies.collect::<Vec<_>>()).buffered(GROUPS_AT_ONCE);
    let summaries: Result<Vec<Summary>, Error> = copies.try_collect().await;
    let closed = storage.close().await;
    let summaries = summaries.and_then(|all| closed.map(|()| all));
    let summaries = summaries.map_err(failed)?;

    let progress = Progress::begin("verifying", old.entry_count);
    let storage = open(&config).await?;
    let verified = verify(&storage, &old.places, &summaries, &progress).await;
    let closed = storage.close().await;
    verified.and(closed).map_err(failed)
}

fn failure(dir: &Path, detail: String) -> OpenError {
    OpenError::Upgrade {
        path: dir.to_owned(),
        found: FORMAT,
        detail,
    }
}

fn check_room(
    dir: &Path,
    config: &Config,
    data_bytes: u64,
    free_bytes: u64,
) -> Result<(), OpenError> {
    let needed_bytes = data_bytes
        + data_bytes / 8
        + data_bytes.min(WORKING_BYTES_MAX)
        + EMPTY_BYTES
        + wal_bytes(config);
    if needed_bytes <= free_bytes {
        return Ok(());
    }
    Err(OpenError::NoRoomToUpgrade {
        path: dir.to_owned(),
        found: FORMAT,
        needed_bytes,
        free_bytes,
    })
}

/// Opens the new storage. A failed write does not end the process, since the old data are whole.
async fn open(config: &Config) -> Result<Storage, OpenError> {
    let hooks = Hooks {
        on_fatal: Arc::new(|_| {}),
        ..Hooks::default()
    };
    let (dir, config) = (config.data_dir.clone().unwrap_or_default(), config.clone());
    let opened = blocking(move || Ok(Storage::open(config, hooks))).await;
    opened.map_err(|error| failure(&dir, error.to_string()))?
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    // It fails only when the runtime shuts down.
    let done = kelda_task::spawn_blocking(work).await;
    done.unwrap_or(Err(Error::Closed))
}

/// Copies one group, and summarises what it wrote.
async fn copy(
    old: Arc<OldFile>,
    place: Place,
    storage: Storage,
    progress: &Progress,
) -> Result<Summary, Error> {
    let (group, file) = (place.group(), old.clone());
    let state = messages::state(group, blocking(move || file.state(place)).await?)?;
    let mut summary = Summary::of(&state);
    let store = storage.group(group);
    store.load().await?;
    if let Some(vote) = &state.vote {
        store.save_vote(vote.clone()).await?;
    }
    if let Some(upto) = state.purged {
        let snapshot = state.snapshot.clone().unwrap_or_default();
        store.purge(upto, snapshot).await?;
    }
    let mut cursor = Cursor::of(place, &state);
    while !cursor.is_at_end() {
        let file = old.clone();
        let mut piece = blocking(move || file.read(|view| cursor.read(view))).await?;
        cursor = piece.next;
        for entry in &mut piece.entries {
            messages::entry(group, entry)?;
        }
        summary.add(&piece);
        progress.add(piece.entries.len());
        // A failed write fails the calls after it, and the verification.
        store.append(piece.entries, Box::new(|_| {})).await?;
        if !piece.rows.is_empty() {
            let applied = Applied {
                state: state.applied.clone().unwrap_or_default(),
                rows: piece.rows,
                ..Applied::default()
            };
            store.apply(applied).await?;
        }
    }
    copy_applied(&store, state).await?;
    Ok(summary)
}

async fn copy_applied(store: &RaftGroupStore, state: RaftGroupState) -> Result<(), Error> {
    let Some(applied) = state.applied else {
        return Ok(());
    };
    let state_rows = state.state_rows.into_iter();
    let applied = Applied {
        state: applied,
        rows: Vec::new(),
        state_rows: state_rows.map(|(key, row)| (key, Some(row))).collect(),
        ..Applied::default()
    };
    store.apply(applied).await
}

/// Reads every group back from the disk, which checks all its checksums, and compares it with what was copied.
async fn verify(
    storage: &Storage,
    places: &[Place],
    copied: &[Summary],
    progress: &Progress,
) -> Result<(), Error> {
    for (place, copied) in places.iter().zip(copied) {
        let group = place.group();
        let store = storage.group(group);
        let state = store.load().await?;
        let mut found = Summary::of(&state);
        let mut cursor = Cursor::of(*place, &state);
        while !cursor.is_at_end() {
            let piece = store.view(move |view| cursor.read(view)).await?;
            cursor = piece.next;
            found.add(&piece);
            progress.add(piece.entries.len());
        }
        if found != *copied {
            let row = "the upgraded copy";
            return Err(Error::CorruptRow { group, row });
        }
    }
    Ok(())
}

/// Deletes the empty database of a node that was stopped before it had joined a cluster. Such a directory has no marker.
pub(super) fn discard_if_unused(dir: &Path) -> Result<(), OpenError> {
    let path = dir.join(METADATA_FILE);
    if dir.join(LABEL_FILE).exists() || check_magic(&path).is_err() {
        return Ok(());
    }
    let _lock = lock(dir)?;
    match OldFile::open(&path) {
        Ok(old) if old.places.is_empty() => remove(&path),
        Ok(_) => Err(failure(
            dir,
            format!("it has data but no file {MARKER_FILE}: restore that file"),
        )),
        // It has another format, or is damaged. Opening it says which.
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_verification_notices_a_copy_that_differs() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).unwrap();
        let place = Place::first(kelda_types::RaftGroupId(1)).unwrap();
        let store = storage.group(place.group());
        store.save_vote("vote".into()).await.unwrap();
        let progress = Progress::begin("verifying", 0);
        for (vote, is_equal) in [("vote", true), ("other", false)] {
            let copied = Summary::of(&RaftGroupState {
                vote: Some(vote.into()),
                ..RaftGroupState::default()
            });
            let verified = verify(&storage, &[place], &[copied], &progress).await;
            assert_eq!(verified.is_ok(), is_equal, "{verified:?}");
        }
    }

    #[test]
    fn the_copy_needs_somewhat_more_room_than_the_data() {
        let config = Config {
            volume_bytes: 256 << 20,
            ..Config::in_memory()
        };
        let fits =
            |data: u64, free: u64| check_room(Path::new("data"), &config, data << 20, free << 20);
        assert!(fits(0, 16).is_ok() && fits(0, 15).is_err());
        assert!(fits(8000, 9080).is_ok());
        let refusal = fits(8000, 9079).unwrap_err().to_string();
        assert!(refusal.contains("needs 9080 MiB of free disk space, but 9079 MiB are free"));
    }
}

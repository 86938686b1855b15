//! Opens the storage of a stopped node to read it, past any damage that can be passed, and changes no file.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Arc;

use super::backend::{Engine, Start};
use super::common::format_row;
use super::directory::{Directory as _, Files, Memory, Shadow};
use super::findings::{Finding, Findings, Tolerance};
use super::keys::COMMIT_SEQUENCES_KEY;
use super::open::{LOCK_FILE, Opened};
use super::reserve::{RESERVE_FILE, SPARE_FILE};
use super::{Config, Hooks, OpenError, Storage, WRITERS_MAX, Writers};

/// Of each writer. Most pages are read once.
const CACHE_BYTES: usize = 16 << 20;

impl Storage {
    /// Opens the storage in `dir`, of format 6 or later. It needs neither the marker nor the labels. No node can start there
    /// until it is closed. A writer whose directory is gone counts as one that has lost all its files. Blocks.
    pub fn inspect(dir: &Path, writers: &Writers) -> Result<Storage, OpenError> {
        let last_found = (1..WRITERS_MAX).rfind(|writer| writers.dir_of(dir, *writer).is_dir());
        let mut count = last_found.unwrap_or_default() + 1;
        let mut all = Vec::new();
        while all.len() < count {
            let path = match all.len() {
                0 => dir.to_owned(),
                writer => writers.dir_of(dir, writer),
            };
            let is_gone = count > 1 && matches!(path.try_exists(), Ok(false));
            // Directories in the wrong order are no loss.
            if is_gone && writers.has_anywhere(dir, all.len()) {
                return Err(OpenError::WriterMissing { path });
            }
            let (config, opened) = inspect_writer(&path, is_gone)?;
            let backend = opened.engine.backend();
            let ages = backend
                .read(|view| format_row(view, COMMIT_SEQUENCES_KEY))
                .unwrap_or_default();
            count = count.max(ages.map_or(0, |ages| ages.len() / size_of::<u64>()));
            all.push((config, opened));
        }
        let hooks = Hooks {
            on_fatal: Arc::new(|_| {}),
            ..Hooks::default()
        };
        Storage::start(all, hooks)
    }

    /// What was found wrong with the files when it was opened, and with the trees of the volumes that were read since.
    pub fn findings(&self) -> Vec<Finding> {
        let each = self.handles.iter().map(|handle| &handle.shared);
        each.flat_map(|shared| shared.backend.findings(&shared.config))
            .collect()
    }
}

fn inspect_writer(dir: &Path, is_gone: bool) -> Result<(Config, Opened), OpenError> {
    let config = Config {
        data_dir: Some(dir.to_owned()),
        cache_bytes: CACHE_BYTES,
        ..Config::in_memory()
    };
    // A copy of a directory may lack the file, or lie where nothing can be locked.
    let lock = File::open(dir.join(LOCK_FILE)).ok();
    if let Some(Err(TryLockError::WouldBlock)) = lock.as_ref().map(File::try_lock_shared) {
        return Err(OpenError::InUse {
            path: dir.to_owned(),
        });
    }
    let mut findings = Findings::new(&config);
    findings.tolerance = Tolerance::Inspection;
    let engine = match is_gone {
        true => Start::check(Arc::new(Memory::default()), &config, findings)?.finish()?,
        false => dry_start(dir, &config, findings)?,
    };
    Ok((config, Opened { engine, lock }))
}

/// Starts the engine of one writer with all its writes in memory.
pub(super) fn dry_start(
    dir: &Path,
    config: &Config,
    findings: Findings,
) -> Result<Engine, OpenError> {
    let files = Files::new(dir).map_err(|source| OpenError::Io {
        path: dir.to_owned(),
        source,
    })?;
    let shadow = Shadow::new(files);
    // Their space is not to be had here.
    let _ = shadow.remove(&[RESERVE_FILE, SPARE_FILE].map(str::to_owned));
    Start::check(Arc::new(shadow), config, findings)?.finish()
}

//! Makes the new directory ready, also after an attempt that was killed.

use std::{
    fs::{self, DirEntry, File, TryLockError},
    io,
    path::Path,
};

use kelda_storage::{OpenError, read_marker};

use crate::{
    Error, Source,
    target::{STAGING, claim, failed, free_bytes},
};

/// In the marker until all is written.
pub(super) const UNFINISHED: &str =
    "kelda cluster recover did not finish this directory: run the command again";

/// Leaves `dir` empty. The result keeps a second recovery from taking this one for a dead attempt.
pub(super) fn prepare(dir: &Path, sources: &[Source], needed_bytes: u64) -> Result<File, Error> {
    let sources: Vec<_> = sources.iter().flat_map(|it| it.dirs.clone()).collect();
    match claim(dir, &sources) {
        Ok(()) | Err(Error::TargetNotEmpty(_)) => {}
        Err(error) => return Err(error),
    }
    let (lock, path) = (File::open(dir).map_err(failed(dir))?, dir.to_owned());
    if let Err(TryLockError::WouldBlock) = lock.try_lock() {
        return Err(OpenError::InUse { path }.into());
    }
    for file in leftovers(dir)? {
        let removed = match file.file_name() == STAGING {
            true => fs::remove_dir_all(file.path()),
            false => fs::remove_file(file.path()),
        };
        removed.map_err(failed(dir))?;
    }
    let free_bytes = free_bytes(dir)?;
    if free_bytes < needed_bytes {
        return Err(Error::TooSmall {
            path,
            needed_bytes,
            free_bytes,
        });
    }
    Ok(lock)
}

/// The files of an unfinished attempt. Its marker comes last, since only that allows deleting the others.
pub(super) fn leftovers(dir: &Path) -> Result<Vec<DirEntry>, Error> {
    let mut files: Vec<DirEntry> = match fs::read_dir(dir).and_then(Iterator::collect) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        files => files.map_err(failed(dir))?,
    };
    files.retain(|it| it.file_name() != "lost+found");
    files.sort_by_key(|it| it.file_name() == "kelda.marker");
    let reason = read_marker(dir).ok().flatten().and_then(|it| it.retired);
    let own: &[&str] = match reason.as_deref() {
        Some(UNFINISHED) => &["kelda.", "volume-", STAGING],
        _ => &["kelda.marker.new"],
    };
    let is_own = |file: &DirEntry| {
        own.iter()
            .any(|it| file.file_name().to_string_lossy().starts_with(it))
    };
    match files.iter().all(is_own) {
        true => Ok(files),
        false => Err(Error::TargetNotEmpty(dir.to_owned())),
    }
}

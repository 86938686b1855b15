//! Writes files that hold secrets. A reader never sees half of one, and other users never see it at all.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io::{self, Write as _},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

use kelda_server::config::secrets;
use tempfile::NamedTempFile;

use crate::failure::Failure;

/// A file to write.
pub(crate) struct Content {
    path: PathBuf,
    text: String,
    is_secret: bool,
}

impl Content {
    pub(crate) fn secret(path: PathBuf, text: impl Into<String>) -> Self {
        Self {
            path,
            text: text.into(),
            is_secret: true,
        }
    }

    pub(crate) fn public(path: PathBuf, text: impl Into<String>) -> Self {
        Self {
            path,
            text: text.into(),
            is_secret: false,
        }
    }

    /// Writes the text beside its place. Returns that file, and the place behind any symbolic link.
    fn stage(&self) -> io::Result<(NamedTempFile, PathBuf)> {
        let place = fs::canonicalize(&self.path).or_else(|_| std::path::absolute(&self.path))?;
        let directory = place.parent().ok_or(io::ErrorKind::IsADirectory)?;
        create_directory(directory)?;
        let mut file = NamedTempFile::new_in(directory)?;
        let mode = if self.is_secret { 0o600 } else { 0o644 };
        inherit_access(file.as_file(), &place, mode)?;
        file.write_all(self.text.as_bytes())?;
        file.as_file().sync_all()?;
        Ok((file, place))
    }
}

/// Gives `file` this mode. If it replaces one at `place`, it gets that one's owner, and mode 640 if that had it.
pub(crate) fn inherit_access(file: &File, place: &Path, mut mode: u32) -> io::Result<()> {
    if let Ok(old) = fs::metadata(place) {
        // Root renews the files of a program that runs as another user.
        fchown(file, Some(old.uid()), Some(old.gid()))?;
        if old.mode() & 0o077 == 0o040 {
            mode = 0o640;
        }
    }
    file.set_permissions(Permissions::from_mode(mode))
}

/// The text of a small file, however an editor has saved it.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    if path.to_string_lossy().contains("-----BEGIN") {
        // Any other error would repeat it, and it may be a key.
        return Err(Failure::usage(
            "a flag or variable for a file has PEM text: save that in a file, and give its name",
        ));
    }
    secrets::read(path)
        .map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))
}

/// Creates all of the files, or none. Replaces nothing.
pub(crate) fn create(files: &[Content]) -> Result<(), Failure> {
    if let Some(file) = files.iter().find(|it| it.path.symlink_metadata().is_ok()) {
        let path = file.path.display();
        return Err(Failure::failed(format!(
            "{path} exists, and is never overwritten: choose another directory"
        )));
    }
    let mut created = Vec::new();
    for (file, place) in stage(files)? {
        if let Err(error) = file.persist_noclobber(&place) {
            for place in created {
                // The first error is the one to report.
                let _ = fs::remove_file(place);
            }
            return Err(unwritable(&place, &error.error));
        }
        created.push(place);
    }
    sync_names(&created)
}

/// Creates or replaces the files. None changes before all are on the disk.
pub(crate) fn replace(files: &[Content]) -> Result<(), Failure> {
    let mut replaced = Vec::new();
    for (file, place) in stage(files)? {
        file.persist(&place)
            .map_err(|it| unwritable(&place, &it.error))?;
        replaced.push(place);
    }
    sync_names(&replaced)
}

/// Keeps other commands from changing the directory until the result is dropped.
pub(crate) fn lock(directory: &Path) -> Result<File, Failure> {
    let file = File::open(directory).map_err(|it| unwritable(directory, &it))?;
    // NFS cannot lock a directory, which is no reason to refuse the one command that runs.
    let _ = file.lock();
    Ok(file)
}

/// Creates a directory that only this user may enter, unless it exists.
pub(crate) fn create_directory(directory: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
}

pub(crate) fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
}

fn stage(files: &[Content]) -> Result<Vec<(NamedTempFile, PathBuf)>, Failure> {
    let stage = |file: &Content| file.stage().map_err(|it| unwritable(&file.path, &it));
    files.iter().map(stage).collect()
}

fn sync_names(places: &[PathBuf]) -> Result<(), Failure> {
    for directory in places.iter().filter_map(|it| it.parent()) {
        let synced = File::open(directory).and_then(|it| it.sync_all());
        synced.map_err(|it| unwritable(directory, &it))?;
    }
    Ok(())
}

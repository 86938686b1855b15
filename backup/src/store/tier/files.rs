//! The objects of a tier as files. Every function blocks, and other nodes change the same folders meanwhile.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    ops::Range,
    os::unix::fs::{DirBuilderExt as _, FileExt as _, MetadataExt as _, OpenOptionsExt as _},
    path::Path,
    time::Duration,
};

use bytes::Bytes;
use kelda_tier::Listed;

use super::TIMEOUT;
use crate::store::{file::write_paced, random};

/// All temporary files are at the top, so that the next put of any node finds those of a killed one.
const TEMPORARY_PREFIX: &str = ".kelda-put-";
/// Nobody waits for the put of a file that has not changed for so long.
const ABANDONED_SECONDS: i64 = 2 * TIMEOUT.as_secs() as i64;
/// Another node may remove a new folder while it is still empty.
const RENAMES_MAX: usize = 16;
/// Other users cannot read the records. The umask decides about the group.
const FOLDER_MODE: u32 = 0o770;
const FILE_MODE: u32 = 0o660;

pub(super) fn put(root: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    check_mounted(root, name)?;
    let temporary = root.join(format!(
        "{TEMPORARY_PREFIX}{:08x}{:08x}",
        random(),
        random()
    ));
    let written = write(root, &temporary, bytes).and_then(|()| rename(root, &temporary, name));
    if written.is_err() {
        let _ = fs::remove_file(&temporary);
        remove_empty_folders(root, name);
    }
    written?;
    // Another put may have created a folder, and not have synced it yet.
    let mut upwards = folders(name).rev().chain([""]);
    upwards.try_for_each(|folder| File::open(root.join(folder))?.sync_all())
}

/// Closes the file, since some network file systems rename no open one.
fn write(root: &Path, temporary: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(FILE_MODE)
        .open(temporary)?;
    // This is the clock of the file server, which may differ from the node's.
    let now = file.metadata()?.mtime();
    for entry in fs::read_dir(root)?.flatten() {
        if entry
            .file_name()
            .to_string_lossy()
            .starts_with(TEMPORARY_PREFIX)
            && entry
                .metadata()
                .is_ok_and(|it| it.mtime() < now - ABANDONED_SECONDS)
        {
            let _ = fs::remove_file(entry.path());
        }
    }
    write_paced(&mut file, bytes, Duration::ZERO)?;
    file.sync_all()
}

fn rename(root: &Path, temporary: &Path, name: &str) -> io::Result<()> {
    let attempt = || {
        check_mounted(root, name)?;
        for folder in folders(name) {
            match DirBuilder::new()
                .mode(FOLDER_MODE)
                .create(root.join(folder))
            {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        }
        fs::rename(temporary, root.join(name))
    };
    for _ in 1..RENAMES_MAX {
        if present(attempt())?.is_some() {
            return Ok(());
        }
    }
    attempt()
}

pub(super) fn get(root: &Path, name: &str, range: Range<u64>) -> io::Result<Option<Bytes>> {
    let Some(file) = open(root, name)? else {
        return Ok(None);
    };
    let end = range.end.min(file.metadata()?.len());
    let mut bytes = vec![0_u8; end.saturating_sub(range.start) as usize];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(Some(bytes.into()))
}

pub(super) fn size(root: &Path, name: &str) -> io::Result<Option<u64>> {
    let file = open(root, name)?;
    file.map(|it| Ok(it.metadata()?.len())).transpose()
}

fn open(root: &Path, name: &str) -> io::Result<Option<File>> {
    if let Some(file) = present(File::open(root.join(name)))? {
        return Ok(Some(file));
    }
    check_mounted(root, name)?;
    // NFS remembers that a name was missing until its folder is opened again.
    for folder in folders(name) {
        present(File::open(root.join(folder)))?;
    }
    present(File::open(root.join(name)))
}

pub(super) fn list(
    root: &Path,
    folder: &str,
    after: &str,
    limit: usize,
) -> io::Result<Vec<Listed>> {
    let (folder, mut listed) = (format!("{folder}/"), Vec::new());
    // An empty folder would make the path absolute.
    let folder = folder.trim_start_matches('/');
    walk(root, folder, after, limit, &mut listed)?;
    check_mounted(root, folder)?;
    Ok(listed)
}

/// The name of a folder ends with a slash here, which gives the order of a bucket.
fn walk(
    root: &Path,
    folder: &str,
    after: &str,
    limit: usize,
    listed: &mut Vec<Listed>,
) -> io::Result<()> {
    let Some(entries) = present(fs::read_dir(root.join(folder)))? else {
        return Ok(());
    };
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry?;
        let is_folder = present(entry.file_type())?.is_some_and(|it| it.is_dir());
        let slash = if is_folder { "/" } else { "" };
        let name = format!("{folder}{}{slash}", entry.file_name().display());
        if name.as_str() > after || (is_folder && after.starts_with(&name)) {
            names.push(name);
        }
    }
    if names.is_empty() {
        // A killed put or delete may have left it.
        remove_empty_folders(root, folder);
    }
    names.sort_unstable();
    for name in names {
        if listed.len() >= limit {
            break;
        }
        if name.ends_with('/') {
            walk(root, &name, after, limit, listed)?;
        } else if let Some(metadata) = present(fs::metadata(root.join(&name)))? {
            let bytes = metadata.len();
            listed.push(Listed { name, bytes });
        }
    }
    Ok(())
}

/// The deletion is durable, since nobody looks for the objects of a deleted topic again.
pub(super) fn delete(root: &Path, names: &[String]) -> io::Result<()> {
    let mut changed = BTreeSet::from([""]);
    for name in names {
        check_mounted(root, name)?;
        present(fs::remove_file(root.join(name)))?;
        changed.extend(folders(name));
    }
    for folder in changed.into_iter().rev() {
        let path = root.join(folder);
        if (folder.is_empty() || fs::remove_dir(&path).is_err())
            && let Some(kept) = present(File::open(&path))?
        {
            kept.sync_all()?;
        }
    }
    Ok(())
}

/// A mount point without its mount looks like an empty store. But a cluster's folder has the marker before it has any topic.
pub(super) fn check_mounted(root: &Path, name: &str) -> io::Result<()> {
    if name.starts_with('/') || name.split('/').any(|it| it == "..") {
        return Err(io::Error::other("the name leads out of the directory"));
    }
    if present(fs::metadata(root))?.is_none() {
        return Err(io::Error::other(
            "the directory does not exist: create or mount it",
        ));
    }
    if let Some((cluster, rest)) = name.split_once('/')
        && rest.contains('/')
        && present(fs::metadata(root.join(cluster)))?.is_none()
    {
        return Err(io::Error::other(
            "it has no folder of this cluster: check that it is mounted",
        ));
    }
    Ok(())
}

fn remove_empty_folders(root: &Path, name: &str) {
    for folder in folders(name).rev() {
        // This fails for one that has entries.
        let _ = fs::remove_dir(root.join(folder));
    }
}

/// The folders that contain `name`, the outermost first.
fn folders(name: &str) -> impl DoubleEndedIterator<Item = &str> {
    name.match_indices('/').map(move |(at, _)| &name[..at])
}

fn present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

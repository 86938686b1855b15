//! A directory of the local file system.

use std::{
    fs::{self, DirBuilder, File},
    io,
    num::NonZeroU64,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{Error, ObjectStore as _, ObjectStoreExt as _, local::LocalFileSystem};

use super::{Object, file};
use crate::{Damage, format::names, task};

pub(super) struct Directory {
    root: PathBuf,
    files: LocalFileSystem,
}

impl Directory {
    pub(super) fn open(root: &Path) -> io::Result<Self> {
        fs::read_dir(root)?;
        let files = LocalFileSystem::new_with_prefix(root).map_err(io::Error::other)?;
        let root = root.to_owned();
        Ok(Self { root, files })
    }

    pub(super) async fn put(
        &self,
        name: &str,
        bytes: Bytes,
        rate: Option<NonZeroU64>,
    ) -> io::Result<()> {
        let path = self.files.path_to_filesystem(&name.into())?;
        task::blocking(move || file::write(&path, &bytes, rate)).await
    }

    pub(super) async fn get(
        &self,
        name: &str,
        bytes_max: u64,
    ) -> Result<Result<Bytes, Damage>, Error> {
        match self.files.get(&name.into()).await {
            Ok(found) if found.meta.size > bytes_max => Ok(Err(Damage::Size)),
            Ok(found) => found.bytes().await.map(Ok),
            Err(Error::NotFound { .. }) => Ok(Err(Damage::Missing)),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn list(&self, folder: &str) -> Result<Vec<Object>, Error> {
        let listing = self.files.list(Some(&folder.into())).map_ok(|it| Object {
            name: it.location.into(),
            bytes: it.size,
            modified: it.last_modified,
            class: String::new(),
        });
        listing.try_collect().await
    }

    pub(super) async fn delete(&self, names: Vec<String>) -> Result<(), Error> {
        let paths = stream::iter(names).map(|name| Ok(name.into()));
        let mut deleting = self.files.delete_stream(paths.boxed());
        while let Some(deleted) = deleting.next().await {
            match deleted {
                Ok(_) | Err(Error::NotFound { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    pub(super) async fn sync(&self, folder: &str) -> io::Result<()> {
        let path = self.root.join(folder);
        task::blocking(move || File::open(path)?.sync_all()).await
    }

    pub(super) async fn sweep(&self, folder: &'static str) -> io::Result<()> {
        let root = self.root.clone();
        task::blocking(move || sweep(&root, folder)).await
    }
}

/// Creates it durably. Only its owner may read it, since it will have all records.
pub(super) fn create(root: &Path) -> io::Result<()> {
    file::create_directory(&std::path::absolute(root)?, DirBuilder::new().mode(0o700))
}

/// Removes the empty folders below `folder`, and the files `NAME#1` that killed writes have left and listings hide.
fn sweep(root: &Path, folder: &str) -> io::Result<()> {
    let entries = match fs::read_dir(root.join(folder)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = format!("{folder}/{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            sweep(root, &name)?;
            if fs::read_dir(entry.path())?.next().is_none() {
                fs::remove_dir(entry.path())?;
            }
        } else if let Some((object, _)) = name.rsplit_once('#')
            && (names::is_data(object) || names::parse_manifest(object).is_some())
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

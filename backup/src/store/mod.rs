//! The directory or bucket that holds backups. An object is written whole or not at all, and is durable when the call returns.
//!
//! `objects` reads and verifies each kind of object; `lock` keeps a prune apart from the other commands.

mod connector;
mod directory;
mod location;
pub(crate) mod lock;
mod objects;
mod s3;

use std::{fs::File, sync::Arc, time::Duration};

use bytes::Bytes;
use chrono::{DateTime, Utc};
use futures::{StreamExt as _, TryStreamExt as _, stream};
pub use location::Location;
use object_store::{ObjectStore, ObjectStoreExt as _, local::LocalFileSystem, prefix::PrefixStore};

use crate::{Damage, Error, format::names, task};

/// An open [`Location`]. Clones share its connections.
#[derive(Clone)]
pub struct Store {
    objects: Arc<dyn ObjectStore>,
    location: Arc<Location>,
}

/// An entry of a listing.
pub(crate) struct Object {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// By the clock of the store.
    pub(crate) modified: DateTime<Utc>,
}

impl Store {
    /// Opens a location that exists. A failed request to a bucket is retried for `timeout`.
    pub fn open(location: &Location, timeout: Duration) -> Result<Self, Error> {
        let failed = |error| failure("open", location.to_string(), &error);
        let objects: Arc<dyn ObjectStore> = match location {
            Location::Directory(root) => {
                let listed = std::fs::read_dir(root);
                listed.map_err(|error| failure("open", location.to_string(), &error))?;
                let files = LocalFileSystem::new_with_prefix(root).map_err(failed)?;
                Arc::new(files.with_fsync(true))
            }
            Location::Bucket { name, prefix } => {
                let variables = std::env::vars_os().filter_map(|(name, value)| {
                    name.into_string().ok().zip(value.into_string().ok())
                });
                let bucket = s3::configure(variables, timeout)?.with_bucket_name(name);
                Arc::new(PrefixStore::new(
                    bucket.build().map_err(failed)?,
                    prefix.clone(),
                ))
            }
        };
        let location = Arc::new(location.clone());
        Ok(Self { objects, location })
    }

    /// The same, and creates a missing directory.
    pub fn open_or_create(location: &Location, timeout: Duration) -> Result<Self, Error> {
        if let Location::Directory(root) = location {
            directory::create(root)
                .map_err(|error| failure("create", location.to_string(), &error))?;
        }
        Self::open(location, timeout)
    }

    /// How many writes keep it busy. More would only queue on a disk, ahead of the syncs of a node that shares it.
    pub(crate) fn writes_at_once(&self) -> usize {
        match *self.location {
            Location::Directory(_) => 2,
            Location::Bucket { .. } => 8,
        }
    }

    /// Never a multipart upload, whose parts would stay in the bucket after a kill.
    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let written = self.objects.put(&name.into(), bytes.into()).await;
        written
            .map(drop)
            .map_err(|error| self.failed("write", name, &error))
    }

    async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, Error> {
        let failed = |error| match error {
            object_store::Error::NotFound { .. } => Damage::Missing.of(name),
            error => self.failed("read", name, &error),
        };
        let found = self.objects.get(&name.into()).await.map_err(failed)?;
        if found.meta.size > bytes_max {
            return Err(Damage::Size.of(name));
        }
        found.bytes().await.map_err(failed)
    }

    /// All objects below a folder, in any order.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Object>, Error> {
        let listing = self.objects.list(Some(&folder.into())).map_ok(|it| Object {
            name: it.location.into(),
            bytes: it.size,
            modified: it.last_modified,
        });
        let listed = listing.try_collect().await;
        listed.map_err(|error| self.failed("list", folder, &error))
    }

    /// Succeeds also for objects that are gone.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), Error> {
        let paths = stream::iter(names).map(|name| Ok(name.into()));
        let mut deleting = self.objects.delete_stream(paths.boxed());
        while let Some(deleted) = deleting.next().await {
            match deleted {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(error) => return Err(self.failed("delete in", "", &error)),
            }
        }
        Ok(())
    }

    /// Makes the deletions in a folder durable.
    pub(crate) async fn sync(&self, folder: &str) -> Result<(), Error> {
        let Location::Directory(root) = &*self.location else {
            return Ok(());
        };
        let path = root.join(folder);
        let synced = task::blocking(move || File::open(path)?.sync_all()).await;
        synced.map_err(|error| self.failed("sync", folder, &error))
    }

    /// Removes the remains of killed writes. No other command may be writing.
    pub(crate) async fn sweep(&self) -> Result<(), Error> {
        let Location::Directory(root) = &*self.location else {
            return Ok(());
        };
        for folder in [names::MANIFESTS, names::SEGMENTS, names::GROUPS] {
            let root = root.clone();
            let swept = task::blocking(move || directory::sweep(&root, folder)).await;
            swept.map_err(|error| self.failed("clean", folder, &error))?;
        }
        Ok(())
    }

    /// The error for options that fit no backup.
    pub(crate) fn lacks(&self, wanted: String) -> Error {
        let location = self.location.to_string();
        Error::NoBackup { location, wanted }
    }

    fn failed(&self, action: &'static str, name: &str, error: &dyn std::error::Error) -> Error {
        let location = self.location.to_string();
        failure(
            action,
            format!("{}/{name}", location.trim_end_matches('/')),
            error,
        )
    }
}

/// The innermost error says what is wrong, such as a refused connection or the answer of a bucket.
fn failure(action: &'static str, place: String, mut error: &dyn std::error::Error) -> Error {
    while let Some(source) = error.source() {
        error = source;
    }
    let cause = error.to_string();
    // The rest of the XML may repeat the signed request, with its session token.
    let element = |name: &str| cause.split_once(name)?.1.split('<').next();
    let cause = match (element("<Code>"), element("<Message>")) {
        (Some(code), message) => format!("{code}: {}", message.unwrap_or("the bucket refused")),
        (None, _) => cause,
    };
    Error::Store {
        action,
        place,
        cause,
    }
}

/// For names that two commands must not share.
pub(crate) fn random() -> u32 {
    getrandom::u32().expect("the system has random numbers")
}

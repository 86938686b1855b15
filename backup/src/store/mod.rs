//! The directory or bucket that holds backups. An object is written whole or not at all, and is durable when the call returns.
//!
//! `directory` and `bucket` are the two kinds of store. `objects` reads and verifies each kind of object; `lock` keeps a prune apart
//! from the other commands. `tier` serves nodes, and `sharing` keeps their locations apart from those of backups.

mod bucket;
mod cloud;
mod directory;
mod file;
mod location;
pub(crate) mod lock;
mod objects;
mod s3;
mod sharing;
mod tier;

use std::{collections::HashSet, num::NonZeroU64, sync::Arc, time::Duration};

use bytes::Bytes;
use chrono::{DateTime, Utc};
use kelda_outbound::Proxies;
pub use location::{Location, Service};
pub use tier::open_tier;

use self::{bucket::Bucket, directory::Directory, s3::Kind};
use crate::{Damage, Error, format::names};

/// An open [`Location`]. Clones share its connections.
#[derive(Clone)]
pub struct Store {
    backend: Arc<Backend>,
    location: Arc<Location>,
    warn: fn(&str),
    /// Bytes a second at which a directory paces its writes.
    rate: Option<NonZeroU64>,
}

enum Backend {
    Directory(Directory),
    Bucket(Bucket),
}

/// An entry of a listing.
pub(crate) struct Object {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// By the clock of the store.
    pub(crate) modified: DateTime<Utc>,
    /// Its storage class in a bucket, or empty.
    class: String,
}

impl Store {
    /// Opens a location that exists. A failing or silent request to a bucket is repeated for `timeout`.
    pub fn open(location: &Location, timeout: Duration, proxies: &Proxies) -> Result<Self, Error> {
        let backend = match location {
            Location::Directory(root) => Directory::open(root)
                .map(Backend::Directory)
                .map_err(|error| failure("open", location.to_string(), &error))?,
            Location::Bucket {
                service,
                name,
                prefix,
            } => Backend::Bucket(Bucket::open(*service, name, prefix, timeout, proxies)?),
        };
        Ok(Self {
            backend: Arc::new(backend),
            location: Arc::new(location.clone()),
            warn: |_| {},
            rate: None,
        })
    }

    /// Lets `warn` hear of the trouble that fails no command.
    pub fn with_warnings(self, warn: fn(&str)) -> Self {
        Self { warn, ..self }
    }

    /// The same store for a command with this limit, which spares the disk its bursts.
    pub(crate) fn paced(&self, rate: Option<NonZeroU64>) -> Self {
        Self {
            rate,
            ..self.clone()
        }
    }

    /// As [`Store::open`], and creates a missing directory.
    pub fn open_or_create(
        location: &Location,
        timeout: Duration,
        proxies: &Proxies,
    ) -> Result<Self, Error> {
        sharing::check_directory(location)?;
        if let Location::Directory(root) = location {
            directory::create(root)
                .map_err(|error| failure("create", location.to_string(), &error))?;
        }
        Self::open(location, timeout, proxies)
    }

    /// How many writes keep it busy. More would only queue on a disk, ahead of the syncs of a node that shares it.
    pub(crate) fn writes_at_once(&self) -> usize {
        match *self.location {
            Location::Directory(_) => 2,
            Location::Bucket { .. } => 8,
        }
    }

    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<(), Error> {
        let failed = |error: &dyn std::error::Error| self.failed("write", name, error);
        match &*self.backend {
            Backend::Directory(it) => it
                .put(name, bytes, self.rate)
                .await
                .map_err(|error| failed(&error)),
            Backend::Bucket(it) => Box::pin(it.put(name, bytes))
                .await
                .map_err(|fault| failed(&fault)),
        }
    }

    async fn get(&self, name: &str, bytes_max: u64) -> Result<Bytes, Error> {
        match &*self.backend {
            Backend::Directory(it) => match it.get(name, bytes_max).await {
                Ok(found) => found.map_err(|damage| damage.of(name)),
                Err(error) => Err(self.failed("read", name, &error)),
            },
            Backend::Bucket(it) => {
                let found = Box::pin(it.get(name, bytes_max)).await;
                found.map_err(|fault| match fault.kind {
                    Kind::Missing => Damage::Missing.of(name),
                    Kind::TooLarge => Damage::Size.of(name),
                    Kind::Archived => Error::Archived {
                        object: name.to_owned(),
                    },
                    _ => self.failed("read", name, &fault),
                })
            }
        }
    }

    /// All objects below a folder, in any order.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Object>, Error> {
        let failed = |error: &dyn std::error::Error| self.failed("list", folder, error);
        match &*self.backend {
            Backend::Directory(it) => it.list(folder).await.map_err(|error| failed(&error)),
            Backend::Bucket(it) => Box::pin(it.list(folder))
                .await
                .map_err(|fault| failed(&fault)),
        }
    }

    /// Whether it can archive objects.
    pub(crate) fn is_bucket(&self) -> bool {
        matches!(*self.backend, Backend::Bucket(_))
    }

    /// The names of those listed objects that must be thawed before a read.
    pub(crate) async fn archived(&self, objects: &[Object]) -> Result<HashSet<String>, Error> {
        let Backend::Bucket(bucket) = &*self.backend else {
            return Ok(HashSet::new());
        };
        let found = Box::pin(bucket.archived(objects)).await;
        found.map_err(|fault| self.failed("look for archived objects in", "", &fault))
    }

    /// Succeeds also for objects that are gone.
    pub(crate) async fn delete(&self, names: Vec<String>) -> Result<(), Error> {
        let failed = |error: &dyn std::error::Error| self.failed("delete in", "", error);
        match &*self.backend {
            Backend::Directory(it) => it.delete(names).await.map_err(|error| failed(&error)),
            Backend::Bucket(it) => Box::pin(it.delete(&names))
                .await
                .map_err(|fault| failed(&fault)),
        }
    }

    /// Makes the deletions in a folder durable.
    pub(crate) async fn sync(&self, folder: &str) -> Result<(), Error> {
        let Backend::Directory(directory) = &*self.backend else {
            return Ok(());
        };
        let synced = directory.sync(folder).await;
        synced.map_err(|error| self.failed("sync", folder, &error))
    }

    /// Removes the remains of killed writes. No other command may be writing.
    pub(crate) async fn sweep(&self) -> Result<(), Error> {
        let Backend::Directory(directory) = &*self.backend else {
            return Ok(());
        };
        for folder in [names::MANIFESTS, names::SEGMENTS, names::GROUPS] {
            let swept = directory.sweep(folder).await;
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

/// The innermost error says what is wrong, such as a full disk.
fn failure(action: &'static str, place: String, mut error: &dyn std::error::Error) -> Error {
    while let Some(source) = error.source() {
        error = source;
    }
    Error::Store {
        action,
        place,
        cause: error.to_string(),
    }
}

/// For names that two commands must not share.
pub(crate) fn random() -> u32 {
    getrandom::u32().expect("the system has random numbers")
}

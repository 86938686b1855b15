//! A tier in a directory that all nodes share. Its mount may hang, so each call runs on another thread, with a timeout.

use std::{
    io, ops::Range, os::unix::fs::MetadataExt as _, path::Path, sync::Arc, time::UNIX_EPOCH,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use kelda_task::spawn_blocking;
use kelda_tier::{Listed, Store, StoreError};
use tokio::{sync::Semaphore, time::timeout};

use super::{TIMEOUT, failed, files};
use crate::store::sharing::Content;

/// Writes wait for syncs, and must leave threads for the reads.
const WRITES_MAX: usize = 2;
const READS_MAX: usize = 8;

pub(super) struct DirectoryTier {
    root: Arc<Path>,
    writes: Arc<Semaphore>,
    reads: Arc<Semaphore>,
}

impl DirectoryTier {
    pub(super) fn new(root: &Path) -> Self {
        Self {
            root: root.into(),
            writes: Arc::new(Semaphore::new(WRITES_MAX)),
            reads: Arc::new(Semaphore::new(READS_MAX)),
        }
    }

    fn run<T: Send + 'static>(
        &self,
        action: &'static str,
        permits: &Arc<Semaphore>,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'_, Result<T, StoreError>> {
        let (root, permits) = (Arc::clone(&self.root), Arc::clone(permits));
        let working = async move {
            let permit = permits.acquire_owned().await.map_err(io::Error::other)?;
            let task = spawn_blocking(move || {
                // The work keeps it after its caller has given up, so that calls do not pile up behind a hung mount.
                let _permit = permit;
                work(&root)
            });
            task.await.map_err(io::Error::other)?
        };
        Box::pin(async move {
            let ended = timeout(TIMEOUT, working).await;
            let ended: io::Result<T> =
                ended.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
            ended.map_err(|error| failed(action, self.root.display(), error))
        })
    }
}

fn found<T>(read: Result<Option<T>, StoreError>) -> Result<T, StoreError> {
    read?.ok_or(StoreError::NotFound)
}

impl Store for DirectoryTier {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), StoreError>> {
        let name = name.to_owned();
        self.run("write to", &self.writes, move |root| {
            files::put(root, &name, &bytes)
        })
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Range<u64>,
    ) -> BoxFuture<'a, Result<Bytes, StoreError>> {
        let name = name.to_owned();
        let work = move |root: &Path| files::get(root, &name, range);
        self.run("read from", &self.reads, work).map(found).boxed()
    }

    fn size<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<u64, StoreError>> {
        let name = name.to_owned();
        let work = move |root: &Path| files::size(root, &name);
        self.run("read from", &self.reads, work).map(found).boxed()
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Listed>, StoreError>> {
        let (folder, after) = (folder.to_owned(), after.unwrap_or_default().to_owned());
        self.run("list", &self.reads, move |root| {
            files::list(root, &folder, &after, limit)
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<(), StoreError>> {
        let names = names.to_vec();
        self.run("delete in", &self.writes, move |root| {
            files::delete(root, &names)
        })
    }

    fn find_backups(&self) -> BoxFuture<'_, Result<Option<String>, StoreError>> {
        self.run("list", &self.reads, |root| {
            Ok(Content::Backups.near_directory(root))
        })
    }

    /// The roots of two volumes often have the same inode. The number of a device differs from node to node.
    fn identity(&self) -> BoxFuture<'_, Result<String, StoreError>> {
        self.run("open", &self.reads, |root| {
            files::check_mounted(root, "")?;
            let folder = root.metadata()?;
            let created = folder.created().ok();
            let created = created.and_then(|it| it.duration_since(UNIX_EPOCH).ok());
            let nanoseconds = created.unwrap_or_default().as_nanos();
            Ok(format!("{} {nanoseconds}", folder.ino()))
        })
    }
}

//! A tier in a bucket.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use kelda_outbound::Proxies;
use kelda_tier::{Listed, Store, StoreError};
use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

use super::{TIMEOUT, failed};
use crate::{
    store::{
        Service,
        bucket::Bucket,
        s3::{Fault, Kind},
        sharing::Content,
    },
    task,
};

/// After a refusal the settings are read again, since their files may have new keys or certificates. This limits how often.
const REOPEN_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct BucketTier {
    service: Service,
    name: String,
    prefix: String,
    proxies: Proxies,
    opened: Mutex<Option<(Arc<Bucket>, Instant)>>,
}

impl BucketTier {
    pub(super) fn new(service: Service, name: &str, prefix: &str, proxies: &Proxies) -> Self {
        Self {
            service,
            name: name.to_owned(),
            prefix: prefix.to_owned(),
            proxies: proxies.clone(),
            opened: Mutex::default(),
        }
    }

    fn location(&self, prefix: &str) -> String {
        self.service.address(&self.name, prefix)
    }

    async fn bucket(&self) -> Result<Arc<Bucket>, StoreError> {
        let cause = match timeout(TIMEOUT, self.open()).await {
            Ok(Ok(bucket)) => return Ok(bucket),
            Ok(Err(cause)) => cause,
            Err(_) => "timed out while reading the files with its settings".to_owned(),
        };
        Err(failed("open", self.location(&self.prefix), cause))
    }

    async fn open(&self) -> Result<Arc<Bucket>, String> {
        let mut opened = self.opened.lock().await;
        if let Some((bucket, _)) = &*opened {
            return Ok(Arc::clone(bucket));
        }
        let (service, name, prefix) = (self.service, self.name.clone(), self.prefix.clone());
        let proxies = self.proxies.clone();
        let open = move || Bucket::open(service, &name, &prefix, TIMEOUT, &proxies).map(Arc::new);
        let bucket = task::blocking(open).await.map_err(|it| it.to_string())?;
        *opened = Some((Arc::clone(&bucket), Instant::now()));
        Ok(bucket)
    }

    async fn read(&self, name: &str, range: Range<u64>) -> Result<(Bytes, u64), StoreError> {
        let bucket = self.bucket().await?;
        let read = Box::pin(bucket.get_range(name, range)).await;
        read.map_err(|fault| match fault.kind {
            Kind::Missing => StoreError::NotFound,
            Kind::Archived => StoreError::Archived,
            _ => self.failure("read from", name, &fault),
        })
    }

    fn failure(&self, action: &str, name: &str, fault: &Fault) -> StoreError {
        if !matches!(fault.kind, Kind::Passing)
            && let Ok(mut opened) = self.opened.try_lock()
        {
            opened.take_if(|it| it.1.elapsed() >= REOPEN_INTERVAL);
        }
        // A store may repeat the name, which begins with the cluster's id. Without a cluster key, that id admits a node.
        let cause = match name.split_once('/') {
            Some((root, _)) => fault.to_string().replace(root, "CLUSTER"),
            None => fault.to_string(),
        };
        failed(action, self.location(&self.prefix), cause)
    }
}

impl Store for BucketTier {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let bucket = self.bucket().await?;
            let written = Box::pin(bucket.put(name, bytes)).await;
            written.map_err(|fault| self.failure("write to", name, &fault))
        })
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Range<u64>,
    ) -> BoxFuture<'a, Result<Bytes, StoreError>> {
        Box::pin(async move { self.read(name, range).await.map(|it| it.0) })
    }

    /// The response to a HEAD has no body, so it would not tell a missing object from a missing bucket.
    fn size<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<u64, StoreError>> {
        Box::pin(async move { self.read(name, 0..1).await.map(|it| it.1) })
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Listed>, StoreError>> {
        Box::pin(async move {
            let bucket = self.bucket().await?;
            let listed = Box::pin(bucket.list_after(folder, after, limit)).await;
            listed.map_err(|fault| self.failure("list", folder, &fault))
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let bucket = self.bucket().await?;
            let deleted = Box::pin(bucket.delete(names)).await;
            let name = names.first().map_or("", String::as_str);
            deleted.map_err(|fault| self.failure("delete in", name, &fault))
        })
    }

    fn find_backups(&self) -> BoxFuture<'_, Result<Option<String>, StoreError>> {
        Box::pin(async move {
            let bucket = self.bucket().await?;
            match Box::pin(Content::Backups.near_prefix(&bucket)).await {
                Ok(found) => Ok(found.map(|prefix| self.location(&prefix))),
                Err(fault) => Err(self.failure("list", "", &fault)),
            }
        })
    }

    fn identity(&self) -> BoxFuture<'_, Result<String, StoreError>> {
        Box::pin(async move { Ok(self.bucket().await?.server().to_owned()) })
    }
}

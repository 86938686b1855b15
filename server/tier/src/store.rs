//! The calls that a node makes to a bucket or a shared directory.

use std::ops::Range;

use bytes::Bytes;
use futures::future::BoxFuture;

/// Holds objects under names that are relative to its location.
///
/// Each call has a timeout, and may be dropped. A put or a delete that failed or was dropped may still take effect later.
pub trait Store: Send + Sync + 'static {
    /// Writes or replaces an object. It appears whole, and is durable when the call returns.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> BoxFuture<'a, Result<(), StoreError>>;

    /// Returns fewer bytes only if the object ends before the range does.
    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Range<u64>,
    ) -> BoxFuture<'a, Result<Bytes, StoreError>>;

    /// The size of an object that can be read.
    fn size<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<u64, StoreError>>;

    /// The objects at any depth below `folder` whose names sort after `after`, in ascending order. Fewer than `limit` end the
    /// listing. The folder has no final slash.
    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> BoxFuture<'a, Result<Vec<Listed>, StoreError>>;

    /// Succeeds also for objects that are gone.
    fn delete<'a>(&'a self, names: &'a [String]) -> BoxFuture<'a, Result<(), StoreError>>;

    /// The location of backups at, above or below this location, if the store shows any. It takes several requests.
    fn find_backups(&self) -> BoxFuture<'_, Result<Option<String>, StoreError>>;

    /// Tells this store from a copy that has the same location, as on another server or mount. It is not for people.
    fn identity(&self) -> BoxFuture<'_, Result<String, StoreError>>;
}

/// An entry of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// With its folders.
    pub name: String,
    pub bytes: u64,
}

/// Why a call to a [`Store`] failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store works, and does not have the object.
    #[error("the object is missing")]
    NotFound,
    /// The store has the object, but serves it only after an operator has restored it.
    #[error("the object is archived")]
    Archived,
    /// Any other failure, also a missing bucket or mount. The text is for operators: it has the location, but no secret.
    #[error("{0}")]
    Failed(String),
}

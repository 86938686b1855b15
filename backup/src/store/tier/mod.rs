//! A location as the store of a node's tiered topics.
//!
//! A node outlives outages, mounts and keys. So opening does no I/O, and each call finds out for itself whether the store is there.

mod bucket;
mod directory;
mod files;
#[cfg(test)]
mod tests;

use std::{fmt, sync::Arc, time::Duration};

use kelda_outbound::Proxies;
use kelda_tier::{Store, StoreError};

use self::{bucket::BucketTier, directory::DirectoryTier};
use super::Location;

/// A call ends after failures or silence of this length.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The store at a location. This neither touches the location nor looks for credentials.
pub fn open_tier(location: &Location, proxies: &Proxies) -> Arc<dyn Store> {
    match location {
        Location::Directory(root) => Arc::new(DirectoryTier::new(root)),
        Location::Bucket {
            service,
            name,
            prefix,
        } => Arc::new(BucketTier::new(*service, name, prefix, proxies)),
    }
}

fn failed(action: &str, location: impl fmt::Display, cause: impl fmt::Display) -> StoreError {
    StoreError::Failed(format!("cannot {action} {location}: {cause}"))
}

//! Reads the objects of tiered topics (ADR 0062). Nothing here writes to the store, or deletes there.
//!
//! `listing` finds the descriptions in a log, and `uploaded` fills the holes of that log from the objects. A store that fails, or is
//! another one, is an error and never damage: a new cluster would mark its records as lost for good.

mod listing;
mod uploaded;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    sync::Arc,
};

use bytes::Bytes;
use kelda_proto::internal::v1::{CatalogTier, CatalogTopic, TierObject};
use kelda_tier::{Damage, Store, StoreError, names};
pub(crate) use listing::Listing;
use tokio::runtime::{Builder, Runtime};
pub(crate) use uploaded::Uploaded;

use crate::{Error, FileReport};

/// The tier of one cluster. The default has no store, and refuses to go on where one is needed.
#[derive(Default)]
pub struct Tier {
    store: Option<(Arc<dyn Store>, Runtime)>,
    is_skipped: bool,
    has_seen_marker: Cell<bool>,
    /// The problem of each object, by its name.
    damaged: RefCell<BTreeMap<String, String>>,
}

/// Where the objects of one partition are.
pub(crate) struct Folder<'a> {
    tier: &'a Tier,
    topic: String,
    marker: String,
    name: String,
}

impl Tier {
    /// Reads and verifies the objects in this store.
    pub fn new(store: Arc<dyn Store>) -> Result<Self, Error> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Error::TierFailed(error.to_string()))?;
        Ok(Self {
            store: Some((store, runtime)),
            ..Self::default()
        })
    }

    /// Reads no object, and trusts that all are sound.
    pub fn skipped() -> Self {
        Self {
            is_skipped: true,
            ..Self::default()
        }
    }

    /// `None` if the catalog knows of no objects of this topic.
    pub(crate) fn folder(
        &self,
        known: Option<&CatalogTier>,
        topic: &CatalogTopic,
        number: u32,
    ) -> Option<Folder<'_>> {
        let known = known.filter(|it| it.marker != 0 && topic.tier_id != 0)?;
        Some(Folder {
            tier: self,
            topic: topic.name.clone(),
            marker: names::marker(&known.root, &format!("{:016x}", known.marker)),
            name: names::partition(&known.root, topic.tier_id, number),
        })
    }

    /// Fails before any long work if one of these topics needs a store that is not there.
    pub(crate) fn require(
        &self,
        known: Option<&CatalogTier>,
        topics: &[CatalogTopic],
    ) -> Result<(), Error> {
        let known = known.filter(|it| it.is_pinned && !self.is_skipped);
        let folder = topics.iter().find_map(|it| self.folder(known, it, 0));
        folder.map_or(Ok(()), |it| it.find_marker())
    }

    /// Those that were read so far.
    pub(crate) fn damaged_objects(&self) -> Vec<FileReport> {
        let damaged = self.damaged.borrow().clone();
        let report = |(path, problem)| FileReport { path, problem };
        damaged.into_iter().map(report).collect()
    }
}

impl Folder<'_> {
    /// The content of an object; `None` if it is missing or damaged.
    fn read<T>(
        &self,
        object: &TierObject,
        decode: fn(&TierObject, Bytes) -> Result<T, Damage>,
    ) -> Result<Option<T>, Error> {
        let name = names::object(&self.name, object);
        if self.tier.damaged.borrow().contains_key(&name) {
            return Ok(None);
        }
        if !self.tier.has_seen_marker.get() {
            self.find_marker()?;
        }
        let mut problem = "is missing".to_owned();
        // A proxy may have spoilt the first response.
        for _ in 0..2 {
            match self.get(&name, object.bytes)?.map(|it| decode(object, it)) {
                Some(Ok(content)) => return Ok(Some(content)),
                Some(Err(damage)) => problem = format!("is damaged: {damage}"),
                // The whole store may have gone meanwhile.
                None => self.find_marker()?,
            }
        }
        self.tier.damaged.borrow_mut().insert(name, problem);
        Ok(None)
    }

    fn find_marker(&self) -> Result<(), Error> {
        self.get(&self.marker, 1)?.ok_or(Error::OtherTier)?;
        self.tier.has_seen_marker.set(true);
        Ok(())
    }

    fn get(&self, name: &str, bytes: u64) -> Result<Option<Bytes>, Error> {
        let Some((store, runtime)) = &self.tier.store else {
            return Err(Error::NeedsTier(self.topic.clone()));
        };
        // The store may start a timer before its future is polled.
        let _context = runtime.enter();
        match runtime.block_on(store.get(name, 0..bytes)) {
            Ok(content) => Ok(Some(content)),
            Err(StoreError::NotFound) => Ok(None),
            Err(error) => Err(Error::TierFailed(error.to_string())),
        }
    }
}

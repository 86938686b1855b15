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
pub(crate) use listing::{Listing, Newer};
use tokio::runtime::{Builder, Runtime};
pub(crate) use uploaded::Uploaded;

use crate::{Error, FileReport};

/// A node that fails while it proposes a marker may leave a further one.
const MARKERS_MAX: usize = 1000;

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
#[derive(Clone)]
pub(crate) struct Folder<'a> {
    pub(crate) tier: &'a Tier,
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

    /// Reads only the objects that it needs to describe the others, and trusts that those are sound.
    #[must_use]
    pub fn unverified(self) -> Self {
        Self {
            is_skipped: true,
            ..self
        }
    }

    /// Makes requests to the store. Without one, the result is empty.
    pub(crate) fn run<T: Default>(
        &self,
        work: impl AsyncFnOnce(&dyn Store) -> Result<T, StoreError>,
    ) -> Result<T, Error> {
        let Some((store, runtime)) = &self.store else {
            return Ok(T::default());
        };
        let result = runtime.block_on(async { work(&**store).await });
        result.map_err(|error| Error::TierFailed(error.to_string()))
    }

    /// The markers in the folder of a cluster.
    pub(crate) fn markers(&self, root: &str) -> Result<Vec<u64>, Error> {
        if root.is_empty() {
            return Ok(Vec::new());
        }
        let prefix = names::marker(root, "");
        let listed = self.run(async |it| it.list(root, Some(&prefix), MARKERS_MAX).await)?;
        let ids = listed.iter().filter_map(|it| it.name.strip_prefix(&prefix));
        Ok(Vec::from_iter(
            ids.filter_map(|it| u64::from_str_radix(it, 16).ok()),
        ))
    }

    /// The folders of the clusters that use the store.
    pub(crate) fn roots(&self) -> Result<Vec<String>, Error> {
        let (mut roots, mut after) = (Vec::new(), None::<String>);
        while let Some(next) = self
            .run(async |it| it.list("", after.as_deref(), 1).await)?
            .pop()
        {
            // This sorts after the names in that folder.
            let folder = next.name.split_once('/').map(|it| it.0.to_owned());
            let end = folder.as_ref().map(|it| format!("{it}/~"));
            after = end.max(Some(next.name));
            if let Some(root) = folder.filter(|it| roots.last() != Some(it))
                && !self.markers(&root)?.is_empty()
            {
                roots.push(root);
            }
        }
        Ok(roots)
    }

    pub(crate) fn note_damaged(&self, names: impl IntoIterator<Item = String>) {
        let problems = names.into_iter().map(|it| (it, "is damaged".to_owned()));
        self.damaged.borrow_mut().extend(problems);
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

//! Finds topics in the directory, and waits while this node may be behind the catalog.
//!
//! A client may demand a topic by its id. Once a topic was deleted and created again, offsets and sequences of the old one mean
//! nothing: whoever goes on with them must not reach the new one.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::{CatalogGroup, CatalogView, Groups};
use kelda_machine::topic_config::Effective;
use kelda_proto::{GROUPS_TOPIC, v1::ErrorReason};
use kelda_types::{PartitionNumber, TopicId};
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};

use super::{Directory, Known};
use crate::{
    Error, TableError, catalog, directory::TopicHandle, timing::CATCH_UP_TIMEOUT,
    validation::cache::SchemaCache,
};

/// How long after its start a node holds calls for records until it has the newest catalog: others find it within a second.
const START_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a topic may take to be opened that was just created.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// This node's view of the topics.
pub(crate) struct TopicLookup {
    directory: watch::Receiver<Arc<Directory>>,
    catalog: CatalogGroup,
    raft_groups: Groups,
    /// Whether a current leader has confirmed the catalog here. Until then, the directory may lack the newest topics.
    is_current: AtomicBool,
    started: Instant,
    schemas: SchemaCache,
}

impl TopicLookup {
    pub(crate) fn new(
        directory: watch::Receiver<Arc<Directory>>,
        catalog: CatalogGroup,
        raft_groups: Groups,
        is_current: bool,
        budgets: &crate::Budgets,
    ) -> Self {
        Self {
            directory,
            catalog,
            raft_groups,
            is_current: AtomicBool::new(is_current),
            started: Instant::now(),
            schemas: SchemaCache::new(budgets.schema_cache_bytes),
        }
    }

    pub(crate) fn directory(&self) -> Known {
        Known {
            is_whole: self.is_current.load(Ordering::Relaxed),
            directory: self.directory.borrow().clone(),
        }
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Directory>> {
        self.directory.clone()
    }

    /// The catalog may be ahead of the directory.
    pub(crate) fn catalog(&self) -> CatalogView {
        self.catalog.view()
    }

    /// The compiled schemas of the topics.
    pub(crate) fn schemas(&self) -> &SchemaCache {
        &self.schemas
    }

    /// From now on, a topic that the directory lacks does not exist.
    pub(crate) fn mark_current(&self) {
        self.is_current.store(true, Ordering::Relaxed);
    }

    /// The topic of a name, once it is open; only the one of this id, if the client demands one.
    pub(crate) async fn find_topic(
        &self,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<Arc<TopicHandle>, Error> {
        match self.find(name, id).await {
            Ok(found) if found.topic.is_restoring() => self.find_restored(name, id).await,
            Ok(found) if !found.topic.takes_records() => Err(Error::own_topic("topic")),
            Err(Error::UnknownTopic { .. }) if name == GROUPS_TOPIC => {
                Err(Error::own_topic("topic"))
            }
            found => found.map_err(Error::needs_topic),
        }
    }

    /// As [`TopicLookup::find_topic`], but it does not catch up for an unknown name, since one request may have thousands.
    pub(crate) async fn find_known_topic(&self, name: &str) -> Result<Arc<TopicHandle>, Error> {
        match self.directory().topic(name).err() {
            Some(Error::UnknownTopic { .. }) if name == GROUPS_TOPIC => {
                Err(Error::own_topic("topic"))
            }
            Some(unknown @ Error::UnknownTopic { .. }) => Err(unknown.needs_topic()),
            _ => self.find_topic(name, None).await,
        }
    }

    /// As [`TopicLookup::find_topic`], for a topic that must have a key index.
    pub(crate) async fn find_indexed(
        &self,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<Arc<TopicHandle>, Error> {
        let found = self.find_with(name, id, |it| it.key_index).await?;
        found.ok_or_else(|| TableError::IndexDisabled { topic: name.into() }.into())
    }

    /// The topic, if it has a setting. The client may have just turned that on at another node.
    pub(crate) async fn find_with(
        &self,
        name: &str,
        id: Option<TopicId>,
        has: fn(&Effective) -> bool,
    ) -> Result<Option<Arc<TopicHandle>>, Error> {
        let topic = self.find_topic(name, id).await?;
        if has(&topic.config) {
            return Ok(Some(topic));
        }
        self.catch_up_soon().await?;
        Ok(Some(self.find_topic(name, id).await?).filter(|it| has(&it.config)))
    }

    /// Another node may have told the client that the restore is finished.
    fn find_restored<'a>(
        &'a self,
        name: &'a str,
        id: Option<TopicId>,
    ) -> BoxFuture<'a, Result<Arc<TopicHandle>, Error>> {
        Box::pin(async move {
            self.catch_up_soon().await?;
            let found = self.find(name, id).await?;
            if found.topic.is_restoring() {
                return Err(Error::TopicRestoring {
                    topic: name.to_owned(),
                });
            }
            Ok(found)
        })
    }

    /// As [`TopicLookup::catch_up`], but it gives up after a moment.
    pub(crate) async fn catch_up_soon(&self) -> Result<(), Error> {
        timeout(CATCH_UP_TIMEOUT, self.catch_up())
            .await
            .map_err(|_| Error::NotReady)
    }

    /// Fails unless all nodes know this version of the protocol.
    pub(crate) async fn require_protocol(&self, protocol: u32) -> Result<(), Error> {
        let is_behind = || self.catalog().protocol() < protocol;
        if is_behind() {
            self.catch_up_soon().await?;
        }
        if is_behind() {
            return Err(Error::NotUpgraded { protocol });
        }
        Ok(())
    }

    /// As [`TopicLookup::find_topic`], also for a topic that is being restored or has no records.
    pub(crate) async fn find(
        &self,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<Arc<TopicHandle>, Error> {
        if !self.is_current.load(Ordering::Relaxed) {
            // The topic may have been deleted while this node was down. If nobody can say, it serves what it has.
            let until = self.started + START_TIMEOUT;
            if Instant::now() < until {
                let _ = timeout_at(until, self.catch_up()).boxed().await;
            }
        }
        let found = self.find_in_any_state(name, id).await?;
        if !found.topic.unopened {
            return Ok(found);
        }
        self.opened(name).boxed().await;
        let directory = self.directory();
        let found = directory.topic(name)?;
        match id {
            Some(id) if id != found.topic.id => Err(found.replaces(id)),
            // What is written to it could be gone with it.
            _ if found.topic.unopened => Err(Error::NoLeader {
                topic: name.to_owned(),
                partition: PartitionNumber(0),
            }),
            _ => Ok(Arc::clone(found)),
        }
    }

    /// As [`TopicLookup::find`], also for a topic that is not open yet.
    ///
    /// Another node may have told the client of a topic that this one has not heard of, so it catches up before it denies one.
    pub(crate) async fn find_in_any_state(
        &self,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<Arc<TopicHandle>, Error> {
        let found = self.directory().topic_of(name, id).cloned();
        match (&found, id) {
            (Err(Error::UnknownTopic { .. }), _) | (Err(Error::NotReady), Some(_)) => {}
            _ => return found,
        }
        self.catch_up_soon().boxed().await?;
        let directory = self.directory();
        let found = directory.topic(name)?;
        match id {
            Some(id) if id != found.topic.id => Err(found.replaces(id)),
            _ => Ok(Arc::clone(found)),
        }
    }

    /// Waits, not for ever, until a topic is open or gone, as this node has heard.
    async fn opened(&self, name: &str) {
        let mut directory = self.watch();
        let is_unopened = |it: &Arc<TopicHandle>| it.topic.unopened;
        let opened = directory.wait_for(|it| !it.topic(name).is_ok_and(is_unopened));
        // The caller checks the outcome.
        let _ = timeout(OPEN_TIMEOUT, opened).await;
    }

    /// Waits until this node has carried out all changes of the catalog that were acknowledged before.
    pub(crate) fn catch_up(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let version = catalog::newest_version(&self.catalog, &self.raft_groups).await;
            let mut directory = self.watch();
            // It ends with an error only when the follower has, as the broker then does.
            let _ = directory.wait_for(|it| it.version >= version).await;
        })
    }
}

/// What a client hears that demanded no id, if the topic was replaced on the way: it may repeat the call, and then means
/// the new one.
pub(crate) fn undemanded(error: Error) -> Error {
    match error.reason() {
        ErrorReason::TopicReplaced => Error::NotReady,
        _ => error,
    }
}

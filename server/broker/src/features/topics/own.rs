//! The broker's topics of tables. Each is created when it is first needed, so a cluster without consumer groups or transactions
//! pays nothing for them.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_machine::catalog::{Topic, TopicRange};
use kelda_proto::{
    CLAIMS_TOPIC, DEAD_LETTER_SUFFIX, GROUPS_TOPIC, TRANSACTIONS_TOPIC, internal::v1::MachineKind,
    v1::UpdateTopicRequest,
};
use kelda_types::access::AUDIT_TOPIC;
use tokio::time::{Duration, sleep, timeout};

use crate::{Error, Proof, TopicAdmin, directory::lookup::TopicLookup, timing::CATCH_UP_TIMEOUT};

/// A name or a key decides its partition, so this never changes.
pub(crate) const PARTITIONS: u32 = 16;
/// Pause after a change of the topic has failed.
const RETRY: Duration = Duration::from_secs(30);

/// Creates the topic, and keeps it replicated.
pub(crate) struct TableTopic {
    name: &'static str,
    lookup: Arc<TopicLookup>,
    topics: Arc<TopicAdmin>,
    /// Only one call creates the topic.
    creating: tokio::sync::Mutex<()>,
}

impl TableTopic {
    pub(crate) fn new(
        name: &'static str,
        lookup: Arc<TopicLookup>,
        topics: Arc<TopicAdmin>,
    ) -> Self {
        Self {
            name,
            creating: tokio::sync::Mutex::default(),
            lookup,
            topics,
        }
    }

    /// Whether the topic exists; with `create` it does afterwards.
    pub(crate) async fn exists(&self, create: bool) -> Result<bool, Error> {
        // The first release let users create a topic named `__groups`.
        let catalog = self.lookup.catalog();
        if catalog.topic(self.name).is_some_and(Topic::has_records) {
            let rule = format!(
                "cannot be used while {GROUPS_TOPIC} is a topic of records: copy them, and delete it"
            );
            return if create {
                Err(Error::invalid("group", &rule))
            } else {
                Ok(false)
            };
        }
        drop(catalog);
        let is_open = || {
            self.lookup
                .directory()
                .topic(self.name)
                .is_ok_and(|it| !it.topic.unopened)
        };
        if is_open() {
            return Ok(true);
        }
        if !create {
            let caught_up = timeout(CATCH_UP_TIMEOUT, self.lookup.catch_up()).await;
            return caught_up.map(|()| is_open()).map_err(|_| Error::NotReady);
        }
        let _alone = self.creating.lock().await;
        if !is_open() {
            let count = PARTITIONS.cast_signed();
            match self
                .topics
                .create_own(self.name, count, MachineKind::Table)
                .boxed()
                .await
            {
                // Another node was first, and may have had to take it back.
                Ok(()) | Err(Error::TopicExists { .. } | Error::UnknownTopic { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        is_open().then_some(true).ok_or(Error::NotReady)
    }

    /// Gives all such topics, dead letters and the audit log more replicas when a cluster grows to three nodes: nobody has chosen to have only
    /// one. An operator may lower the number again, to shrink the cluster. Every node that sees the growth asks for the same change.
    pub(crate) async fn replicate(self: Arc<Self>) {
        let mut directory = self.lookup.watch();
        for name in self.lacking_replicas() {
            let what = match name.as_str() {
                AUDIT_TOPIC => "the audit log has",
                CLAIMS_TOPIC => "the claims of idempotency keys have",
                TRANSACTIONS_TOPIC => "transactions have",
                _ => "consumer groups have",
            };
            tracing::warn!("{what} only one replica: raise the replication factor of {name}");
        }
        // The topics count, too: the cluster may grow while one is created.
        let wanted = || {
            [GROUPS_TOPIC, AUDIT_TOPIC, CLAIMS_TOPIC, TRANSACTIONS_TOPIC].map(|name| {
                let exists = self.lookup.catalog().topic(name).is_some();
                exists.then(|| self.topics.default_replication_factor())
            })
        };
        let mut settled = wanted();
        while directory.changed().await.is_ok() {
            let before = std::mem::replace(&mut settled, wanted());
            while settled > before && !self.add_replicas().await {
                sleep(RETRY).await;
            }
        }
    }

    /// Returns whether all topics have taken the change.
    async fn add_replicas(&self) -> bool {
        let mut is_done = true;
        for name in self.lacking_replicas() {
            let change = UpdateTopicRequest {
                name,
                replication_factor: self.topics.default_replication_factor(),
                ..Default::default()
            };
            if let Err(error) = self
                .topics
                .update_topic(&Proof::own(&change.name), change)
                .await
            {
                tracing::warn!(%error, "cannot give consumer groups more replicas yet");
                is_done = false;
            }
        }
        is_done
    }

    /// The topics of the broker that have fewer replicas than a new one would get.
    fn lacking_replicas(&self) -> Vec<String> {
        let (catalog, wanted) = (
            self.lookup.catalog(),
            self.topics.default_replication_factor(),
        );
        let all = catalog.topics_from(TopicRange {
            prefix: "",
            after: "",
        });
        let own = all.filter(|it| {
            !it.has_records()
                || [AUDIT_TOPIC, CLAIMS_TOPIC].contains(&it.name.as_str())
                || it.name.ends_with(DEAD_LETTER_SUFFIX)
        });
        own.filter(|it| it.replication_factor.cast_signed() < wanted)
            .map(|it| it.name.clone())
            .collect()
    }
}

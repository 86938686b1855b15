//! Sets, lists and deletes quotas, and keeps this node's shares of them in its limiter. `throttle.rs` and `appends.rs` apply them.

mod appends;
mod throttle;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kelda_admission::Limiter;
use kelda_consensus::{CatalogGroup, ChangeError};
use kelda_machine::{
    catalog::{Catalog, Rejection},
    topic_config::validate_name,
};
use kelda_proto::{internal::v1::catalog_command::Command, v1};
use kelda_telemetry::Metrics;
use kelda_types::{
    lock::Locked as _,
    quota::{Key, Quota, Subject},
};

use super::Error;
use crate::{Proof, catalog, may, readiness::Readiness};

pub use throttle::{Cost, Throttle, Throttled};

/// The quotas of a node.
pub struct Quotas {
    catalog: CatalogGroup,
    readiness: Arc<Readiness>,
    metrics: Arc<Metrics>,
    /// From its configuration. They count where the catalog has none with the same key.
    defaults: Vec<Quota>,
    /// Callers have these spellings in their principals, so a quota with another would hold for nobody.
    oidc_issuers: Vec<String>,
    limiter: Arc<Limiter>,
    /// The last version of the catalog that the limiter has followed, and its rates.
    applied: Mutex<(u64, Vec<(Key, f64)>)>,
}

impl Quotas {
    pub(super) fn new(
        mut defaults: Vec<Quota>,
        oidc_issuers: Vec<String>,
        catalog: CatalogGroup,
        readiness: Arc<Readiness>,
        metrics: Arc<Metrics>,
    ) -> Self {
        for quota in &mut defaults {
            quota.key = quota.key.with_issuers(&oidc_issuers);
        }
        let quotas = Self {
            catalog,
            readiness,
            metrics,
            defaults,
            oidc_issuers,
            limiter: Arc::default(),
            applied: Mutex::default(),
        };
        quotas.apply(&quotas.catalog.view());
        quotas
    }

    fn in_force(&self, catalog: &Catalog) -> BTreeMap<Key, v1::QuotaInfo> {
        let nodes = catalog.present_nodes().count().max(1);
        let defaults = self.defaults.iter().map(|quota| (quota.clone(), true));
        let all = defaults.chain(catalog.quotas().map(|quota| (quota, false)));
        let mut in_force = BTreeMap::new();
        for (quota, from_configuration) in all {
            let shares = if quota.key.subject == Subject::Node {
                1
            } else {
                nodes
            };
            let info = v1::QuotaInfo {
                quota: Some((&quota).into()),
                node_per_second: quota.per_second as f64 / shares as f64,
                from_configuration,
            };
            in_force.insert(quota.key, info);
        }
        in_force
    }

    fn apply(&self, catalog: &Catalog) {
        let in_force = self.in_force(catalog).into_iter();
        let rates = in_force.map(|(key, info)| (key, info.node_per_second));
        let rates: Vec<_> = rates.collect();
        let mut applied = self.applied.locked();
        let (version, before) = &*applied;
        if catalog.version() < *version {
            return;
        }
        // Most changes of the catalog leave the rates alone, and all clients wait while they are replaced.
        if rates != *before {
            self.limiter.set_rates(rates.clone());
        }
        *applied = (catalog.version(), rates);
    }

    /// The client stack counts requests with this limiter.
    pub fn limiter(&self) -> &Arc<Limiter> {
        &self.limiter
    }

    /// The quotas in force on this node, in ascending order of key.
    pub fn list(&self, proof: &Proof<may::DescribeCluster>) -> Vec<v1::QuotaInfo> {
        let in_force = self.in_force(&self.catalog.view());
        let visible = proof.visibility();
        let shown = in_force
            .into_iter()
            .filter(|(key, _)| visible.has_quota(&key.into()));
        shown.map(|(_, info)| info).collect()
    }

    /// Sets a quota for the cluster.
    pub async fn set(
        &self,
        proof: &Proof<may::ManageCluster>,
        quota: &v1::Quota,
    ) -> Result<(), Error> {
        let mut quota = Quota::try_from(quota)
            .map_err(|it| Error::invalid(format!("quota.{}", it.field), it.rule))?;
        let typed = quota.key;
        quota.key = typed.with_issuers(&self.oidc_issuers);
        let command = Command::SetQuota((&quota).into());
        self.change_quotas(proof, &quota.key, "quota.key.name", command)
            .await?;
        // A quota that was stored under the typed spelling would stay in the list, with its old rate.
        if typed != quota.key && self.is_stored(&typed) {
            self.delete(proof, &(&typed).into()).await?;
        }
        Ok(())
    }

    /// Deletes a quota of the cluster, if it is there.
    pub async fn delete(
        &self,
        proof: &Proof<may::ManageCluster>,
        key: &v1::QuotaKey,
    ) -> Result<(), Error> {
        let mut key = Key::try_from(key).map_err(|it| Error::invalid(it.field, it.rule))?;
        // A stored quota may spell its issuer otherwise than the node's settings do now.
        if !self.is_stored(&key) {
            key = key.with_issuers(&self.oidc_issuers);
        }
        let command = Command::DeleteQuota((&key).into());
        self.change_quotas(proof, &key, "key.name", command).await
    }

    fn is_stored(&self, key: &Key) -> bool {
        self.catalog.view().quotas().any(|it| it.key == *key)
    }

    async fn change_quotas(
        &self,
        proof: &Proof<may::ManageCluster>,
        key: &Key,
        name_field: &str,
        command: Command,
    ) -> Result<(), Error> {
        self.readiness.check()?;
        if let Subject::Topic(Some(topic)) = &key.subject {
            proof.and::<may::Describe>(topic).await?;
            validate_name(topic).map_err(|rule| Error::invalid(name_field, rule))?;
        }
        let changed = catalog::commit(&self.catalog, command).await;
        let changed = changed.map_err(|error| match (error, &key.subject) {
            (ChangeError::Rejected(Rejection::UnknownTopic), Subject::Topic(Some(topic))) => {
                Error::unknown_topic(topic)
            }
            (ChangeError::Rejected(Rejection::LimitReached { limit }), _) => {
                Error::TooManyQuotas { limit }
            }
            (error, _) => error.into(),
        })?;
        catalog::wait_for_version(&self.catalog, changed.version).await?;
        // So that it holds for the caller's next call.
        self.apply(&self.catalog.view());
        Ok(())
    }

    /// Follows the catalog with the limiter, and with the metrics of topics.
    pub(super) async fn follow_catalog(self: Arc<Self>) {
        let mut changes = self.catalog.watch();
        loop {
            let catalog = changes.borrow_and_update().clone();
            self.apply(&catalog);
            let topics = self.metrics.topics();
            topics.retain(|topic| catalog.topic(topic).is_some());
            drop(catalog);
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

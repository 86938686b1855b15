//! Finds the consumer groups whose filters a change of a schema would break.
//!
//! The coordinators list their consumer groups a page at a time, and this node compiles the filters. So the memory of a search does
//! not grow with the number of consumer groups, and its work ends with its time.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::join_all};
use kelda_admission::Client;
use kelda_cel::{Harm, SchemaChange};
use kelda_proto::v1::{SchemaDependent, SchemaDependents};
use kelda_types::lock::Locked as _;
use sha2::{Digest as _, Sha256};
use tokio::time::timeout;

use crate::{
    ConsumerGroups, Error, SchemaError, Visibility,
    blocking::{Abandoned, Decompression},
    consumer_groups::filters::GroupFilter,
};

/// Longer than the election of a coordinator usually takes.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const LISTED_MAX: usize = 100;
/// Verdicts that a search remembers, since many consumer groups tend to have the same filter.
const VERDICTS_MAX: usize = 1000;
const BACKLOG: &str = "it would read the topic's earlier records as protobuf, so let the consumer group catch up first";

/// One search for one caller.
pub(super) struct Search<'a> {
    pub(super) groups: &'a ConsumerGroups,
    pub(super) work: &'a Decompression,
    pub(super) client: &'a Client,
    pub(super) visible: Visibility,
    pub(super) topic: &'a str,
    pub(super) change: &'a SchemaChange,
    /// The change drops all versions. Released programs do that once their members have left, and cannot force it, so only a
    /// consumer group that is in use stands in its way.
    pub(super) drops_versions: bool,
    /// A queue is in use also without members, since workers may poll it.
    pub(super) protects_queues: bool,
}

#[derive(Default)]
struct Findings {
    listed: BTreeMap<String, SchemaDependent>,
    other_count: i32,
    is_in_use: bool,
    /// By the hash of the filter.
    verdicts: HashMap<[u8; 32], Option<Harm>>,
}

struct Outcome {
    dependents: SchemaDependents,
    /// Whether one of them is in use.
    is_in_use: bool,
    /// Whether it may have missed one that can run. Those in a damaged table cannot, and would block every change.
    may_have_more: bool,
}

type Shared = Arc<Mutex<Findings>>;

impl Search<'_> {
    /// Refuses the change unless it is known to break no filter.
    pub(super) async fn require_none(&self) -> Result<(), Error> {
        let outcome = self.run(true).await;
        let (topic, dependents) = (self.topic.to_owned(), outcome.dependents);
        let has_any = !dependents.groups.is_empty() || dependents.other_count > 0;
        if outcome.is_in_use || (has_any && !self.drops_versions) {
            return Err(SchemaError::InUse { topic, dependents }.into());
        }
        if outcome.may_have_more {
            return Err(SchemaError::Unchecked { topic }.into());
        }
        Ok(())
    }

    /// The consumer groups that it finds in its time. Those that only have a backlog count if it `heeds_backlog`.
    pub(super) async fn list(&self, heeds_backlog: bool) -> SchemaDependents {
        self.run(heeds_backlog).await.dependents
    }

    async fn run(&self, heeds_backlog: bool) -> Outcome {
        let findings = Shared::default();
        let searching = async {
            let tables = self.groups.tables().await.ok()?;
            let searches = tables.map(|it| self.search(it, heeds_backlog, &findings).boxed());
            let outcomes = join_all(searches).await.into_iter();
            Some(Vec::from_iter(outcomes.filter_map(Result::err)))
        };
        let errors = timeout(SEARCH_TIMEOUT, searching.boxed()).await;
        let errors = errors.ok().flatten();
        let found = std::mem::take(&mut *findings.locked());
        let dependents = SchemaDependents {
            groups: found.listed.into_values().collect(),
            other_count: found.other_count,
            incomplete: errors.as_ref().is_none_or(|it| !it.is_empty()),
        };
        Outcome {
            dependents,
            is_in_use: found.is_in_use,
            may_have_more: errors.is_none_or(|it| !it.iter().all(Error::is_corrupt)),
        }
    }

    async fn search(
        &self,
        table: i32,
        heeds_backlog: bool,
        findings: &Shared,
    ) -> Result<(), Error> {
        let mut token = String::new();
        loop {
            let listing = self
                .groups
                .filters_on(self.topic, &self.visible, table, token);
            let (filters, next) = listing.await?;
            for (filter, harm) in self.judge(filters, findings).await? {
                let (cause, needs_lag) = match harm {
                    Harm::Breaks(cause) => (cause, false),
                    Harm::MisreadsBacklog if heeds_backlog => (BACKLOG.to_owned(), true),
                    Harm::MisreadsBacklog => continue,
                };
                if needs_lag || filter.has_unknown_topics {
                    let positions = self.groups.positions_in(&filter.group, self.topic).await?;
                    if !positions.iter().any(|it| !needs_lag || it.lag_records > 0) {
                        continue;
                    }
                }
                let is_in_use = filter.has_members || (filter.is_queue && self.protects_queues);
                findings.locked().add(filter, cause, is_in_use);
            }
            if next.is_empty() {
                return Ok(());
            }
            token = next;
            // A coordinator on this node never makes it wait.
            tokio::task::yield_now().await;
        }
    }

    async fn judge(
        &self,
        filters: Vec<GroupFilter>,
        findings: &Shared,
    ) -> Result<Vec<(GroupFilter, Harm)>, Error> {
        let mut harmed = Vec::new();
        if filters.is_empty() {
            return Ok(harmed);
        }
        let (change, findings) = (self.change.clone(), Arc::clone(findings));
        let judge = move |abandoned: &Abandoned| {
            for filter in filters {
                abandoned.check()?;
                let hash: [u8; 32] = Sha256::digest(&filter.text).into();
                let known = findings.locked().verdicts.get(&hash).cloned();
                let harm = known.unwrap_or_else(|| change.harm(&filter.text));
                let verdicts = &mut findings.locked().verdicts;
                if verdicts.len() < VERDICTS_MAX {
                    verdicts.insert(hash, harm.clone());
                }
                harmed.extend(harm.map(|it| (filter, it)));
            }
            Ok(harmed)
        };
        self.work.run_in_steps(self.client, judge).await
    }
}

impl Findings {
    fn add(&mut self, found: GroupFilter, cause: String, is_in_use: bool) {
        self.is_in_use |= is_in_use;
        let Some(filter) = found.shown else {
            self.other_count += 1;
            return;
        };
        let dependent = SchemaDependent {
            group: found.group.clone(),
            // It quotes the filter.
            cause: if filter == found.text {
                cause
            } else {
                String::new()
            },
            filter,
        };
        self.listed.insert(found.group, dependent);
        if self.listed.len() > LISTED_MAX {
            self.listed.pop_last();
            self.other_count += 1;
        }
    }
}

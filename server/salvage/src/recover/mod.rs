//! Makes a new cluster of one node from the directories that are left of an old one (ADR 0039).
//!
//! `replicas` chooses the log of each Raft group. `topics`, `partition` and `groups` turn these logs into a catalog, records and
//! consumer groups, as a restore would. All is read twice: once for the [`Plan`], and once to write it. Start reading at [`Recovery`].

mod destination;
mod groups;
mod partition;
mod plan;
mod replicas;
mod topics;

use std::path::{Path, PathBuf};

use kelda_machine::succession::successor_id;
use kelda_proto::{
    TRANSACTIONS_TOPIC,
    internal::v1::{CatalogTopic, MachineKind},
};
use kelda_storage::{OpenError, Writers, read_marker, retire};
pub use plan::{DirectoryPlan, GroupsPlan, Origin, PartitionPlan, Plan, Rewind, Risk};
use topics::Topics;

use crate::{
    Error, Source, Tier, TransactionsReport,
    homes::Home,
    target::{Target, random},
};

/// For a node whose files have lost its name.
const DEFAULT_NAME: &str = "node1";

/// The directories of stopped nodes of one cluster. No node can start on them while this is open.
pub struct Recovery {
    sources: Vec<Source>,
    cluster_id: String,
    node_name: String,
    topics: Topics,
    tier: Tier,
}

impl Recovery {
    /// Opens the data directories of each node. Without `node_name`, the new node has the name of the first.
    ///
    /// # Errors
    /// If a node runs on one of them, or they are not of one cluster.
    pub fn open(
        nodes: &[Vec<PathBuf>],
        node_name: Option<String>,
        tier: Tier,
        now_ms: i64,
    ) -> Result<Self, Error> {
        let sources = nodes.iter().filter_map(|dirs| dirs.split_first());
        let sources = sources.map(|(first, more)| open_node(first, more));
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        let mut members = sources.iter().filter_map(|it| Some((it, cluster_of(it)?)));
        let (first, cluster_id) = members.next().ok_or(Error::NoCluster)?;
        if let Some((other, _)) = members.find(|(_, id)| *id != cluster_id) {
            return Err(Error::TwoClusters(
                first.dirs[0].clone(),
                other.dirs[0].clone(),
            ));
        }
        let node_name = node_name.unwrap_or_else(|| first.node_name.clone());
        let topics = Topics::choose(&sources, now_ms)?;
        tier.require(Some(topics.new.tier()), &topics.old)?;
        Ok(Self {
            topics,
            tier,
            sources,
            cluster_id,
            node_name,
        })
    }

    /// Fails if [`Recovery::write`] would refuse `dir` for its files. Changes nothing.
    pub fn check_target(dir: &Path) -> Result<(), Error> {
        destination::leftovers(dir).map(drop)
    }

    /// Verifies all that the new cluster would have. Calls `progress` with the bytes of each batch.
    pub fn plan(&self, progress: &mut dyn FnMut(u64)) -> Result<Plan, Error> {
        self.read(None, progress)
    }

    /// Writes the new cluster into `dir`, in place of an unfinished attempt.
    ///
    /// # Errors
    /// If the result would differ from the plan, or cannot be written. No node starts on what a failure leaves there.
    pub fn write(
        &self,
        plan: &Plan,
        dir: &Path,
        progress: &mut dyn FnMut(u64),
    ) -> Result<(), Error> {
        let _lock = destination::prepare(dir, &self.sources, plan.needed_bytes)?;
        let cluster_id = successor_id(&self.cluster_id, random(dir)?);
        let target = Target::found(dir, cluster_id, &self.node_name, destination::UNFINISHED)?;
        let written = self.read(Some(&target), progress)?;
        if written.partitions != plan.partitions || written.consumer_groups != plan.consumer_groups
        {
            return Err(Error::Unsteady);
        }
        target.finish()
    }

    /// Lets no node start on the old directories. Returns the errors of those that cannot be marked, such as read-only snapshots.
    pub fn fence(&self) -> Vec<OpenError> {
        let mark = |source: &Source| {
            let dir = &source.dirs[0];
            let reason = "`kelda cluster recover` has replaced the cluster of this data directory: start on the directory that it wrote, or with a new --data-dir and --seeds to join the new cluster";
            // Whoever takes the fence away must still learn that this is an old copy.
            match read_marker(dir)?.and_then(|it| it.retired) {
                Some(_) => Ok(()),
                None => retire(dir, reason),
            }
        };
        self.sources
            .iter()
            .filter_map(|it| mark(it).err())
            .collect()
    }

    fn read(&self, target: Option<&Target>, progress: &mut dyn FnMut(u64)) -> Result<Plan, Error> {
        let mut plan = Plan {
            node_name: self.node_name.clone(),
            catalog: self.topics.origin.clone(),
            omitted_topics: self.topics.omitted.clone(),
            unnamed_topics: self.topics.unnamed.clone(),
            has_tier: self.topics.old.iter().any(|it| it.tier_id != 0),
            ..Plan::default()
        };
        let mut catalog = self.topics.new.state();
        let (tables, logs): (Vec<_>, Vec<_>) = self
            .topics
            .old
            .iter()
            .partition(|it| it.machine() == MachineKind::Table);
        for topic in logs {
            for (number, placed) in (0..).zip(&topic.partitions) {
                let replicas = self.topics.replicas(&self.sources, topic, placed)?;
                let folder = self.tier.folder(catalog.tier.as_ref(), topic, number);
                plan.partitions.push(PartitionPlan {
                    topic: topic.name.clone(),
                    partition: number,
                    ..partition::recover(replicas, folder, placed, &mut catalog, target, progress)?
                });
            }
        }
        let import = groups::Import::new(&self.topics, &plan.partitions);
        for topic in tables {
            if topic.name == TRANSACTIONS_TOPIC {
                plan.transactions = self.homes(topic, target)?;
                continue;
            }
            for (number, placed) in (0..).zip(&topic.partitions) {
                let replicas = self.topics.replicas(&self.sources, topic, placed)?;
                plan.consumer_groups.push(GroupsPlan {
                    partition: number,
                    ..import.recover(&replicas, placed, target)?
                });
            }
        }
        target.map_or(Ok(()), |it| it.write_catalog(catalog, self.topics.now_ms))?;
        // Some damage shows only when a file is read.
        plan.directories = self.sources.iter().map(DirectoryPlan::of).collect();
        plan.damaged_objects = self.tier.damaged_objects();
        plan.sum_up();
        Ok(plan)
    }

    fn homes(
        &self,
        topic: &CatalogTopic,
        target: Option<&Target>,
    ) -> Result<TransactionsReport, Error> {
        let new_id = |id: u64| {
            let old = self.topics.old.iter().find(|it| it.id == id)?;
            Some(self.topics.new.topic(&old.name)?.id.0)
        };
        let mut incomplete_partitions = Vec::new();
        for (number, placed) in (0..).zip(&topic.partitions) {
            let replicas = self.topics.replicas(&self.sources, topic, placed)?;
            let home = Home::read(replicas.ranked.iter().map(|it| &it.log))?;
            incomplete_partitions.extend((!home.is_whole).then_some(number));
            target.map_or(Ok(()), |it| home.write(it, placed, new_id))?;
        }
        // Nothing shows that the directories are of one moment.
        Ok(TransactionsReport {
            may_tear: true,
            incomplete_partitions,
        })
    }
}

fn open_node(first: &Path, more: &[PathBuf]) -> Result<Source, Error> {
    // Storage would not look at it, and its records would be left out in silence.
    if let Some(other) = more
        .iter()
        .find(|it| matches!(read_marker(it), Ok(Some(_))))
    {
        return Err(Error::NotAFurtherDirectory(other.clone()));
    }
    let writers = Writers {
        count: None,
        more_dirs: more.to_vec(),
    };
    Source::open(first, &writers, DEFAULT_NAME)
}

/// `None` for a node that was still waiting to join.
fn cluster_of(source: &Source) -> Option<String> {
    let stored = Some(source.catalog.cluster_id.clone()).filter(|it| !it.is_empty());
    stored.or_else(|| Some(read_marker(&source.dirs[0]).ok()??.cluster_id))
}

//! Makes a new cluster of one node from the directories that are left of an old one, and from its tier (ADR 0039).
//!
//! `replicas` chooses the log of each Raft group. `topics`, `partition` and `groups` turn these logs into a catalog, records and
//! consumer groups, as a restore would. `inventory` and `adoption` add what only the tier has, and `commits` finishes transactions.
//! All is read twice: once for the [`Plan`], and once to write it. Start reading at [`Recovery`].

mod adoption;
mod commits;
mod destination;
mod groups;
mod inventory;
mod partition;
mod plan;
mod replicas;
mod topics;

use std::path::{Path, PathBuf};

use adoption::Adoption;
use commits::Commits;
use kelda_machine::succession::successor_id;
use kelda_proto::{
    TRANSACTIONS_TOPIC,
    internal::v1::{CatalogTopic, MachineKind},
};
use kelda_storage::{OpenError, Writers, read_marker, retire};
use kelda_types::RaftGroupId;
pub use plan::{
    DirectoryPlan, GroupsPlan, Origin, PartitionPlan, Plan, Rewind, Risk, TornTransaction,
};
use topics::Topics;

use crate::{
    Error, Source, Tier, TransactionsReport,
    homes::Home,
    offsets::Walk,
    target::{Target, random},
};

/// For a node whose files have lost its name.
const DEFAULT_NAME: &str = "node1";

/// The directories of stopped nodes of one cluster. No node can start on them while this is open.
pub struct Recovery {
    sources: Vec<Source>,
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
        Self::of(sources, &cluster_id, node_name, tier, now_ms)
    }

    /// Uses only the tier. `folder` chooses among several clusters there.
    ///
    /// # Errors
    /// If the tier cannot be read, or does not have exactly one cluster that is meant.
    pub fn from_tier(
        tier: Tier,
        folder: Option<&str>,
        node_name: Option<String>,
        now_ms: i64,
    ) -> Result<Self, Error> {
        let mut roots = tier.roots()?;
        roots.retain(|it| folder.is_none_or(|folder| it == folder));
        let [root] = &roots[..] else {
            return Err(Error::NoTierFolder(roots));
        };
        let node_name = node_name.unwrap_or_else(|| DEFAULT_NAME.to_owned());
        Self::of(Vec::new(), root, node_name, tier, now_ms)
    }

    fn of(
        sources: Vec<Source>,
        cluster_id: &str,
        node_name: String,
        tier: Tier,
        now_ms: i64,
    ) -> Result<Self, Error> {
        let topics = Topics::choose(&sources, &tier, cluster_id, now_ms)?;
        tier.require(Some(topics.new.tier()), &topics.old)?;
        Ok(Self {
            topics,
            tier,
            sources,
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
        let cluster_id = successor_id(self.topics.new.cluster_id(), random(dir)?);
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
            topics_without_settings: self.topics.inventory.without_settings.clone(),
            has_tier_conflict: self.topics.inventory.has_conflict,
            has_tier: self.topics.old.iter().any(|it| it.tier_id != 0),
            ..Plan::default()
        };
        let mut catalog = self.topics.new.state();
        let (mut tables, logs): (Vec<_>, Vec<_>) = self
            .topics
            .old
            .iter()
            .partition(|it| it.machine() == MachineKind::Table);
        let mut commits = Commits::default();
        if let Some(at) = tables.iter().position(|it| it.name == TRANSACTIONS_TOPIC) {
            plan.transactions = self.homes(tables.remove(at), &mut commits, target)?;
            self.find_receipts(&logs, &mut commits)?;
        }
        for topic in logs {
            for (number, placed) in (0..).zip(&topic.partitions) {
                let inputs = self.inputs(topic, number, &mut commits)?;
                plan.partitions.push(PartitionPlan {
                    topic: topic.name.clone(),
                    partition: number,
                    ..partition::recover(inputs, placed, &mut catalog, target, progress)?
                });
            }
        }
        let import = groups::Import::new(&self.topics, &plan.partitions);
        for topic in tables {
            for (number, placed) in (0..).zip(&topic.partitions) {
                let replicas = self.topics.replicas(&self.sources, topic, placed)?;
                plan.consumer_groups.push(GroupsPlan {
                    partition: number,
                    ..import.recover(&replicas, placed, &mut commits, target)?
                });
            }
        }
        plan.torn_transactions = commits.finish();
        target.map_or(Ok(()), |it| it.write_catalog(catalog, self.topics.now_ms))?;
        // Some damage shows only when a file is read.
        plan.directories = self.sources.iter().map(DirectoryPlan::of).collect();
        plan.damaged_objects = self.tier.damaged_objects();
        plan.sum_up();
        Ok(plan)
    }

    fn inputs<'a>(
        &'a self,
        topic: &CatalogTopic,
        number: u32,
        commits: &'a mut Commits,
    ) -> Result<partition::Inputs<'a>, Error> {
        let (placed, inventory) = (&topic.partitions[number as usize], &self.topics.inventory);
        let replicas = self.topics.replicas(&self.sources, topic, placed)?;
        let folder = self
            .tier
            .folder(Some(self.topics.new.tier()), topic, number);
        let mut adoption = Adoption::default();
        if let (Some(folder), Some(listed)) = (&folder, inventory.partition(topic, number)) {
            let best = replicas.ranked.first();
            let log = best.map(|it| it.source.remains.log(RaftGroupId(placed.group)));
            let committed_end = partition::committed_end(&replicas)?;
            adoption = Adoption::find(inventory, listed, folder, log.transpose()?, committed_end)?;
        }
        Ok(partition::Inputs {
            replicas,
            folder,
            adoption,
            shares: commits.shares(topic, number),
        })
    }

    fn find_receipts(&self, topics: &[&CatalogTopic], commits: &mut Commits) -> Result<(), Error> {
        for topic in topics {
            for (number, placed) in (0..).zip(&topic.partitions) {
                let replicas = self.topics.replicas(&self.sources, topic, placed)?;
                let walk = replicas.ranked.first().map(|it| Walk::to_end(&it.log));
                if let Some(machine) = walk.transpose()?.and_then(|it| it.machine) {
                    commits.note_receipts(number, &machine);
                }
            }
        }
        Ok(())
    }

    fn homes(
        &self,
        topic: &CatalogTopic,
        commits: &mut Commits,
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
            home.decisions().for_each(|it| commits.note_decision(it));
            target.map_or(Ok(()), |it| home.write(it, placed, new_id))?;
        }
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

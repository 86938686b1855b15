//! `kelda cluster recover`. It needs no broker: the crate `kelda_salvage` does the work.

mod view;

use std::{
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use clap::Args;
use kelda_backup::{Location, open_tier};
use kelda_salvage::{
    Tier,
    recover::{Plan, Recovery},
};
use kelda_server::{
    config::{path, text},
    machine::catalog::validate_node_name,
    telemetry::clock,
};

use crate::{
    commands::{
        confirm::confirmed,
        options::ProxyOption,
        storage::{self, Progress},
    },
    failure::{Exit, Failure},
    output::{OutputOption, shell_word, write_stderr},
    parse::path::directory,
};

/// Make a new cluster from what is left: a survivor's data directory, disk snapshots, or only the tier
///
/// Stop all nodes first. The command shows what each partition may lose, asks, and writes a cluster of one node, which empty
/// nodes then join. Records keep their offsets, and topics get new ids. Once it has succeeded, no node starts on the old
/// directories. With --tier, it adds the topics and records that only the tier has. The exit code is 6 if it has done its work, but something is known to be lost.
///
/// JSON: lost, node_name, needed_bytes, directories, catalog, omitted_topics, unnamed_topics, partitions, consumer_groups,
/// transactions, torn_transactions, has_tier, has_tier_conflict, topics_without_settings, damaged_objects.
#[derive(Debug, Args)]
pub(crate) struct Recover {
    /// Data directory of each old node; join the directories of a node that has several with commas
    #[arg(value_name = "DIRECTORY", required_unless_present = "tier")]
    directories: Vec<PathBuf>,
    /// The new data directory; it must be empty, or not exist
    #[arg(long, value_name = "DIRECTORY", value_parser = directory, required_unless_present = "dry_run")]
    to: Option<PathBuf>,
    /// Name of the new node; by default, that of the first directory's node
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    node_id: Option<String>,
    /// Bucket or directory of the tiered topics, as for `kelda serve`; it is only read
    #[arg(long, value_name = "LOCATION", value_parser = Location::of_tier)]
    tier: Option<Location>,
    /// Without directories: the folder of the cluster, if the tier has several
    #[arg(
        long,
        value_name = "NAME",
        requires = "tier",
        conflicts_with = "directories"
    )]
    tier_folder: Option<String>,
    /// Leave the objects of tiered topics unread, and trust that they are sound
    #[arg(long)]
    skip_tier: bool,
    #[command(flatten)]
    proxy: ProxyOption,
    /// Only show what may be lost
    #[arg(long)]
    dry_run: bool,
    /// Do not ask; a script must give this
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Recover {
    pub(super) fn run(self) -> Result<(), Failure> {
        self.to.as_deref().map_or(Ok(()), Recovery::check_target)?;
        let nodes: Vec<_> = self.directories.iter().map(|it| split(it)).collect();
        let proxies = self.proxy.proxies()?;
        let progress = Progress::start();
        let tier = match &self.tier {
            Some(location) if self.skip_tier && nodes.is_empty() => {
                Tier::new(open_tier(location, &proxies))?.unverified()
            }
            _ if self.skip_tier => Tier::skipped(),
            Some(location) => Tier::new(open_tier(location, &proxies))?,
            None => Tier::default(),
        };
        let (name, now_ms) = (self.node_id.clone(), clock::now_ms());
        let recovery = match nodes.is_empty() {
            true => Recovery::from_tier(tier, self.tier_folder.as_deref(), name, now_ms)?,
            false => Recovery::open(&nodes, name, tier, now_ms)?,
        };
        let plan = recovery.plan(&mut |bytes| progress.add(bytes))?;
        drop(progress);
        self.output.output.print(&plan, view::text)?;
        match &self.to {
            Some(dir) if !self.dry_run => self.ask(dir).and_then(|()| write(&recovery, &plan, dir)),
            _ => Ok(()),
        }
    }

    fn ask(&self, dir: &Path) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(Failure::new(
                Exit::Usage,
                "nothing was changed: add --yes to accept these losses",
            ));
        }
        let question = format!(
            "Write the new cluster to {}, and fence the old one?",
            dir.display()
        );
        match confirmed(&question)? {
            true => Ok(()),
            false => Err(Failure::failed("nothing was changed")),
        }
    }
}

fn write(recovery: &Recovery, plan: &Plan, dir: &Path) -> Result<(), Failure> {
    let progress = Progress::start();
    recovery.write(plan, dir, &mut |bytes| progress.add(bytes))?;
    drop(progress);
    for error in recovery.fence() {
        write_stderr(&format!(
            "warning: an old directory is not fenced, so start no node on it: {error}"
        ));
    }
    let (dir, name) = (shell_word(dir), &plan.node_name);
    write_stderr(&format!(
        "note: start the node with --data-dir {dir} --node-id {name}, and the others with empty directories and --seeds"
    ));
    write_stderr("note: retention is held until you run: kelda topic release --all");
    if plan.has_tier {
        write_stderr(storage::TIER_NOTE);
        write_stderr(
            "note: the new cluster deletes and notes nothing in the tier until you run: kelda cluster adopt-tier",
        );
    }
    if plan.lost {
        let message = format!("{dir} is ready, but lacks the data that the report lists");
        return Err(Failure::new(Exit::Damaged, message));
    }
    Ok(())
}

/// The directories of one node.
fn split(typed: &Path) -> Vec<PathBuf> {
    match typed.to_str() {
        Some(list) if !typed.exists() => {
            let names = text::list(list).into_iter();
            names.map(|it| path::file(it.as_ref())).collect()
        }
        _ => vec![typed.to_owned()],
    }
}

fn node_name(name: &str) -> Result<String, &'static str> {
    validate_node_name(name).map(|()| name.to_owned())
}

//! `kelda storage`: commands on the files of a stopped node. The crate `kelda_salvage` does the work.

mod check;
mod dump;
mod progress;
mod salvage;
mod view;

use std::path::PathBuf;

use clap::{Arg, Args, Subcommand};
use kelda_salvage::{Source, Tier};
use kelda_server::{
    config::{self, CLUSTER_PORT},
    storage::Writers,
};
pub(super) use progress::Progress;
pub(super) use view::{TIER_NOTE, damaged_object, located, range, transactions};

use crate::{commands::broker, failure::Failure};

#[derive(Debug, Subcommand)]
pub(crate) enum Storage {
    Check(check::Check),
    Salvage(salvage::Salvage),
    Dump(dump::Dump),
}

/// The settings of the node. They come first in a command, or its own options would be hidden with them.
#[derive(Debug, Args)]
#[command(mut_args(hide_setting))]
struct NodeOptions {
    #[command(flatten)]
    settings: config::Flags,
    /// TOML file with the settings of the node
    #[arg(long, env = "KELDA_CONFIG", value_name = "FILE", help_heading = None)]
    config: Option<PathBuf>,
    /// Leave the objects of tiered topics unread, and trust that they are sound
    #[arg(long, help_heading = None)]
    skip_tier: bool,
}

impl Storage {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Check(command) => command.run(),
            Self::Salvage(command) => command.run(),
            Self::Dump(command) => command.run(),
        }
    }
}

impl NodeOptions {
    fn open(&mut self) -> Result<Source, Failure> {
        self.settings.set_default("cluster-port", CLUSTER_PORT);
        let config = broker::load(self.config.as_deref(), &self.settings)?;
        let writers = Writers {
            count: (config.storage_writers > 0).then_some(config.storage_writers),
            more_dirs: config.data_dir.iter().skip(1).cloned().collect(),
        };
        let source = Source::open(config.first_dir(), &writers, &config.node_id)?;
        // `--skip-tier` wins, since the location may come from a file or a variable.
        let tier = match config.tier.store {
            _ if self.skip_tier => Tier::skipped(),
            Some(opened) => Tier::new(opened.store)?,
            None => Tier::default(),
        };
        Ok(source.with_tier(tier))
    }
}

impl From<kelda_salvage::Error> for Failure {
    fn from(error: kelda_salvage::Error) -> Self {
        Self::failed(error.to_string())
    }
}

/// The help of `serve` has the other settings.
fn hide_setting(flag: Arg) -> Arg {
    match flag.get_id().as_str() {
        "config" | "skip_tier" => flag,
        "tier" => flag.long_help(None).help(
            "Bucket or directory of the tiered topics, as for `kelda serve`; it is only read",
        ),
        "data_dir" => flag
            .long_help(None)
            .help("Data directory of the stopped node; give several as to `kelda serve`"),
        _ => flag.hide(true),
    }
}

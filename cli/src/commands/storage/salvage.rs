//! `kelda storage salvage`.

use std::path::PathBuf;

use clap::Args;
use kelda_server::telemetry::clock;

use super::{NodeOptions, progress::Progress, view};
use crate::{
    failure::{Exit, Failure},
    output::{OutputOption, shell_word, write_stderr},
    parse::path::directory,
};

/// Write all readable data of a stopped node into a new data directory, and list what is lost
///
/// The new directory is a cluster of one node, with the same topics, offsets and consumer groups. It cannot rejoin the old
/// cluster. The old directory does not change. The exit code is 6 if the new directory is ready, but lacks something.
///
/// JSON: as for `kelda storage check`.
#[derive(Debug, Args)]
pub(crate) struct Salvage {
    #[command(flatten)]
    node: NodeOptions,
    /// The new data directory; it must be empty, or not exist
    #[arg(long, value_name = "DIRECTORY", value_parser = directory)]
    to: PathBuf,
    #[command(flatten)]
    output: OutputOption,
}

impl Salvage {
    pub(super) fn run(mut self) -> Result<(), Failure> {
        let progress = Progress::start();
        let source = self.node.open()?;
        let report = kelda_salvage::salvage(&source, &self.to, clock::now_ms(), &mut |bytes| {
            progress.add(bytes);
        })?;
        drop(progress);
        self.output.output.print(&report, view::text)?;
        let (dir, name) = (shell_word(&self.to), &report.node_name);
        write_stderr(&format!(
            "note: start the node with: kelda serve --data-dir {dir} --node-id {name}"
        ));
        if report.has_tier {
            write_stderr(view::TIER_NOTE);
        }
        if report.lost {
            let is_certain = report.has_known_losses()
                || report.consumer_groups.iter().any(|it| !it.has_replica);
            let lacks = if is_certain { "lacks" } else { "may lack" };
            let message = format!("{dir} is ready, but {lacks} the data that the report lists");
            return Err(Failure::new(Exit::Damaged, message));
        }
        Ok(())
    }
}

//! `kelda backup prune`.

use clap::Args;
use kelda_backup::{PruneOptions, Pruned};

use super::{StoreOptions, view};
use crate::{
    commands::confirm::confirmed,
    failure::Failure,
    output::{OutputOption, counted},
};

/// Delete old backups, and the objects that no other backup needs; asks for confirmation in a terminal
///
/// It deletes nothing while another backup command uses the location. It needs no broker.
///
/// JSON: kept, deleted, deleted_objects, deleted_bytes.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    #[command(flatten)]
    store: StoreOptions,
    /// Number of the newest backups to keep, for each selection of topics; the newest complete one stays too
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: u32,
    /// Show the result without deleting anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Prune {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let store = self.store.open()?;
        let (location, keep) = (&self.store.location, self.keep);
        let question = format!("Delete all backups in {location} but the newest {keep}?");
        if !self.yes && !self.dry_run && !confirmed(&question)? {
            return Err(Failure::failed("no backup was deleted"));
        }
        let options = PruneOptions {
            keep,
            is_dry_run: self.dry_run,
        };
        let pruned = kelda_backup::prune(&store, &options).await?;
        let verb = if self.dry_run {
            "would delete"
        } else {
            "deleted"
        };
        self.output.output.print(&pruned, |it| text(it, verb))
    }
}

fn text(pruned: &Pruned, verb: &str) -> String {
    let deleted = pruned
        .deleted
        .iter()
        .map(|id| format!("{verb} backup {id}\n"));
    format!(
        "{}{verb} {} with {}, keeping {}",
        String::from_iter(deleted),
        counted(pruned.deleted_objects, "object"),
        view::bytes(pruned.deleted_bytes),
        counted(pruned.kept.len(), "backup"),
    )
}

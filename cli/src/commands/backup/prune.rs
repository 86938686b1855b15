//! `kelda backup prune`.

use clap::Args;
use kelda_backup::{LastBackup, PruneOptions, Pruned, UNKNOWN_CLUSTER};

use super::{StoreOptions, view};
use crate::{
    commands::confirm::confirmed,
    failure::Failure,
    output::{OutputOption, counted},
};

/// Delete old backups, and the objects that no other backup needs; asks for confirmation in a terminal
///
/// Beside the newest backups, it keeps the last one of each cluster, and of each topic or partition that has vanished or gone
/// back, until --drop-cluster or --drop-topic names it.
///
/// It deletes nothing while another backup command uses the location. It needs no broker.
///
/// JSON: kept, last_backups [{id, cluster, last_of_cluster, topics}], deleted, deleted_objects, deleted_bytes.
#[derive(Debug, Args)]
pub(crate) struct Prune {
    #[command(flatten)]
    store: StoreOptions,
    /// Number of the newest backups to keep, for each selection of topics; the newest complete one stays too
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    keep: u32,
    /// Keep no older backup for this cluster or its topics; as backup list shows it
    #[arg(long, value_name = "CLUSTER", value_parser = cluster)]
    drop_cluster: Vec<String>,
    /// Keep no older backup for this topic, or for those with a prefix such as 'tmp-*'
    #[arg(long, value_name = "TOPIC")]
    drop_topic: Vec<String>,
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
        let dropped = [&self.drop_cluster[..], &self.drop_topic[..]].concat();
        let also = match dropped.as_slice() {
            [] => String::new(),
            names => format!(", also the last ones of {}", names.join(", ")),
        };
        let question = format!("Delete backups in {location} before the newest {keep}{also}?");
        if !self.yes && !self.dry_run && !confirmed(&question)? {
            return Err(Failure::failed("no backup was deleted"));
        }
        let options = PruneOptions {
            keep,
            dropped_clusters: self.drop_cluster,
            dropped_topics: self.drop_topic,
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

fn cluster(typed: &str) -> Result<String, String> {
    let typed = typed.to_ascii_lowercase();
    let is_digest =
        typed.len() >= view::CLUSTER_DIGITS && typed.bytes().all(|it| it.is_ascii_hexdigit());
    (is_digest || typed == UNKNOWN_CLUSTER)
        .then_some(typed)
        .ok_or_else(|| "expected a value of the column CLUSTER of kelda backup list".to_owned())
}

/// Says why an older backup stays, and which option ends that.
fn reason(last: &LastBackup) -> String {
    let (id, cluster) = (&last.id, view::cluster(last.cluster.as_deref()));
    if last.last_of_cluster {
        return format!(
            "keeping backup {id}: it is the last, or the last complete one, of cluster {cluster} (see --drop-cluster)\n"
        );
    }
    let topics = last.topics.join(", ");
    format!("keeping backup {id}: no newer one has all records of {topics} (see --drop-topic)\n")
}

fn text(pruned: &Pruned, verb: &str) -> String {
    let deleted = pruned
        .deleted
        .iter()
        .map(|id| format!("{verb} backup {id}\n"));
    format!(
        "{}{verb} {} with {}, keeping {}",
        String::from_iter(deleted.chain(pruned.last_backups.iter().map(reason))),
        counted(pruned.deleted_objects, "object"),
        view::bytes(pruned.deleted_bytes),
        counted(pruned.kept.len(), "backup"),
    )
}

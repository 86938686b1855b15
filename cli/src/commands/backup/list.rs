//! `kelda backup list`.

use clap::Args;
use kelda_backup::Summary;

use super::{StoreOptions, view};
use crate::{
    failure::Failure,
    output::{OutputOption, Table, counted, write_stderr},
};

/// List the backups of a location, oldest first; needs no broker
///
/// JSON: [{id, start_time, cluster, selection, topics, topic_ids, groups, records, size_bytes, complete, gaps [{topic,
/// partition, start_offset, end_offset, cause}], damaged_group_partitions, groups_unavailable, tokens, grants,
/// may_tear_transactions, archived_objects}].
/// The cluster is the cluster_digest of cluster status, or null. A gap excludes its end_offset. Its cause
/// is missed, overtaken, settled, damaged, damaged_before or unavailable.
#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    store: StoreOptions,
    /// Only the backups that have this topic, with its records and size
    #[arg(long)]
    topic: Option<String>,
    #[command(flatten)]
    output: OutputOption,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let mut listed = kelda_backup::list(&self.store.open()?, self.topic.as_deref()).await?;
        self.output.output.print(&listed.backups, |it| table(it))?;
        let archived = listed
            .backups
            .iter()
            .filter(|it| it.archived_objects > 0)
            .count();
        if archived > 0 {
            write_stderr(&format!(
                "warning: archived objects must be thawed before a restore of {}: see docs/run/backup.md#archived-objects",
                counted(archived, "backup")
            ));
        }
        let last = listed.unreadable.pop();
        for error in listed.unreadable {
            write_stderr(&format!("warning: {error}"));
        }
        last.map_or(Ok(()), |error| Err(error.into()))
    }
}

fn table(backups: &[Summary]) -> String {
    let mut table = Table::new([
        "ID",
        "TOPICS",
        "GROUPS",
        "RECORDS",
        "SIZE",
        "COMPLETE",
        "SELECTION",
        "CLUSTER",
    ]);
    for backup in backups {
        table.row([
            backup.id.clone(),
            backup.topics.len().to_string(),
            backup.groups.len().to_string(),
            backup.records.to_string(),
            view::bytes(backup.size_bytes),
            match (backup.complete, backup.archived_objects) {
                (false, _) => "no",
                (true, 0) => "yes",
                (true, _) => "archived",
            }
            .to_owned(),
            match backup.selection.as_slice() {
                [] => "(all)".to_owned(),
                topics => topics.join(","),
            },
            view::cluster(backup.cluster.as_deref()).to_owned(),
        ]);
    }
    table.render()
}

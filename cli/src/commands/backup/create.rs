//! `kelda backup create`.

use clap::Args;
use kelda_backup::{CreateOptions, Created, Error, Meter, NoCut};
use kelda_client::{Client, Code};
use kelda_server::{rpc::public_id, telemetry::clock::now_ms};

use super::{RateOption, StoreOptions, access, connect, progress, view};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::{OutputOption, counted, write_stderr},
    parse::size::size,
};

const SEGMENT_BYTES: u64 = 8 << 20;
/// A backup with `--rate` is in no hurry, and often shares its machine with a node.
const PACED_NICENESS: i32 = 10;

/// Back up the topics, records, consumer groups, schedules, quotas, tokens and grants of a running cluster
///
/// It is of one moment, and has each transaction whole. It copies only the records that the location lacks, so it also resumes a
/// run that was killed. If retention overtakes it, records are damaged, or it finds no such moment, it saves the rest and exits
/// with 6. With --rate, it runs at a lower CPU priority.
///
/// JSON: the fields of backup list, copied_bytes, skipped_topics, access_skipped (null, auth_off or refused),
/// other_cluster_backup, gone_back_topics, replaced_archived_objects, schedules_unavailable, no_cut (null, old_nodes, refused,
/// busy, unavailable or overtaken).
#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    store: StoreOptions,
    /// Only these topics, with their consumer groups and dead letters, but without tokens and grants
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,
    #[command(flatten)]
    limit: RateOption,
    /// Exit with 0 although the backup is incomplete
    #[arg(long)]
    allow_gaps: bool,
    /// Save the rest if partitions have no leader; they stay as in the previous backup
    #[arg(long)]
    skip_unavailable: bool,
    /// Copy all records again, also those that the location has
    #[arg(long)]
    full: bool,
    /// Size of each object, from 1KiB to 64MiB [default: 8MiB, or a second of --rate if that is less]
    #[arg(long, value_name = "SIZE", value_parser = segment_bytes)]
    segment_bytes: Option<u64>,
    #[command(flatten)]
    output: OutputOption,
}

impl Create {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        if self.limit.rate.is_some() {
            // If the system refuses, the backup only keeps the usual priority.
            let _ = rustix::process::nice(PACED_NICENESS);
        }
        let client = connect(options).await?;
        let store = self.store.open_or_create()?;
        // A kill costs the segments that are being filled.
        let default_bytes = SEGMENT_BYTES.min(self.limit.rate.map_or(u64::MAX, u64::from));
        let options = CreateOptions {
            cluster: cluster_digest(&client).await?,
            topics: self.topic,
            is_full: self.full,
            skips_unavailable: self.skip_unavailable,
            segment_bytes: self.segment_bytes.unwrap_or(default_bytes) as usize,
            now_ms: now_ms(),
        };
        let meter = Meter::new(self.limit.rate);
        let work = kelda_backup::create(&client, &store, &options, &meter);
        let created = progress::shown(&meter, work).await;
        if !self.skip_unavailable && created.as_ref().is_err_and(Error::is_unavailable) {
            write_stderr(
                "note: if only some partitions are unavailable, --skip-unavailable saves the rest",
            );
        }
        let created = created?;
        self.output.output.print(&created, text)?;

        let backup = &created.backup;
        warn_of_last_backups(&created);
        warn_of_cut(created.no_cut);
        view::warn_of_transactions("backup", backup.may_tear_transactions);
        view::warn_of_gaps(&backup.gaps);
        view::warn_of_groups(&backup.damaged_group_partitions, backup.groups_unavailable);
        access::warn_after_create(&client, &created).await;
        for topic in &created.skipped_topics {
            write_stderr(&format!(
                "warning: the backup lacks topic {topic}: it was deleted meanwhile, or is being restored"
            ));
        }
        // Timers that were written for release 0.4 meet these two causes in each run.
        let is_moment = matches!(
            created.no_cut,
            None | Some(NoCut::OldNodes | NoCut::Refused)
        );
        if (backup.complete && is_moment) || self.allow_gaps {
            return Ok(());
        }
        let advice = "see docs/run/backup.md#gaps, or accept that with --allow-gaps";
        let message = format!("backup {} is saved, but incomplete: {advice}", backup.id);
        Err(Failure::new(Exit::Damaged, message))
    }
}

async fn cluster_digest(client: &Client) -> Result<Option<String>, Failure> {
    let status = match client.cluster().status().await {
        // A caller who may read its topics can back them up. The next call judges its credentials.
        Err(error) if matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied) => {
            return Ok(None);
        }
        status => status.map_err(|it| Failure::from(it).context("cannot identify the cluster"))?,
    };
    // A node of release 0.3 has no digest, and tells the id only if that is no secret.
    let of_id = status.cluster_id.as_deref().map(public_id);
    Ok(status.cluster_digest.or(of_id))
}

fn warn_of_cut(no_cut: Option<NoCut>) {
    let cause = match no_cut {
        None => return,
        Some(NoCut::OldNodes) => "the cluster has a node of release 0.4: finish the upgrade",
        Some(NoCut::Refused) => "pausing the commits needs the grant --cluster backup",
        Some(NoCut::Busy) => {
            "the commits under way outlasted each pause: see kelda transaction list"
        }
        Some(NoCut::Unavailable) => "partitions had no leader: see kelda cluster health",
        Some(NoCut::Overtaken) => {
            "compaction, or the deletion of settled records or of a topic, has overtaken it: raise --rate"
        }
    };
    write_stderr(&format!(
        "warning: the backup is not of one moment, since {cause}"
    ));
}

fn warn_of_last_backups(created: &Created) {
    let advice = "see docs/run/backup.md#prune-backups";
    if let Some(id) = &created.other_cluster_backup {
        write_stderr(&format!(
            "warning: the previous backup {id} is of another cluster; prune keeps it, and --backup restores it: {advice}"
        ));
    }
    if created.replaced_archived_objects > 0 {
        write_stderr(&format!(
            "warning: the bucket has archived {} of the previous backup, so this one has copied their records again: see docs/run/backup.md#archived-objects",
            counted(created.replaced_archived_objects, "object")
        ));
    }
    if created.schedules_unavailable {
        write_stderr(
            "warning: the schedules are unavailable, so the backup has those of the previous one",
        );
    }
    for topic in &created.gone_back_topics {
        write_stderr(&format!(
            "warning: topic {topic} has lost records that its previous backup has; prune keeps that backup: {advice}"
        ));
    }
}

fn segment_bytes(typed: &str) -> Result<u64, String> {
    let bytes = Some(size(typed)?).filter(|it| (1 << 10..=64 << 20).contains(it));
    bytes.ok_or_else(|| "expected 1KiB to 64MiB".to_owned())
}

fn text(created: &Created) -> String {
    let backup = &created.backup;
    format!(
        "created backup {}: {}, {}, {} in {}; copied {}{}",
        backup.id,
        counted(backup.topics.len(), "topic"),
        counted(backup.groups.len(), "consumer group"),
        counted(backup.records, "record"),
        view::bytes(backup.size_bytes),
        view::bytes(created.copied_bytes),
        access::counts("saved", backup.tokens, backup.grants),
    )
}

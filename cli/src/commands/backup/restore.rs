//! `kelda backup restore`.

use clap::Args;
use kelda_backup::{Meter, RestoreAccess, RestoreOptions, Restored, RestoredTopic};

use super::{RateOption, StoreOptions, access, connect, progress, view};
use crate::{
    client::ClientOptions,
    commands::topic::silent,
    failure::{Exit, Failure},
    output::{OutputOption, counted, write_stderr},
    parse::start::moment,
};

/// Restore a backup into an empty cluster, or one topic into any cluster
///
/// Records keep their offsets and times. Topics open to clients at the end, and retention deletes nothing in them until
/// `kelda topic release`. After a failure or a kill, the same command resumes. If records or consumer groups are missing or
/// damaged, it restores the rest and exits with 6.
///
/// JSON: backup, topics [{name, id, replication_factor, records, end_offsets, stale_nodes, expired_keys, expiring_keys,
/// next_expiry_time, last_expiry_time, old_records}], finished_before, groups, due_records, expired_records,
/// skipped_groups, damaged_groups, quotas, copied_bytes, gaps, damaged_group_partitions, groups_unavailable, skipped_topics,
/// schedules, paused_schedules, tokens, grants, access_skipped (null, auth_off, not_chosen or in_use), may_tear_transactions.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    #[command(flatten)]
    store: StoreOptions,
    /// Backup to restore [default: the newest that has the topic, or of a cluster that had topics; with --until, the first after that time]
    #[arg(long, value_name = "ID")]
    backup: Option<String>,
    /// Only this topic, with its consumer groups, schedules and quotas
    #[arg(long)]
    topic: Option<String>,
    /// New name of the topic
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<String>,
    /// Only the records that were appended up to this time, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<i64>,
    /// Replicas of each partition: 1, 3 or 5 [default: as before, or the most that the cluster has nodes for]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    replication_factor: Option<i32>,
    /// Restore tiered topics as ordinary ones, for a cluster without --tier; its disks must hold all records
    #[arg(long)]
    untiered: bool,
    /// Go on without damaged objects; readers see their records as damaged
    #[arg(long)]
    skip_damaged: bool,
    /// Exit with 0 although records or consumer groups are left out
    #[arg(long)]
    allow_gaps: bool,
    /// Leave out the tokens and grants, as for a copy of the cluster that others use
    #[arg(long)]
    skip_access: bool,
    /// Only add the tokens and grants, to any cluster
    #[arg(long, conflicts_with_all = ["skip_access", "topic"])]
    only_access: bool,
    #[command(flatten)]
    limit: RateOption,
    #[command(flatten)]
    output: OutputOption,
}

impl Restore {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let (store, client) = (self.store.open()?, connect(options).await?);
        let options = RestoreOptions {
            backup: self.backup,
            new_name: self.new_name.filter(|it| Some(it) != self.topic.as_ref()),
            topic: self.topic,
            until_ms: self.until,
            replication_factor: self.replication_factor,
            skips_damaged: self.skip_damaged,
            is_untiered: self.untiered,
            access: match (self.skip_access, self.only_access) {
                (true, _) => RestoreAccess::Skip,
                (_, true) => RestoreAccess::Only,
                _ => RestoreAccess::WithCluster,
            },
        };
        let meter = Meter::new(self.limit.rate);
        let work = kelda_backup::restore(&client, &store, &options, &meter);
        let restored = progress::shown(&meter, work).await;
        if restored.is_err() && meter.progress().records_total > 0 {
            write_stderr(
                "note: unfinished topics stay closed: repeat the command to resume, or delete them",
            );
        }
        let restored = restored?;
        self.output.output.print(&restored, text)?;

        for topic in &restored.topics {
            silent::warn_after_create(&topic.name, &topic.stale_nodes);
        }
        access::warn_after_restore(&restored, options.access);
        view::warn_of_transactions("restore", restored.may_tear_transactions);
        note_schedules(&restored);
        view::warn_of_gaps(&restored.gaps);
        view::warn_of_groups(
            &restored.damaged_group_partitions,
            restored.groups_unavailable,
        );
        for (group, reason) in &restored.skipped_groups {
            write_stderr(&format!(
                "warning: consumer group {group} was not restored: {reason}"
            ));
        }
        if !restored.groups.is_empty() {
            write_stderr(
                "note: consumer groups may repeat the work that they did after this backup",
            );
        }
        if !restored.topics.is_empty() {
            note_ages(&restored);
            warn_of_alternative(&restored, options.topic.as_deref());
            write_stderr(
                "note: retention is held: check the topics, then run kelda topic release NAME, or --all",
            );
        } else if restored.finished_before.is_empty() && !self.only_access {
            write_stderr("warning: this backup has no topics: choose another with --backup");
            if let Some(id) = &restored.alternative {
                write_stderr(&format!("note: the last backup with topics is {id}"));
            }
        }
        if restored.is_complete() || self.allow_gaps {
            return Ok(());
        }
        let advice = "see docs/run/backup.md#gaps, or accept that with --allow-gaps";
        let message = format!("the restore is finished, but incomplete: {advice}");
        Err(Failure::new(Exit::Damaged, message))
    }
}

/// Says what the time since the backup has done, and what the release will do.
fn note_ages(restored: &Restored) {
    for RestoredTopic { name, ages, .. } in &restored.topics {
        if ages.expired_keys > 0 {
            let keys = counted(ages.expired_keys, "key");
            write_stderr(&format!(
                "note: topic {name} has {keys} whose time to live has ended; the release deletes them"
            ));
        }
        if let Some((next, last)) = ages.next_expiry_time.zip(ages.last_expiry_time) {
            let keys = counted(ages.expiring_keys, "key");
            write_stderr(&format!(
                "note: topic {name} has {keys} whose time to live runs on, released or not: the next ends at {next}, the last at {last}"
            ));
        }
        if ages.old_records > 0 {
            let records = counted(ages.old_records, "record");
            write_stderr(&format!(
                "note: topic {name} has at least {records} older than its retention; the release deletes them"
            ));
        }
    }
    for (count, fate) in [
        (
            restored.queues.due_records,
            "whose scheduled time has come; workers get them at once",
        ),
        (
            restored.queues.expired_records,
            "whose time to live has ended; workers get them until the release",
        ),
    ] {
        if count > 0 {
            let records = counted(count, "record");
            write_stderr(&format!("note: the queues have at least {records} {fate}"));
        }
    }
}

fn note_schedules(restored: &Restored) {
    if restored.schedules > 0 {
        let count = counted(restored.schedules, "schedule");
        write_stderr(&format!(
            "note: restored {count}; the ticks since the backup get no jobs"
        ));
    }
    for schedule in &restored.paused_schedules {
        write_stderr(&format!(
            "warning: schedule {schedule} is paused, since it has a new topic or would use your rights: check it, then run kelda schedule resume"
        ));
    }
}

fn warn_of_alternative(restored: &Restored, topic: Option<&str>) {
    if let Some(id) = &restored.alternative {
        let content = topic.map_or("the topics of an earlier cluster".to_owned(), |name| {
            format!("an earlier topic {name}")
        });
        write_stderr(&format!(
            "note: backup {id} has {content}: if you meant that, restore with --backup {id}"
        ));
    }
}

fn text(restored: &Restored) -> String {
    let before = restored.finished_before.iter();
    let before =
        before.map(|name| format!("topic {name} was restored before, and stays as it is\n"));
    let topics = restored.topics.iter().map(|topic| {
        format!(
            "restored topic {}: {} in {}, replication factor {}\n",
            topic.name,
            counted(topic.records, "record"),
            counted(topic.end_offsets.len(), "partition"),
            topic.replication_factor,
        )
    });
    format!(
        "{}restored {}, {} and {} from backup {}{}",
        String::from_iter(before.chain(topics)),
        counted(restored.topics.len(), "topic"),
        counted(restored.groups.len(), "consumer group"),
        counted(restored.quotas, "quota"),
        restored.backup,
        access::counts("restored", restored.tokens, restored.grants),
    )
}

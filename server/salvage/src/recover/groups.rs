//! Exports each consumer group and imports it again, as a backup and a restore do. That drops members and leases, maps the ids
//! of topics, and cuts positions at the ends of their logs.

use std::collections::BTreeMap;

use kelda_machine::{
    consumer_group::{ConsumerGroup, Export, Now, imported_letters, imported_topic},
    table::Table,
};
use kelda_proto::{
    internal::v1::{CatalogPartition, RestoredLog, TableWrite},
    v1::ImportGroupRequest,
};

use super::{
    GroupsPlan, PartitionPlan, Rewind, Risk,
    commits::Commits,
    replicas::Replicas,
    topics::{RESTORE_ID, Topics},
};
use crate::{Error, table, target::Target};

pub(super) struct Import<'a> {
    topics: &'a Topics,
    /// By new topic id and partition.
    logs: BTreeMap<(u64, i32), RestoredLog>,
}

impl<'a> Import<'a> {
    pub(super) fn new(topics: &'a Topics, partitions: &[PartitionPlan]) -> Self {
        let logs = partitions.iter().filter_map(|it| {
            Some(RestoredLog {
                topic_id: topics.new.topic(&it.topic)?.id.0,
                partition: it.partition.cast_signed(),
                start_offset: it.log_start_offset.cast_signed(),
                end_offset: it.end_offset.cast_signed(),
            })
        });
        let logs = logs.map(|it| ((it.topic_id, it.partition), it)).collect();
        Self { topics, logs }
    }

    /// Writes a partition of `__groups`, if there is a target. The result lacks its number.
    pub(super) fn recover(
        &self,
        replicas: &Replicas<'_>,
        placed: &CatalogPartition,
        commits: &mut Commits,
        target: Option<&Target>,
    ) -> Result<GroupsPlan, Error> {
        let (groups, mut plan) = choose(replicas, placed)?;
        let mut table = Table::default();
        for mut old in groups {
            commits.publish_group(&mut old, plan.origin.risk != Risk::Damaged, self.now());
            let name = old.group.clone();
            let new = self.convert(old, &mut plan.rewinds);
            match new.is_some_and(|it| table.apply(&it).is_ok()) {
                true => plan.kept.push(name),
                false => plan.lost.push(name),
            }
        }
        // A partition with many unsettled records is on several pages.
        plan.rewinds.dedup();
        if let Some(target) = target.filter(|_| !plan.kept.is_empty()) {
            let rows = table.snapshot();
            target.begin_group(placed.group, &rows, &rows, Vec::new())?;
        }
        Ok(plan)
    }

    fn now(&self) -> Now {
        Now {
            steady_ms: 0,
            wall_ms: self.topics.now_ms,
        }
    }

    /// `None` if its rows contradict each other.
    fn convert(&self, old: TableWrite, rewinds: &mut Vec<Rewind>) -> Option<TableWrite> {
        let catalog = &self.topics.restoring;
        let rows = old
            .rows
            .into_iter()
            .filter_map(|it| Some((it.key, it.value?)));
        let mut group = ConsumerGroup::restore([], self.now(), 0).ok()?;
        for page in Export::of(&old.group, rows.collect(), catalog).ok()? {
            let request = ImportGroupRequest {
                page: Some(page.ok()?),
                restore_id: RESTORE_ID,
                ..ImportGroupRequest::default()
            };
            let letters =
                imported_letters(&request, catalog).and_then(|it| self.logs.get(&(it.id.0, 0)));
            let mut logs = Vec::from_iter(letters.copied());
            for read in request.page.iter().flat_map(|it| &it.partitions) {
                let topic = imported_topic(&request, read, catalog);
                let Some(log) = topic.and_then(|it| self.logs.get(&(it.id.0, read.partition)))
                else {
                    continue;
                };
                logs.push(*log);
                rewinds.extend((read.offset() > log.end_offset).then(|| Rewind {
                    group: old.group.clone(),
                    topic: read.topic.clone(),
                    partition: read.partition,
                    from_offset: read.offset(),
                    to_offset: log.end_offset,
                }));
            }
            group.import(&request, &logs, catalog).ok()?;
        }
        group.follow(&self.topics.new);
        Some(TableWrite {
            group: old.group,
            rows: group.changes(),
        })
    }
}

/// An older table only repeats work, while one with a hole may have forgotten unsettled records. So a whole one comes first.
fn choose(
    replicas: &Replicas<'_>,
    placed: &CatalogPartition,
) -> Result<(Vec<TableWrite>, GroupsPlan), Error> {
    let plan_of = |at| GroupsPlan {
        origin: replicas.origin(at, &placed.replicas),
        ..GroupsPlan::default()
    };
    let mut damaged = None;
    for (at, replica) in replicas.ranked.iter().enumerate() {
        let ((rows, losses), mut plan) = (table::recover(&replica.log)?, plan_of(at));
        let Some(losses) = losses else {
            return Ok((rows.writes, plan));
        };
        (plan.origin.risk, plan.lost) = (Risk::Damaged, losses.lost);
        damaged.get_or_insert((rows.writes, plan));
    }
    Ok(damaged.unwrap_or_else(|| (Vec::new(), plan_of(0))))
}

//! Reads everything once. `salvage` is a `check` that also writes what it reads.

use std::{collections::BTreeSet, path::Path};

use kelda_proto::{
    GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    internal::v1::{CatalogPartition, CatalogState, MachineKind, TransactionId},
};

use crate::{
    Cause, Error, GroupsReport, PartitionReport, Piece, Records, Report, Source, catalog,
    copy::PartitionCopy, homes::Home, records::GAP_RECORDS, table, target::Target,
};

/// Verifies every record and every consumer group. Calls `progress` with the bytes of each batch.
pub fn check(source: &Source, progress: &mut dyn FnMut(u64)) -> Result<Report, Error> {
    source.require_tier()?;
    Survey {
        source,
        target: None,
        catalog: CatalogState::default(),
        staged: BTreeSet::new(),
        progress,
    }
    .run()
}

/// As [`check`], and writes all that is readable into `dir`, as a new cluster of one node.
///
/// # Errors
/// If `dir` is not empty, or cannot be written. No node starts on what a failure leaves there.
pub fn salvage(
    source: &Source,
    dir: &Path,
    now_ms: i64,
    progress: &mut dyn FnMut(u64),
) -> Result<Report, Error> {
    source.require_tier()?;
    let target = Target::create(dir, source)?;
    let mut survey = Survey {
        source,
        target: Some(&target),
        catalog: source.catalog.clone(),
        staged: BTreeSet::new(),
        progress,
    };
    let report = survey.run()?;
    for topic in &mut survey.catalog.topics {
        topic.replication_factor = 1;
    }
    target.write_catalog(survey.catalog, now_ms)?;
    target.finish().map(|()| report)
}

/// The partitions of a table, with their numbers.
fn partitions_of<'a>(
    source: &'a Source,
    topic: &'a str,
) -> impl Iterator<Item = (u32, &'a CatalogPartition)> {
    let topics = source.catalog.topics.iter();
    topics
        .filter(move |it| it.name == topic && it.machine() == MachineKind::Table)
        .flat_map(|it| (0..).zip(&it.partitions))
}

struct Survey<'a> {
    source: &'a Source,
    target: Option<&'a Target>,
    /// That of the target.
    catalog: CatalogState,
    /// The transactions that have an open stage anywhere.
    staged: BTreeSet<TransactionId>,
    progress: &'a mut dyn FnMut(u64),
}

impl Survey<'_> {
    fn run(&mut self) -> Result<Report, Error> {
        let mut report = Report {
            node_name: self.source.node_name.clone(),
            has_tier: self.source.topics().any(|it| it.tier_id != 0),
            catalog_damaged: !self.source.is_catalog_whole(),
            ..Report::default()
        };
        self.tables(&mut report.consumer_groups)?;
        for topic in self.source.topics() {
            for (number, partition) in (0..).zip(&topic.partitions) {
                let records = self.source.records(topic, number)?;
                report.partitions.push(PartitionReport {
                    topic: topic.name.clone(),
                    partition: number,
                    ..self.partition(partition, records)?
                });
            }
        }
        self.homes(&mut report)?;
        report.files = self.source.damaged_files();
        report.damaged_objects = self.source.tier.damaged_objects();
        let (partitions, tables) = (&report.partitions, &report.consumer_groups);
        let mut ranges = partitions.iter().flat_map(|it| &it.ranges);
        report.lost |= report.catalog_damaged
            || tables.iter().any(|it| it.has_replica)
            || ranges.any(|it| it.cause.is_loss());
        report.damaged = report.lost
            || !report.files.is_empty()
            || !report.damaged_objects.is_empty()
            || partitions.iter().any(|it| it.damaged);
        // Replicas on other nodes are no damage, but the new cluster lacks them.
        report.lost |=
            self.target.is_some() && (!tables.is_empty() || report.transactions.may_tear);
        let has_homes = partitions_of(self.source, TRANSACTIONS_TOPIC)
            .next()
            .is_some();
        report.transactions.may_tear |= has_homes && report.lost;
        Ok(report)
    }

    /// Runs after all stages are found.
    fn homes(&self, report: &mut Report) -> Result<(), Error> {
        for (number, partition) in partitions_of(self.source, TRANSACTIONS_TOPIC) {
            let log = self.source.log(partition)?;
            let home = Home::read(&log)?;
            report.lost |= log.is_some() && !home.is_whole;
            let found = &mut report.transactions;
            found
                .incomplete_partitions
                .extend((!home.is_whole).then_some(number));
            // A replica among several may lag behind by other entries in each partition.
            found.may_tear |= !home.is_whole
                || home.has_decided(&self.staged)
                || self.source.has_other_replicas(partition);
            self.target
                .map_or(Ok(()), |it| home.write(it, partition, Some))?;
        }
        Ok(())
    }

    fn tables(&mut self, reports: &mut Vec<GroupsReport>) -> Result<(), Error> {
        for (number, partition) in partitions_of(self.source, GROUPS_TOPIC) {
            let log = self.source.log(partition)?;
            let (mut table, losses) = match &log {
                Some(log) => table::recover(log)?,
                None => (Default::default(), Some(GroupsReport::default())),
            };
            table::drop_stages(&mut table, &mut self.staged);
            reports.extend(losses.map(|losses| GroupsReport {
                partition: number,
                has_replica: log.is_some(),
                ..losses
            }));
            if let Some(target) = self.target.filter(|_| !table.writes.is_empty()) {
                target.begin_group(partition.group, &table, &table, Vec::new())?;
            }
        }
        Ok(())
    }

    fn partition(
        &mut self,
        partition: &CatalogPartition,
        mut records: Option<Records<'_>>,
    ) -> Result<PartitionReport, Error> {
        let log_start = records.as_ref().map_or(0, Records::log_start);
        let mut report = PartitionReport {
            has_replica: records.is_some(),
            log_start_offset: log_start,
            end_offset: log_start,
            ..PartitionReport::default()
        };
        let mut copy = self
            .target
            .map(|it| PartitionCopy::new(it, partition.group, log_start));
        if let Some(records) = &mut records {
            copy.as_mut()
                .map_or(Ok(()), |copy| copy.inherit(records.heir()?))?;
            while let Some(piece) = records.read_kept()? {
                self.count(&piece, &mut report);
                copy.as_mut().map_or(Ok(()), |copy| copy.write(piece))?;
            }
            records.verify_tier(self.progress)?;
        }
        self.staged
            .extend(records.iter().flat_map(Records::open_stages));
        report.damaged |= records.as_ref().is_some_and(Records::has_met_damage);
        if let Some(records) = records.filter(|it| it.unplaced_records() > 0) {
            let name = self.source.unplaced_topic(partition);
            report.unplaced_records = records.unplaced_records();
            report.unplaced_topic = Some(name.clone());
            self.copy_unplaced(records.into_unplaced(), name)?;
        }
        let Some(mut copy) = copy else {
            return Ok(report);
        };
        // Other replicas may be ahead, and a reader would skip new records at the offsets that it has seen there.
        let has_gap = report
            .ranges
            .last()
            .is_some_and(|it| it.cause == Cause::UnknownEnd);
        if !has_gap && self.source.has_other_replicas(partition) {
            let end = report.end_offset;
            let hole = Piece::Hole(Cause::UnknownEnd.of(end..end + u64::from(GAP_RECORDS)));
            self.count(&hole, &mut report);
            copy.write(hole)?;
        }
        copy.finish().map(|()| report)
    }

    /// They get a topic of their own, so that every offset of the old topic keeps its record.
    fn copy_unplaced(&mut self, mut records: Records<'_>, topic: String) -> Result<(), Error> {
        let Some(target) = self.target else {
            return Ok(());
        };
        let group = catalog::add_topic(&mut self.catalog, topic);
        let mut copy = PartitionCopy::new(target, group, 0);
        while let Some(piece) = records.read()? {
            copy.write(piece)?;
        }
        copy.finish()
    }

    fn count(&mut self, piece: &Piece, report: &mut PartitionReport) {
        report.end_offset = match piece {
            Piece::Hole(range) => {
                report.note(*range);
                range.end_offset
            }
            Piece::Batch(batch) => {
                (self.progress)(batch.bytes());
                report.records += batch.records_from(report.end_offset);
                if batch.has_lost_row {
                    report.note(Cause::Recoverable.of(report.end_offset..batch.end_offset()));
                }
                batch.end_offset()
            }
        };
    }
}

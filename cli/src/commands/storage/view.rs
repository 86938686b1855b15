//! A report for people: a line for each problem, and a summary.

use kelda_proto::{GROUPS_TOPIC, TRANSACTIONS_TOPIC};
use kelda_salvage::{Cause, FileReport, GroupsReport, OffsetRange, Report, TransactionsReport};

use crate::output::counted;

pub(super) const CATALOG_DAMAGED: &str = "the catalog is damaged or its end is not known: topics, settings and consumer groups may be missing, and a partition without a topic is named salvaged-N; tokens and grants may be missing or out of date";
pub(super) const NO_REPLICA: &str = "this node has no replica";
pub(crate) const TIER_NOTE: &str = "note: give the new nodes the same --tier, which keeps the older records: see docs/run/recovery.md#tiered-topics";

pub(super) fn text(report: &Report) -> String {
    let files = report.files.iter();
    let mut lines: Vec<_> = files
        .map(|it| format!("{} {}", it.path, it.problem))
        .collect();
    lines.extend(report.damaged_objects.iter().map(damaged_object));
    lines.extend(report.catalog_damaged.then(|| CATALOG_DAMAGED.to_owned()));
    for it in &report.partitions {
        let mut problems: Vec<_> = it.ranges.iter().map(range).collect();
        if !it.has_replica {
            problems.push(NO_REPLICA.to_owned());
        } else if it.damaged && it.ranges.iter().all(|it| !it.cause.is_damage()) {
            problems.push("damaged, but no record is affected".to_owned());
        }
        let topic = it.unplaced_topic.iter();
        problems.extend(topic.map(|topic| unplaced(it.unplaced_records, topic)));
        lines.extend(
            problems
                .iter()
                .map(|text| located(&it.topic, it.partition, text)),
        );
    }
    let tables = report.consumer_groups.iter();
    lines.extend(tables.map(|it| located(GROUPS_TOPIC, it.partition, &groups(it))));
    lines.extend(transactions(&report.transactions));
    let partitions = report.partitions.iter();
    let readable: u64 = partitions.map(|it| it.records + it.unplaced_records).sum();
    let ranges = report.partitions.iter().flat_map(|it| &it.ranges);
    let lost = ranges.filter(|it| it.cause == Cause::Lost);
    let lost: u64 = lost.map(|it| it.end_offset - it.start_offset).sum();
    let verdict = match (report.has_uncounted_losses(), lost) {
        _ if !report.damaged => "no damage".to_owned(),
        (true, 0) => "an unknown number may be lost".to_owned(),
        (true, _) => format!("{lost} known to be lost, and an unknown number more may be"),
        (false, _) => format!("{lost} known to be lost"),
    };
    let partitions = counted(report.partitions.len(), "partition");
    lines.push(format!(
        "{} in {partitions}, {verdict}",
        counted(readable, "readable record")
    ));
    lines.join("\n")
}

pub(crate) fn transactions(report: &TransactionsReport) -> impl Iterator<Item = String> {
    const INCOMPLETE: &str = "its schedules may be missing or older";
    const TORN: &str = "a new cluster from this data may have torn transactions: some of their appends and acks, without the others";
    let homes = report.incomplete_partitions.iter();
    homes
        .map(|it| located(TRANSACTIONS_TOPIC, *it, INCOMPLETE))
        .chain(report.may_tear.then(|| TORN.to_owned()))
}

pub(crate) fn damaged_object(object: &FileReport) -> String {
    format!("the tier's object {} {}", object.path, object.problem)
}

pub(crate) fn located(topic: &str, partition: u32, problem: &str) -> String {
    format!("topic {topic}, partition {partition}: {problem}")
}

pub(crate) fn range(range: &OffsetRange) -> String {
    let state = match range.cause {
        Cause::Lost => "are lost",
        Cause::UnknownEnd => "may have been used: the end of the log is not known",
        Cause::LostBefore => "were marked as lost before",
        Cause::Recoverable => "have lost their index, which salvage rebuilds",
        Cause::Unread => "are in the tier, and were neither verified nor counted",
    };
    format!(
        "offsets {} to {} {state}",
        range.start_offset,
        range.end_offset - 1
    )
}

pub(super) fn unplaced(records: u64, topic: &str) -> String {
    let records = counted(records, "sound record");
    format!("the offsets of {records} are lost: salvage and dump use the topic {topic} instead")
}

fn groups(report: &GroupsReport) -> String {
    if !report.has_replica {
        return NO_REPLICA.to_owned();
    }
    let mut text = "changes of consumer groups may be lost".to_owned();
    for (label, names) in [("kept", &report.kept), ("lost", &report.lost)] {
        if !names.is_empty() {
            text += &format!("; {label}: {}", names.join(", "));
        }
    }
    text
}

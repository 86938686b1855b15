//! The plan for people: a row for each partition, and a line for each known loss.

use kelda_proto::GROUPS_TOPIC;
use kelda_salvage::recover::{GroupsPlan, Origin, PartitionPlan, Plan, Risk};

use crate::{
    commands::storage::{damaged_object, located, range, transactions},
    output::{Table, counted},
    parse::{size, time},
};

pub(super) fn text(plan: &Plan) -> String {
    let mut lines = vec![table(plan).render()];
    lines.extend(losses(plan));
    let partitions = plan.partitions.iter();
    lines.push(format!(
        "the new cluster keeps {} in {} and {}, and needs about {} of disk",
        counted(
            partitions
                .map(|it| it.records + it.unplaced_records)
                .sum::<u64>(),
            "record"
        ),
        counted(plan.partitions.len(), "partition"),
        counted(
            plan.consumer_groups
                .iter()
                .map(|it| it.kept.len())
                .sum::<usize>(),
            "consumer group"
        ),
        size::human(plan.needed_bytes.cast_signed())
    ));
    lines.join("\n")
}

fn table(plan: &Plan) -> Table {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "FROM",
        "REPLICAS",
        "KEEPS",
        "MAY LOSE",
    ]);
    let mut row = |topic: &str, partition: String, origin: &Origin, keeps: String, newer: &str| {
        let from = match origin.risk {
            Risk::Tier => "the tier".to_owned(),
            _ => origin.directory.as_deref().unwrap_or("-").to_owned(),
        };
        let replicas = format!("{} of {}", origin.replicas_found, origin.replicas);
        table.row([
            topic.to_owned(),
            partition,
            from,
            replicas,
            keeps,
            may_lose(origin.risk, newer),
        ]);
    };
    let keeps = match plan.directories.is_empty() {
        true => "only the tiered topics",
        false => "topics, quotas, tokens and grants",
    };
    row(
        "(catalog)",
        "-".to_owned(),
        &plan.catalog,
        keeps.to_owned(),
        "newer changes",
    );
    for it in &plan.consumer_groups {
        let keeps = counted(it.kept.len(), "consumer group");
        row(
            GROUPS_TOPIC,
            it.partition.to_string(),
            &it.origin,
            keeps,
            "newer progress",
        );
    }
    for it in &plan.partitions {
        let after = it
            .last_append_time_ms
            .map(|ms| format!(" (after {})", time::written(ms)));
        let newer = format!(
            "offsets from {}{}",
            it.end_offset,
            after.unwrap_or_default()
        );
        row(
            &it.topic,
            it.partition.to_string(),
            &it.origin,
            records(it),
            &newer,
        );
    }
    table
}

fn records(partition: &PartitionPlan) -> String {
    let all = counted(partition.records, "record");
    match partition.unconfirmed_records {
        0 => all,
        some => format!("{all}, {some} unconfirmed"),
    }
}

fn may_lose(risk: Risk, newer: &str) -> String {
    match risk {
        Risk::Majority => format!("{newer}, if the cluster ran on after these copies"),
        Risk::Minority => newer.to_owned(),
        Risk::Tier => format!("{newer}, which were not uploaded"),
        Risk::Damaged => format!("damaged entries, and {newer}"),
        Risk::Diverged => {
            format!("the conflicting writes of another directory or of the tier, and {newer}")
        }
        Risk::NoReplica => "everything: no replica is left".to_owned(),
    }
}

fn losses(plan: &Plan) -> Vec<String> {
    let files = plan.directories.iter().flat_map(|it| &it.damaged_files);
    let mut lines: Vec<_> = files
        .map(|it| format!("{} {}", it.path, it.problem))
        .collect();
    lines.extend(plan.damaged_objects.iter().map(damaged_object));
    if plan.directories.is_empty() {
        lines.push("without a data directory, all topics that were not tiered are lost, and all consumer groups, schedules, quotas, tokens and grants".to_owned());
    }
    if plan.has_tier_conflict {
        lines.push("two clusters have written to the tier, so it may have records of both, and its trims and deletions do not count".to_owned());
    }
    for name in &plan.omitted_topics {
        lines.push(format!("an earlier topic {name} is left out, since the newest catalog lacks it: kelda storage dump prints the records that a directory has"));
    }
    for name in &plan.topics_without_settings {
        lines.push(format!("topic {name} has objects without a name, settings or schema, as from release 0.4 or from before an adopt-tier: it gets unlimited retention and one replica"));
    }
    for name in &plan.unnamed_topics {
        lines.push(format!(
            "topic {name} has the records of a partition that the catalog does not know"
        ));
    }
    for it in &plan.partitions {
        lines.extend(
            it.ranges
                .iter()
                .map(|lost| located(&it.topic, it.partition, &range(lost))),
        );
        if it.omitted_objects > 0 {
            let objects = counted(it.omitted_objects, "object");
            let text =
                format!("it leaves out {objects} of the tier, for damage or another history");
            lines.push(located(&it.topic, it.partition, &text));
        }
        if let Some(topic) = &it.unplaced_topic {
            let records = counted(it.unplaced_records, "sound record");
            let text = format!("the offsets of {records} are lost: topic {topic} has them");
            lines.push(located(&it.topic, it.partition, &text));
        }
    }
    lines.extend(plan.consumer_groups.iter().flat_map(group_losses));
    lines.extend(plan.torn_transactions.iter().map(|it| {
        let shares = it.lost_shares.join("; ");
        format!(
            "transaction {} is torn: it has lost its share in {shares}",
            it.id
        )
    }));
    lines.extend(transactions(&plan.transactions));
    lines
}

fn group_losses(plan: &GroupsPlan) -> impl Iterator<Item = String> {
    let rewinds = plan.rewinds.iter().map(|it| {
        let text = format!(
            "consumer group {} moves back from offset {} to {}: the records between are lost",
            it.group, it.from_offset, it.to_offset
        );
        located(&it.topic, it.partition.cast_unsigned(), &text)
    });
    rewinds.chain(
        plan.lost
            .iter()
            .map(|name| format!("consumer group {name} is lost")),
    )
}

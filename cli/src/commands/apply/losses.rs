//! Finds the records and positions that a step would destroy, and refuses it without a consent that names their owner.

use std::collections::BTreeSet;

use clap::Args;
use kelda_client::{Client, Error};
use kelda_proto::v1::{
    DescribeGroupResponse, ListOffsetsRequest, PartitionOffset, StartPosition, UpdateGroupRequest,
};
use kelda_server::{machine::topic_config::Effective, telemetry::clock::now_ms};

use super::{
    check::Objection,
    model::is_waiting,
    plan::{Action, Step},
};
use crate::{
    commands::{group::selects, topic::table::has_holes},
    failure::Failure,
    output::counted,
};

/// The second consents.
#[derive(Debug, Default, Args)]
pub(super) struct Consents {
    /// Let records of this topic be deleted, by --prune, a shorter retention or compaction; may be repeated
    #[arg(long, value_name = "TOPIC")]
    delete_records: Vec<String>,
    /// Let this consumer group lose its position in a topic, or be pruned with unprocessed records; may be repeated
    #[arg(long, value_name = "GROUP")]
    forget_offsets: Vec<String>,
    /// The command is that of a node, which lacks these flags.
    #[arg(skip)]
    is_at_start: bool,
}

impl Consents {
    /// Those of a node that starts with `--apply`: none.
    pub(super) fn at_start() -> Self {
        Self {
            is_at_start: true,
            ..Self::default()
        }
    }
}

pub(super) async fn check(
    client: &Client,
    action: &Action,
    steps: &[Step],
    consents: &Consents,
) -> Result<(), Objection> {
    let (_, kind, name) = action.words();
    let (flag, named) = match kind {
        "topic" => ("--delete-records", &consents.delete_records),
        _ => ("--forget-offsets", &consents.forget_offsets),
    };
    let is_agreed = named.contains(&name);
    let loss = match action {
        Action::DeleteGroup(_) => {
            let described = client.groups().describe(&name).await?;
            let has_leases = described.partitions.iter().any(|it| it.leased_records > 0);
            if !described.members.is_empty() || has_leases {
                let message = "it has members or leased records: stop its workers first";
                return Err(Objection::Refused(Failure::failed(message)));
            }
            unprocessed(&described, steps)
        }
        _ if is_agreed => None,
        Action::UpdateGroup(request) if request.topics.is_some() => {
            positions(&client.groups().describe(&name).await?, request, steps)
        }
        Action::DeleteTopic(..) => {
            let ends = offsets(client, &name, StartPosition::latest()).await?;
            let was_used = ends.iter().any(|it| it.end_offset > 0);
            let records = records(client, &name, &ends).await;
            was_used.then(|| format!("it is in use, or was, and has {records}"))
        }
        Action::UpdateTopic(_, [old, new]) => by_retention(client, &name, old, new).await?,
        _ => None,
    };
    let advice = match consents.is_at_start {
        true => "start without --apply, and run kelda apply with",
        false => "add",
    };
    match loss.filter(|_| !is_agreed) {
        Some(loss) => Err(Objection::Refused(Failure::failed(format!(
            "{loss}: to go on, {advice} {flag} {name}"
        )))),
        None => Ok(()),
    }
}

async fn by_retention(
    client: &Client,
    name: &str,
    old: &Effective,
    new: &Effective,
) -> Result<Option<String>, Error> {
    let before = async |position| {
        let found = offsets(client, name, position).await?;
        let has_any = found.iter().any(|it| it.offset > it.log_start_offset);
        if !has_any {
            return Ok::<_, Error>(None);
        }
        Ok(Some(records(client, name, &found).await))
    };
    if let Some(loss) = by_compaction(old, new)
        && let Some(stored) = before(StartPosition::latest()).await?
    {
        return Ok(Some(format!("it has {stored}, and {loss}")));
    }
    if new.keep_until_settled {
        if old.keep_until_settled || is_waiting(*old) {
            return Ok(None);
        }
        let stored = before(StartPosition::latest()).await?;
        return Ok(stored.map(|it| format!("it has {it}, and keep-until-settled deletes those that its consumer groups have passed")));
    }
    let is_shorter =
        |it: &i64| old.keep_until_settled || old.retention_ms.is_none_or(|old| *it < old);
    if let Some(age) = new.retention_ms.filter(is_shorter)
        && let Some(expired) = before(StartPosition::at_time_ms(
            now_ms().saturating_sub(age).max(0),
        ))
        .await?
    {
        return Ok(Some(format!("the new retention deletes {expired} at once")));
    }
    let is_smaller =
        |it: &u64| old.keep_until_settled || old.retention_bytes.is_none_or(|old| *it < old);
    let Some(limit) = new.retention_bytes.filter(is_smaller) else {
        return Ok(None);
    };
    let partitions = client.topics().get(name).await?.partitions;
    let is_over = partitions
        .iter()
        .any(|it| it.size_bytes.is_none_or(|it| it.unsigned_abs() > limit));
    Ok(is_over.then(|| {
        "a partition has more than the new retention-bytes, and loses records at once".to_owned()
    }))
}

fn by_compaction(old: &Effective, new: &Effective) -> Option<&'static str> {
    if !new.compact {
        None
    } else if !old.compact {
        Some("compact deletes all but the newest of each key")
    } else if new.compact_after_ms < old.compact_after_ms {
        Some("the new compact-after deletes replaced ones sooner")
    } else if new.tombstone_retention_ms < old.tombstone_retention_ms {
        Some("the new tombstone-retention deletes tombstones sooner")
    } else {
        None
    }
}

pub(super) async fn offsets(
    client: &Client,
    topic: &str,
    position: StartPosition,
) -> Result<Vec<PartitionOffset>, Error> {
    let request = ListOffsetsRequest {
        topic: topic.to_owned(),
        position: Some(position),
        ..Default::default()
    };
    Ok(client.topics().list_offsets_with(request).await?.offsets)
}

/// Counts the records before these offsets.
async fn records(client: &Client, topic: &str, offsets: &[PartitionOffset]) -> String {
    let counts = offsets
        .iter()
        .map(|it| (it.offset - it.log_start_offset).max(0));
    let count: i64 = counts.sum();
    match count > 0 && has_holes(client, topic).await {
        true => format!("up to {}", counted(count, "record")),
        false => counted(count, "record"),
    }
}

/// A topic that the plan deletes has a consent of its own.
fn stays(topic: &str, steps: &[Step]) -> bool {
    !steps
        .iter()
        .any(|it| matches!(&it.action, Action::DeleteTopic(name, _) if name == topic))
}

const HAS_HIDDEN: &str = "it has positions in topics that you may not see";

fn unprocessed(described: &DescribeGroupResponse, steps: &[Step]) -> Option<String> {
    let mut waiting = BTreeSet::new();
    for partition in &described.partitions {
        // Without an age, the lag may be too low.
        let position = partition.position.as_ref();
        let lags = position.filter(|it| {
            it.lag_records > 0 || it.lag_ms.is_none() || partition.scheduled_records > 0
        });
        waiting.extend(lags.map(|it| it.topic.as_str()));
    }
    waiting.retain(|it| stays(it, steps));
    match waiting.is_empty() {
        true => described.has_hidden_topics.then(|| HAS_HIDDEN.to_owned()),
        false => Some(format!(
            "it has unprocessed records in {}",
            Vec::from_iter(waiting).join(", ")
        )),
    }
}

fn positions(
    described: &DescribeGroupResponse,
    request: &UpdateGroupRequest,
    steps: &[Step],
) -> Option<String> {
    let topics = request.topics.as_ref()?;
    let read = described
        .partitions
        .iter()
        .filter_map(|it| Some(it.position.as_ref()?.topic.as_str()));
    let mut lost = BTreeSet::from_iter(read);
    lost.retain(|it| !selects(topics, it) && stays(it, steps));
    let lost = Vec::from_iter(lost).join(", ");
    match lost.is_empty() {
        true => described.has_hidden_topics.then(|| HAS_HIDDEN.to_owned()),
        false => Some(format!(
            "it would stop reading {lost}, and forget which records are done there"
        )),
    }
}

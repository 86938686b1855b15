//! Finds the consumer groups that would keep a topic from getting its first schema, with a filter that an earlier step gives them.
//!
//! The broker's trial of the schema knows only the filters of now.

use kelda_cel::{Harm, SchemaChange};
use kelda_client::{Client, Error};
use kelda_proto::v1::{StartPosition, UpdateSchemaRequest};
use kelda_schema::Schema;

use super::{
    losses::offsets,
    model::{Cluster, reads},
    plan::{Action, Step},
};
use crate::commands::group::selects;

/// Those whose filter would read unprocessed JSON values as protobuf, after the `earlier` steps.
pub(super) async fn misreaders(
    client: &Client,
    cluster: &Cluster,
    request: &UpdateSchemaRequest,
    earlier: &[Step],
) -> Result<Vec<String>, Error> {
    let (topic, mut found) = (&request.topic, Vec::new());
    let first = request
        .schema
        .as_ref()
        .filter(|_| !cluster.schemas.contains_key(topic))
        .and_then(|it| Schema::load(&it.descriptor_set, &it.message_name).ok());
    let Some(change) = SchemaChange::between(None, first) else {
        return Ok(found);
    };
    for step in earlier {
        let Some((group, filter, start)) = reader(cluster, &step.action, topic) else {
            continue;
        };
        if change.harm(filter) != Some(Harm::MisreadsBacklog) {
            continue;
        }
        let has_backlog = if let Some(start) = start {
            let starts = offsets(client, topic, start).await?;
            starts.iter().any(|it| it.offset < it.end_offset)
        } else {
            let partitions = client.groups().describe(group).await?.partitions;
            let mut positions = partitions.into_iter().filter_map(|it| it.position);
            positions.any(|it| it.topic == *topic && it.lag_records > 0)
        };
        found.extend(has_backlog.then(|| group.to_owned()));
    }
    Ok(found)
}

/// The consumer group that a step gives a filter on the topic, that filter, and its start if it has no position there yet.
fn reader<'a>(
    cluster: &'a Cluster,
    action: &'a Action,
    topic: &str,
) -> Option<(&'a str, &'a str, Option<StartPosition>)> {
    match action {
        Action::CreateGroup(it) if selects(it.topics.as_ref()?, topic) => {
            let start = it.start.unwrap_or_else(StartPosition::earliest);
            Some((it.group.as_str(), it.filter.as_deref()?, Some(start)))
        }
        Action::UpdateGroup(it) if it.filter.is_some() || it.topics.is_some() => {
            let stored = cluster.groups.get(&it.group)?;
            let has_read = reads(stored, topic);
            let will_read = it.topics.as_ref().map_or(has_read, |it| selects(it, topic));
            let filter = it.filter.as_deref().unwrap_or(&stored.filter);
            let start = (!has_read).then(StartPosition::earliest);
            will_read.then_some((it.group.as_str(), filter, start))
        }
        _ => None,
    }
}

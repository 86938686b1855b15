//! Compares the options of a member with the consumer group that it is about to join.

use kelda_client::Groups;
use kelda_proto::v1::{ErrorReason, GroupMode, SubscribeHello};

use crate::{
    commands::group::{QueueOptions, selects},
    failure::{Exit, Failure},
};

/// Refuses settings of a queue without a queue. Returns notes that hold once the broker has accepted the hello.
pub(super) async fn check(
    groups: &Groups,
    hello: &SubscribeHello,
    queue: &QueueOptions,
) -> Result<Vec<String>, Failure> {
    let (name, mut notes) = (&hello.group, Vec::new());
    if hello.start.is_none() && hello.config.is_none() {
        return Ok(notes);
    }
    let group = match groups.describe(name).await {
        Ok(described) => described.group.unwrap_or_default(),
        Err(error) if error.reason() == Some(ErrorReason::UnknownGroup) => {
            let is_queue = matches!(hello.mode(), GroupMode::Queue | GroupMode::QueueByKey);
            if hello.config.is_some() && !is_queue {
                let message = format!(
                    "consumer group {name} does not exist yet: settings of a queue need --mode queue or --mode queue-by-key"
                );
                return Err(Failure::new(Exit::Usage, message));
            }
            return Ok(notes);
        }
        Err(error) => return Err(error.into()),
    };
    // One that has only committed offsets still takes a start for its other partitions, and any does for new topics.
    let named = hello.topics.clone().unwrap_or_default();
    let has_all = group.topics.as_ref().is_some_and(|had| {
        let has_prefix = named.prefix.is_empty()
            || named.prefix == had.prefix
            || group.added_prefixes.contains(&named.prefix);
        has_prefix && named.names.iter().all(|it| selects(had, it))
    });
    if hello.start.is_some() && has_all {
        notes.push(format!("note: --from is ignored, since consumer group {name} exists; to move it: kelda group reset {name} --to POSITION"));
    }
    let changes = queue.changes(&group).join(", ");
    if !changes.is_empty() {
        notes.push(format!(
            "note: changed for all members of {name}: {changes}"
        ));
    }
    Ok(notes)
}

//! Imports the consumer groups. The cluster maps the ids of topics, and cuts positions off at the ends of the logs.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use kelda_proto::v1::{ErrorReason, ImportGroupRequest};

use super::{QueueAges, Restored, Run, Target, ages::start_time_ms};
use crate::{Error, format::group::Group};

const GROUPS_AT_ONCE: usize = 4;

fn chosen<'a>(run: &'a Run<'_>) -> Vec<&'a Group> {
    let (topic, all) = (run.options.topic.as_ref(), run.manifest.groups.iter());
    all.filter(|it| topic.is_none_or(|topic| it.uses(topic)))
        .collect()
}

/// Names the damaged consumer groups, which an earlier run that has finished can only have skipped.
pub(super) async fn find_damaged(run: &Run<'_>, restored: &mut Restored) -> Result<(), Error> {
    for group in chosen(run) {
        match run.store.group(&run.manifest.id, group).await {
            Ok(_) => {}
            Err(error @ Error::Damaged { .. }) => {
                let name = &group.name;
                restored.damaged_groups.push(name.clone());
                let skipped = &mut restored.skipped_groups;
                skipped.insert(name.clone(), error.to_string());
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

pub(super) async fn import(
    run: &Run<'_>,
    targets: &[Target<'_>],
    restored: &mut Restored,
) -> Result<(), Error> {
    let times = targets
        .iter()
        .map(|it| (it.saved.name.as_str(), start_time_ms(&it.topic)));
    let times = &BTreeMap::from_iter(times);
    let groups = chosen(run).into_iter();
    let importing = groups
        .map(|it| async move { (it.name.clone(), Box::pin(import_one(run, it, times)).await) });
    let mut results = stream::iter(importing).buffered(GROUPS_AT_ONCE);
    while let Some((name, result)) = results.next().await {
        let reason = match result {
            Ok((false, _)) if run.options.new_name.is_some() => {
                "it does not read the topic under its new name".to_owned()
            }
            Ok((_, ages)) => {
                restored.queues.due_records += ages.due_records;
                restored.queues.expired_records += ages.expired_records;
                restored.groups.push(name);
                continue;
            }
            Err(error @ Error::Damaged { .. }) if run.options.skips_damaged => {
                restored.damaged_groups.push(name.clone());
                error.to_string()
            }
            Err(Error::Cluster { cause, .. })
                if cause.reason() == Some(ErrorReason::GroupMismatch) =>
            {
                cause.to_string()
            }
            Err(error) => return Err(error),
        };
        restored.skipped_groups.insert(name, reason);
    }
    Ok(())
}

/// Returns whether the cluster took any of its partitions. `times`: when the restore of each topic began.
async fn import_one(
    run: &Run<'_>,
    group: &Group,
    times: &BTreeMap<&str, i64>,
) -> Result<(bool, QueueAges), Error> {
    let renamed = run.options.topic.clone().zip(run.options.new_name.clone());
    let (from, to) = renamed.unwrap_or_default();
    let (mut has_partitions, mut ages) = (false, QueueAges::default());
    for page in run.store.group(&run.manifest.id, group).await? {
        ages.count(&page, |topic| times.get(topic).copied());
        let request = ImportGroupRequest {
            page: Some(page),
            restore_id: run.restore_id,
            renamed_from: from.clone(),
            renamed_to: to.clone(),
        };
        let imported = Box::pin(run.client.backups().import_group(request)).await;
        let action = format!("import consumer group {}", group.name);
        has_partitions |= imported.map_err(Error::cannot(action))?.partition_count > 0;
    }
    Ok((has_partitions, ages))
}

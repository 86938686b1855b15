//! Copies the consumer groups, each as of one instant.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_proto::v1::ErrorReason;

use super::Run;
use crate::{
    Error,
    format::{
        group::{self, Group},
        manifest::Manifest,
        names,
    },
};

const GROUPS_AT_ONCE: usize = 4;

pub(super) async fn copy(run: &Run<'_>, manifest: &mut Manifest) -> Result<(), Error> {
    let listed = run.client.groups().list_with_damage("").await;
    let listed = listed.map_err(Error::cannot("list the consumer groups"))?;
    let groups = listed.groups.iter().enumerate();
    let copying = groups.map(|(number, it)| copy_one(run, manifest, &it.name, number));
    let copied: Vec<_> = stream::iter(copying)
        .buffered(GROUPS_AT_ONCE)
        .try_collect()
        .await?;
    manifest.groups = copied.into_iter().flatten().collect();
    manifest.damaged_group_partitions = listed.damaged_partitions;
    Ok(())
}

/// Nothing if it is deleted by now, or has none of the selected topics.
async fn copy_one(
    run: &Run<'_>,
    manifest: &Manifest,
    name: &str,
    number: usize,
) -> Result<Option<Group>, Error> {
    let pages = match run.client.backups().export_group(name).await {
        Err(error) if error.reason() == Some(ErrorReason::UnknownGroup) => return Ok(None),
        pages => pages.map_err(Error::cannot(format!("export consumer group {name}")))?,
    };
    let (group, bytes) = group::encode(name, number, &pages);
    if !manifest.selection.is_empty() && !manifest.selection.iter().any(|it| group.uses(it)) {
        return Ok(None);
    }
    run.store
        .put(&names::group(&manifest.id, number), bytes)
        .await?;
    Ok(Some(group))
}

//! Copies the consumer groups, all as of a cut, or each as of one instant.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kelda_proto::v1::{ErrorReason, GroupExport};

use super::{Run, reuse::Earlier};
use crate::{
    Error,
    format::{
        group::{self, Group},
        manifest::Manifest,
        names,
    },
};

const GROUPS_AT_ONCE: usize = 4;
/// Copies from the previous backup get names of their own, since writes of the failed attempt may still be on their way.
const FIRST_OLD_NUMBER: usize = 1_000_000_000;

pub(super) async fn copy(
    run: &Run<'_>,
    earlier: &Earlier,
    manifest: &mut Manifest,
    cut_id: u64,
) -> Result<(), Error> {
    if run
        .unless_skipped(copy_all(run, manifest, cut_id).await)?
        .is_some()
    {
        return Ok(());
    }
    // The cluster lists all consumer groups or none. An older state repeats records, but skips none.
    manifest.groups_unavailable = true;
    let (id, groups) = &earlier.groups;
    for (number, group) in (FIRST_OLD_NUMBER..).zip(groups) {
        let pages = run.store.group(id, group).await?;
        let saved = save(run, manifest, &group.name, number, &pages).await?;
        manifest.groups.extend(saved);
    }
    Ok(())
}

async fn copy_all(run: &Run<'_>, manifest: &mut Manifest, cut_id: u64) -> Result<(), Error> {
    let listed = run.client.groups().list_with_damage("").await;
    let listed = listed.map_err(Error::cannot("list the consumer groups"))?;
    let groups = listed.groups.iter().enumerate();
    let copying = groups.map(|(number, it)| copy_one(run, manifest, &it.name, number, cut_id));
    let copied: Vec<_> = stream::iter(copying)
        .buffered(GROUPS_AT_ONCE)
        .try_collect()
        .await?;
    manifest.groups = copied.into_iter().flatten().collect();
    manifest.damaged_group_partitions = listed.damaged_partitions;
    Ok(())
}

/// Nothing if it is deleted by now, or younger than the cut.
async fn copy_one(
    run: &Run<'_>,
    manifest: &Manifest,
    name: &str,
    number: usize,
    cut_id: u64,
) -> Result<Option<Group>, Error> {
    let pages = match run.client.backups().export_group_at(name, cut_id).await {
        Err(error) if error.reason() == Some(ErrorReason::UnknownGroup) => return Ok(None),
        pages => pages.map_err(Error::cannot(format!("export consumer group {name}")))?,
    };
    save(run, manifest, name, number, &pages).await
}

/// Nothing if it has none of the selected topics.
async fn save(
    run: &Run<'_>,
    manifest: &Manifest,
    name: &str,
    number: usize,
    pages: &[GroupExport],
) -> Result<Option<Group>, Error> {
    let (group, bytes) = group::encode(name, number, pages);
    if !manifest.selection.is_empty() && !manifest.selection.iter().any(|it| group.uses(it)) {
        return Ok(None);
    }
    run.store
        .put(&names::group(&manifest.id, number), bytes)
        .await?;
    Ok(Some(group))
}

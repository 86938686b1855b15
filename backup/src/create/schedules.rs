//! Copies the schedules of the topics in a backup.

use std::collections::BTreeSet;

use kelda_client::Code;
use kelda_proto::v1::ErrorReason;

use super::{Earlier, Run};
use crate::{
    Error,
    format::manifest::{Encoded, Manifest},
};

/// Returns whether they are those of the previous backup, since the cluster could not list them.
pub(super) async fn copy(
    run: &Run<'_>,
    earlier: &Earlier,
    manifest: &mut Manifest,
) -> Result<bool, Error> {
    let listed = match run.client.schedules().list("").await {
        // A cluster with such an old node has none.
        Err(error) if error.code() == Code::Unimplemented => Some(Vec::new()),
        // Damage does not pass, and must not keep the records from being saved.
        Err(error) if error.reason() == Some(ErrorReason::CorruptData) => None,
        listed => run.unless_skipped(listed.map_err(Error::cannot("list the schedules")))?,
    };
    let is_unavailable = listed.is_none();
    let topics = BTreeSet::from_iter(manifest.topics.iter().map(|it| &it.name));
    let all = listed
        .unwrap_or_else(|| earlier.schedules.clone())
        .into_iter();
    manifest.schedules = all
        .filter(|it| topics.contains(&it.topic))
        .map(Encoded)
        .collect();
    Ok(is_unavailable)
}

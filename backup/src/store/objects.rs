//! Reads manifests, segments and consumer groups, and verifies each.

use kelda_proto::v1::{GroupExport, StoredBatch};

use super::Store;
use crate::{
    Error,
    format::{
        group::{self, Group},
        manifest::Manifest,
        names,
        segment::{self, Segment},
    },
    task,
};

/// Enough for eight million segments.
const MANIFEST_BYTES_MAX: u64 = 1 << 30;

impl Store {
    /// The ids of all backups, oldest first.
    pub(crate) async fn ids(&self) -> Result<Vec<String>, Error> {
        let objects = self.list(names::MANIFESTS).await?;
        let ids = objects
            .iter()
            .filter_map(|it| names::parse_manifest(&it.name));
        let mut ids = Vec::from_iter(ids.map(str::to_owned));
        ids.sort_unstable();
        Ok(ids)
    }

    /// The same, or only the one that is wanted; at least one.
    pub(crate) async fn chosen_ids(&self, wanted: Option<&str>) -> Result<Vec<String>, Error> {
        let mut ids = self.ids().await?;
        ids.retain(|id| wanted.is_none_or(|it| it.eq_ignore_ascii_case(id)));
        if ids.is_empty() {
            return Err(self.lacks(wanted.map_or("backup".to_owned(), |id| format!("backup {id}"))));
        }
        Ok(ids)
    }

    pub(crate) async fn manifest(&self, id: &str) -> Result<Manifest, Error> {
        let bytes = self.get(&names::manifest(id), MANIFEST_BYTES_MAX).await?;
        let id = id.to_owned();
        task::blocking(move || Manifest::decode(&id, &bytes)).await
    }

    /// Completes a backup.
    pub(crate) async fn put_manifest(&self, manifest: &Manifest) -> Result<(), Error> {
        let (name, bytes) = (names::manifest(&manifest.id), manifest.encode());
        if bytes.len() as u64 > MANIFEST_BYTES_MAX {
            let advice = "it would exceed 1 GiB: use --full with a larger --segment-bytes";
            return Err(self.failed("write", &name, &std::io::Error::other(advice)));
        }
        self.put(&name, bytes).await
    }

    pub(crate) async fn segment(
        &self,
        name: &str,
        segment: Segment,
    ) -> Result<Vec<StoredBatch>, Error> {
        let bytes = self.get(name, segment.bytes).await?;
        let decoded = task::blocking(move || segment::decode(&segment, bytes)).await;
        decoded.map_err(|damage| damage.of(name))
    }

    pub(crate) async fn group(&self, id: &str, group: &Group) -> Result<Vec<GroupExport>, Error> {
        let name = names::group(id, group.number);
        let bytes = self.get(&name, group.bytes).await?;
        group::decode(group, bytes).map_err(|damage| damage.of(&name))
    }
}

//! Reads manifests, segments and consumer groups, and verifies each.

use bytes::Bytes;
use kelda_proto::v1::{GroupExport, StoredBatch};

use super::Store;
use crate::{
    Damage, Error,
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
        let (name, id) = (names::manifest(id), id.to_owned());
        let decode = move |bytes: Bytes| Manifest::decode(&id, &bytes);
        self.read(&name, MANIFEST_BYTES_MAX, decode).await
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
        let object = name.to_owned();
        let decode = move |bytes| {
            segment::decode(&segment, bytes).map_err(|it| Damage::from(it).of(&object))
        };
        self.read(name, segment.bytes, decode).await
    }

    pub(crate) async fn group(&self, id: &str, group: &Group) -> Result<Vec<GroupExport>, Error> {
        let name = names::group(id, group.number);
        let (object, expected) = (name.clone(), group.clone());
        let decode = move |bytes| group::decode(&expected, bytes).map_err(|it| it.of(&object));
        self.read(&name, group.bytes, decode).await
    }

    /// Damage in a bucket must show twice: a proxy may have cut or changed a response that looks whole.
    async fn read<T: Send + 'static>(
        &self,
        name: &str,
        bytes_max: u64,
        decode: impl FnOnce(Bytes) -> Result<T, Error> + Clone + Send + 'static,
    ) -> Result<T, Error> {
        let mut is_last = !self.is_bucket();
        loop {
            let decode = decode.clone();
            let read = match self.get(name, bytes_max).await {
                Ok(bytes) => task::blocking(move || decode(bytes)).await,
                Err(error) => Err(error),
            };
            match read {
                Err(Error::Damaged { damage, .. }) if damage != Damage::Missing && !is_last => {
                    is_last = true;
                }
                read => return read,
            }
        }
    }
}

//! Opens the storage, and compares it with the marker before the node says anything to others.

use std::sync::{Arc, Weak};

use kelda_proto::internal::v1::CatalogState;

use super::StartError;
use crate::{
    config::Config,
    consensus::CatalogGroup,
    peers::Roll,
    storage::{self, Hooks, Marker, Storage},
    telemetry::Metrics,
    types::NodeId,
};

/// Upgrades and opens the storage. After a failure it is closed.
pub(super) async fn open_storage(
    config: &Config,
    marker: Option<&Marker>,
    metrics: &Arc<Metrics>,
    roll: &Roll,
    owner: &Arc<()>,
) -> Result<Storage, StartError> {
    let storage = open(config, metrics, roll, Arc::downgrade(owner)).await?;
    let Some(marker) = marker else {
        return Ok(storage);
    };
    let catalog = CatalogGroup::stored(&storage).await.unwrap_or_default();
    let Some(detail) = contradiction(marker, &catalog, roll.owner()) else {
        return Ok(storage);
    };
    if let Err(error) = storage.close().await {
        tracing::warn!(%error, "storage did not close cleanly");
    }
    let path = config.first_dir().display().to_string();
    Err(StartError::WrongMarker { path, detail })
}

async fn open(
    config: &Config,
    metrics: &Arc<Metrics>,
    roll: &Roll,
    owner: Weak<()>,
) -> Result<Storage, StartError> {
    let metrics = Arc::clone(metrics);
    let (aging, noting, roll) = (roll.clone(), roll.clone(), roll.clone());
    let exit = Hooks::exiting(crate::telemetry::logging::end).on_fatal;
    let hooks = Hooks {
        notes: Arc::new(move || noting.notes()),
        on_commit: Arc::new(move |commit| {
            aging.set_age(commit.commit_sequence);
            let log = metrics.log();
            log.committed(commit.entries, commit.bytes, commit.duration);
            log.synced(commit.sync_duration);
        }),
        // A program that has dropped its node may delete the directory before the last write.
        on_fatal: Arc::new(move |error| {
            if owner.strong_count() > 0 {
                exit(error);
            }
        }),
    };
    let (config, writers) = (config.storage(), config.writers());
    storage::upgrade(&config, &writers).await?;
    let open = move || {
        let storage = Storage::open_with(config, &writers, hooks)?;
        roll.resume(storage.commit_sequence_at_start(), &storage.notes());
        roll.compare_origin(storage.origin());
        Ok::<_, storage::OpenError>(storage)
    };
    let opened = kelda_task::spawn_blocking(open).await;
    opened
        .map_err(|error| StartError::Catalog(format!("opening the storage failed: {error}")))?
        .map_err(Into::into)
}

/// Says how the marker differs from the stored catalog, or from the node that has written the storage.
fn contradiction(marker: &Marker, catalog: &CatalogState, owner: Option<NodeId>) -> Option<String> {
    let (id, name) = (marker.node_id.0, &marker.node_name);
    if !catalog.cluster_id.is_empty() && catalog.cluster_id != marker.cluster_id {
        return Some(other_cluster(&marker.cluster_id, &catalog.cluster_id));
    }
    if let Some(NodeId(owner)) = owner.filter(|owner| *owner != marker.node_id) {
        return Some(format!(
            "it names node #{id}, but node #{owner} has written the data"
        ));
    }
    let by_id = catalog.nodes.iter().find(|node| node.id == id);
    // A new node may find only its predecessor in its catalog so far, under the same name. A checksum vouches for its id.
    let by_name = catalog.nodes.iter().find(|node| node.name == *name);
    let known = by_id.or(by_name.filter(|_| !marker.has_checksum))?;
    (known.id != id || known.name != *name).then(|| {
        format!(
            "it names node #{id} {name}, but the catalog has node #{} {}",
            known.id, known.name
        )
    })
}

/// The detail of [`StartError::WrongMarker`] for two cluster ids.
pub(super) fn other_cluster(marked: &str, stored: &str) -> String {
    format!("it names cluster {marked}, but the catalog is that of cluster {stored}")
}

#[cfg(test)]
mod tests {
    use kelda_proto::internal::v1::CatalogNode;

    use super::*;

    #[test]
    fn a_marker_must_fit_the_catalog_unless_its_node_is_new_or_removed() {
        let nodes = [1, 3].map(|id| CatalogNode {
            id,
            name: format!("node{id}"),
            ..CatalogNode::default()
        });
        let catalog = CatalogState {
            cluster_id: "c".to_owned(),
            nodes: nodes.into(),
            ..CatalogState::default()
        };
        for (cluster, id, name, has_checksum, owner, fits) in [
            ("c", 1, "node1", false, None, true),
            ("b", 1, "node1", true, None, false),
            ("c", 3, "node1", true, None, false),
            ("c", 5, "node1", false, None, false),
            ("c", 3, "node3", true, Some(1), false),
            ("c", 2, "node2", false, Some(2), true),
            ("c", 4, "node3", true, None, true),
        ] {
            let marker = Marker {
                format_version: storage::FORMAT_VERSION,
                cluster_id: cluster.to_owned(),
                node_id: NodeId(id),
                node_name: name.to_owned(),
                retired: None,
                has_checksum,
            };
            let found = contradiction(&marker, &catalog, owner.map(NodeId));
            assert_eq!(found.is_none(), fits, "{marker:?}: {found:?}");
        }
    }
}

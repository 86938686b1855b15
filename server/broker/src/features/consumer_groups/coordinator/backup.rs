//! The coordinator's side of an export and an import.

use std::sync::Arc;

use kelda_machine::consumer_group::Refusal;
use kelda_proto::{
    internal::v1::{GroupImport, TableRow, TableWrite},
    v1::{ExportGroupRequest, ImportGroupResponse},
};

use super::{
    Coordinator,
    calls::ConsumerGroupCall,
    context::{CoordinatorContext, Snapshots},
    dispatch::Serve,
    running::Running,
};
use crate::{ConsumerGroups, Error, consumer_groups::wire::Header};

impl ConsumerGroups {
    pub(crate) fn snapshots(&self) -> &Snapshots {
        &self.coordinators.snapshots
    }
}

/// The table has all that any client was told, so the consumer group need not be loaded.
impl Serve for ExportGroupRequest {
    async fn serve(
        &self,
        coordinator: &Coordinator,
        context: &Arc<CoordinatorContext>,
        header: Header<'_>,
    ) -> Result<TableWrite, Error> {
        let (tenure, group) = (
            coordinator.tenure().await?,
            header.consumer_group.to_owned(),
        );
        let (now, kept) = (tenure.table.table(), context.snapshots.get(self.cut_id));
        let table = match self.cut_id {
            0 => Some(&*now),
            _ => kept.as_ref().and_then(|it| it.get(&header.partition)),
        };
        let table = table.ok_or_else(|| Error::invalid("cut_id", "is not held: take a new cut"))?;
        let Some(rows) = table.rows(&group) else {
            return Err(Error::Group {
                group,
                refusal: Refusal::Unknown,
            });
        };
        let rows = rows.iter().map(|(key, value)| TableRow {
            key: key.clone(),
            value: Some(value.clone()),
        });
        Ok(TableWrite {
            rows: rows.collect(),
            group,
        })
    }
}

impl ConsumerGroupCall for GroupImport {
    async fn apply(&self, running: &Running, header: Header<'_>) -> Result<Self::Response, Error> {
        let request = self
            .request
            .as_ref()
            .ok_or_else(|| Error::invalid("request", "must be given"))?;
        running.wait_for_catalog(header).await?;
        let imported = running.change(|state, catalog| {
            let before = state.group.counts();
            let imported = state.group.import(request, &self.logs, catalog);
            // Also a page that fails may have added its topics.
            running.note_chooser(state, catalog, header.consumer);
            state.has_imported_counts |= state.group.counts() != before;
            imported
        });
        running.commit().await;
        let partition_count = imported.map_err(|refusal| running.refused(refusal))?;
        Ok(ImportGroupResponse { partition_count })
    }
}

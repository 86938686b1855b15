//! Describes a replica for the decision about a forced recovery.

use kelda_proto::internal::v1::{InspectedReplica, PartitionState};
use kelda_types::RaftGroupId;
use openraft::async_runtime::WatchReceiver as _;

use crate::{Group, Groups, OpenError, encode};

impl Group {
    /// Describes this replica. A leader asks its voters first.
    pub async fn inspect(&self) -> InspectedReplica {
        let leads = self.confirm_lead().await;
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let members = self
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let view = self.seat.partition.as_ref().map(|it| it.view());
        InspectedReplica {
            last: last.as_ref().map(encode::stored_log_id),
            configs: encode::stored_membership(members.membership(), None).configs,
            end_offset: view.map_or(0, |it| it.end.into()),
            append_time_ms: view.map_or(0, |it| it.append_time_ms),
            leads,
            leaderless_seconds: self.seat.leaderless_for().as_secs(),
            opening: false,
            damaged: self.seat.is_damaged(),
        }
    }
}

impl Groups {
    /// Describes a replica that is not open.
    ///
    /// # Errors
    /// If it cannot be read.
    pub async fn inspect_stored(
        &self,
        id: RaftGroupId,
        has_records: bool,
    ) -> Result<InspectedReplica, OpenError> {
        let state = self.storage.group(id).load().await?;
        let last = state.last.map(encode::log_id).transpose()?;
        let log: PartitionState = match state.applied.filter(|_| has_records) {
            Some(applied) => encode::whole(&encode::decode_applied(&applied)?.machine, "state")?,
            None => PartitionState::default(),
        };
        Ok(InspectedReplica {
            last: last.as_ref().map(encode::stored_log_id),
            end_offset: log.next_offset,
            append_time_ms: log.append_time_ms,
            ..InspectedReplica::default()
        })
    }
}

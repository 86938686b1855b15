//! Loads a partition from its state rows.

use kelda_machine::{
    compaction,
    partition::{Partition, idempotency, stages, tier},
};
use kelda_proto::internal::v1 as stored;
use kelda_storage::RaftGroupState;
use prost::Message;

use super::saved_states::KEY_PREFIX;
use crate::encode::{AppliedState, Invalid, whole};

pub(super) fn saved_rows<M: Message + Default>(
    state: &RaftGroupState,
    prefix: &[u8],
    what: &'static str,
) -> Result<Vec<M>, Invalid> {
    let rows = state.state_rows.iter();
    rows.filter(|(key, _)| key.starts_with(prefix))
        .map(|(_, row)| whole(row, what))
        .collect()
}

pub(super) fn saved_partition(
    state: &RaftGroupState,
    applied: &AppliedState,
) -> Result<Partition, Invalid> {
    let invalid = || Invalid::new("partition state");
    let partition: stored::PartitionState = whole(&applied.machine, "partition state")?;
    let prefixes = [
        KEY_PREFIX,
        idempotency::ROW_PREFIX,
        compaction::ROW_PREFIX,
        stages::ROW_PREFIX,
        tier::ROW_PREFIX,
    ];
    let sessions = state
        .state_rows
        .iter()
        .filter(|(key, _)| !prefixes.iter().any(|it| key.starts_with(it)))
        .map(|(id, row)| {
            let id = String::from_utf8(id.to_vec()).map_err(|_| invalid())?;
            Ok((id, whole(row, "session")?))
        })
        .collect::<Result<Vec<_>, Invalid>>()?;
    let keys = saved_rows(state, idempotency::ROW_PREFIX, "idempotency key")?;
    let stages = saved_rows(state, stages::ROW_PREFIX, "stage")?;
    let objects = saved_rows(state, tier::ROW_PREFIX, "description of an object")?;
    Partition::restore(partition, sessions)
        .and_then(|it| it.with_idempotency_keys(keys)?.with_stages(stages))
        .and_then(|it| it.with_tier_objects(objects))
        .map_err(|_| invalid())
}

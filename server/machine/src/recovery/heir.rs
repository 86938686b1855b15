//! The state of a recovered log whose records are all in objects (ADR 0062).

use kelda_proto::internal::v1::{PartitionSnapshot, TierObject, TierState};

use crate::{
    Invalid, ensure,
    partition::{
        Partition,
        tier::{OBJECTS_MAX, is_page},
    },
};

/// A partition that ends with the last of these objects. Of an `earlier` state it keeps all that needs no entry of the log.
///
/// # Errors
/// If there is no object, or the objects contradict each other.
pub fn heir(
    earlier: PartitionSnapshot,
    log_start: u64,
    objects: Vec<TierObject>,
) -> Result<Partition, Invalid> {
    let last = *objects.last().ok_or(Invalid("there is no object"))?;
    ensure(
        objects.len() <= OBJECTS_MAX,
        "too many segments follow a missing page",
    )?;
    let last_page = objects.iter().rfind(|it| is_page(it));
    let end = last.end_offset.cast_signed();
    let mut state = earlier.state.unwrap_or_default();
    (state.log_start_offset, state.next_offset) = (log_start.cast_signed(), end);
    (state.end_bytes, state.compaction) = (last.end_bytes, None);
    (state.append_time_ms, state.max_timestamp_ms) = (last.append_time_ms, last.max_timestamp_ms);
    state.falls.retain(|it| it.offset < end);
    state.refused.clear();
    if let Some(staging) = &mut state.staging {
        staging.holds.clear();
    }
    state.tier = Some(TierState {
        uploaded_end_offset: last.end_offset,
        uploaded_end_bytes: last.end_bytes,
        paged_end_offset: last_page.map_or(0, |it| it.end_offset),
        local_start_offset: last.end_offset,
    });
    Partition::from_snapshot(PartitionSnapshot {
        state: Some(state),
        stages: Vec::new(),
        tier_objects: objects,
        ..earlier
    })
}

//! The state of a recovered log whose records are all in objects, or trimmed (ADR 0062).

use kelda_proto::internal::v1::{PartitionSnapshot, TierObject, TierState};

use crate::{
    Invalid, ensure,
    partition::{
        Partition,
        tier::{OBJECTS_MAX, is_page},
    },
};

/// A partition that ends with the last of these objects, or at its start. Of an `earlier` state it keeps all that needs no entry
/// of the log.
///
/// # Errors
/// If the objects contradict each other.
pub fn heir(
    earlier: PartitionSnapshot,
    log_start: u64,
    mut objects: Vec<TierObject>,
) -> Result<Partition, Invalid> {
    let mut state = earlier.state.unwrap_or_default();
    let log_start = log_start.max(state.log_start_offset.cast_unsigned());
    objects.retain(|it| it.end_offset > log_start);
    ensure(
        objects.len() <= OBJECTS_MAX,
        "too many segments follow a missing page",
    )?;
    if let Some(last) = objects.last() {
        (state.end_bytes, state.append_time_ms) = (last.end_bytes, last.append_time_ms);
        state.max_timestamp_ms = last.max_timestamp_ms;
    }
    let last_page = objects.iter().rfind(|it| is_page(it));
    let end = objects.last().map_or(log_start, |it| it.end_offset);
    (state.log_start_offset, state.next_offset) = (log_start.cast_signed(), end.cast_signed());
    state.compaction = None;
    state.falls.retain(|it| it.offset < end.cast_signed());
    state.refused.clear();
    if let Some(staging) = &mut state.staging {
        staging.holds.clear();
    }
    state.tier = Some(TierState {
        uploaded_end_offset: end,
        uploaded_end_bytes: state.end_bytes,
        paged_end_offset: last_page.map_or(0, |it| it.end_offset),
        local_start_offset: end,
    });
    Partition::from_snapshot(PartitionSnapshot {
        state: Some(state),
        stages: Vec::new(),
        tier_objects: objects,
        ..earlier
    })
}

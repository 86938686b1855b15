//! The stalled consumer groups in the figures. Their coordinators find them with each snapshot.

use std::collections::BTreeMap;

use kelda_proto::{
    internal::v1::{MeasureRequest, MeasuredTable},
    v1,
};

use crate::{Visibility, consumer_groups::redact_stalls, contract::count};

/// Stalled consumer groups that are named for a table, and for the cluster.
const STALLED_MAX: usize = 100;

/// Those of one node, by name.
pub(super) type Stalled = BTreeMap<String, Vec<v1::GroupStall>>;

/// Adds the stalls that a request asks for to the answer for a table. `all` has its consumer groups in order of name.
pub(super) fn complete(
    table: &mut MeasuredTable,
    request: &MeasureRequest,
    all: &[v1::GroupStats],
    stalled: &Stalled,
) {
    for group in &mut table.groups {
        group.stalls = stalled.get(&group.group).cloned().unwrap_or_default();
    }
    if !request.stalled {
        return;
    }
    let own = stalled.iter().filter_map(|(name, stalls)| {
        let index = all.binary_search_by(|it| it.group.cmp(name)).ok()?;
        Some((&all[index], stalls))
    });
    let own = Vec::from_iter(own);
    table.stalled_count = count(own.len());
    let named = own.into_iter().take(STALLED_MAX);
    table
        .stalled
        .extend(named.map(|(group, stalls)| v1::GroupStats {
            group: group.group.clone(),
            lag_records: group.lag_records,
            dead_letters: group.dead_letters,
            member_count: group.member_count,
            paused: group.paused,
            stalls: stalls.clone(),
            ..v1::GroupStats::default()
        }));
}

/// Leaves a consumer group the stalls that a caller may see.
pub(super) fn redact(group: &mut v1::GroupStats, visible: &Visibility) {
    redact_stalls(&mut group.stalls, visible, visible.has_all_topics());
}

/// Counts the stalled consumer groups of all tables, and names the first that a caller may see.
pub(super) fn add_up(
    sum: &mut v1::GetClusterStatsResponse,
    tables: &BTreeMap<i32, MeasuredTable>,
    visible: &Visibility,
) {
    let counts = tables.values().map(|it| it.stalled_count);
    sum.stalled_group_count = counts.fold(0, i32::saturating_add);
    let mut groups = Vec::from_iter(tables.values().flat_map(|it| &it.stalled));
    groups.retain(|it| visible.has_group(&it.group));
    groups.sort_unstable_by_key(|&it| &it.group);
    let shown = groups.into_iter().filter_map(|group| {
        let mut group = group.clone();
        redact(&mut group, visible);
        if !visible.has_all_topics() {
            (group.lag_records, group.dead_letters) = (None, None);
        }
        (!group.stalls.is_empty()).then_some(group)
    });
    sum.stalled_groups = shown.take(STALLED_MAX).collect();
}

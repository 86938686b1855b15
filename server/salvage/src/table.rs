//! Recovers the consumer groups of one partition of `__groups`.

use std::collections::BTreeSet;

use kelda_machine::{
    consumer_group::{ConsumerGroup, Now},
    table::Table,
};
use kelda_proto::internal::v1::{
    GroupRow, TableRow, TableSnapshot, TableWrite, TransactionId, group_row::Row,
};
use kelda_storage::salvage::Log;
use kelda_types::LogIndex;
use prost::Message as _;

use crate::{
    Error, GroupsReport,
    saved::{Saved, command, ends_before},
};

/// Applies every readable entry. Returns the rows, and whether no entry is lost.
pub(crate) fn replay(log: &Log<'_>) -> Result<(TableSnapshot, bool), Error> {
    let saved = [Saved::snapshot(log), Saved::applied(log)]
        .into_iter()
        .flatten();
    let restored = saved.filter_map(|it| Some((Table::restore(&it.machine).ok()?, it.next_index)));
    let (mut table, mut next) = restored.max_by_key(|(_, next)| *next).unwrap_or_default();
    let mut is_whole = true;
    while let Some(entry) = log.entry_from(LogIndex(next))? {
        is_whole &= entry.head.id.index.0 == next;
        next = entry.head.id.index.0 + 1;
        if let Some(write) = command(&entry) {
            // The node has refused a write to a full table, too.
            let _ = table.apply(&write);
        }
    }
    Ok((table.snapshot(), is_whole && ends_before(log, next)))
}

/// Returns the rows of the consumer groups, and a report if anything is lost.
pub(crate) fn recover(log: &Log<'_>) -> Result<(TableSnapshot, Option<GroupsReport>), Error> {
    let (mut snapshot, is_whole) = replay(log)?;
    if is_whole {
        return Ok((snapshot, None));
    }
    let mut report = GroupsReport::default();
    snapshot.writes.retain_mut(|group| {
        drop_dangling(group);
        let rows = group
            .rows
            .iter()
            .filter_map(|it| Some((&it.key, it.value.as_ref()?)));
        let loads =
            !group.rows.is_empty() && ConsumerGroup::restore(rows, Now::default(), 0).is_ok();
        let names = if loads {
            &mut report.kept
        } else {
            &mut report.lost
        };
        names.push(group.group.clone());
        loads
    });
    Ok((snapshot, Some(report)))
}

/// Drops the stages of consumer groups, so that their inputs are processed again. Adds their transactions to `staged`.
pub(crate) fn drop_stages(table: &mut TableSnapshot, staged: &mut BTreeSet<TransactionId>) {
    for group in &mut table.writes {
        group.rows.retain(|row| match decode(row) {
            Some(Row::Stage(stage)) => {
                staged.extend(stage.transaction);
                false
            }
            _ => true,
        });
    }
}

/// Removes references to rows that a lost entry has written. A row refers only to rows before it.
fn drop_dangling(group: &mut TableWrite) {
    let (mut topics, mut members) = (BTreeSet::new(), BTreeSet::new());
    let mut partitions = BTreeSet::new();
    group.rows.retain_mut(|stored| {
        match decode(stored) {
            Some(Row::Settings(settings)) => topics.extend(settings.topic_ids.into_values()),
            Some(Row::Member(member)) => members.extend(member.stream.map(|it| it.member_id)),
            Some(Row::Position(position)) if !topics.contains(&position.topic_id) => return false,
            Some(Row::Position(mut position)) => {
                partitions.insert((position.topic_id, position.partition));
                if !members.contains(&position.owner) {
                    (position.owner, position.revoking) = Default::default();
                    let row = Some(Row::Position(position));
                    stored.value = Some(GroupRow { row }.encode_to_vec().into());
                }
            }
            Some(Row::Chunk(it)) => return partitions.contains(&(it.topic_id, it.partition)),
            Some(Row::Stage(_)) => return false,
            _ => {}
        }
        true
    });
}

pub(crate) fn decode(row: &TableRow) -> Option<Row> {
    GroupRow::decode(row.value.clone()?).ok()?.row
}

//! What a member's stream in the mode LOG must tell the coordinator about records that do not match the filter.
//!
//! Members commit the offset after each record that they get. So the last range of unmatched records is reported again after each
//! commit, which may be the one that lets the committed offset move past it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use kelda_proto::{internal::v1::UnmatchedRecords, v1::OffsetRange};

use super::PartitionId;

/// With so many new ranges, a stream must report before it reads on.
const RANGES_MAX: usize = 8192;

/// A partition in the epoch of its assignment.
type Owned = (PartitionId, u64);

/// See the module.
#[derive(Debug, Default)]
pub struct Unreported {
    partitions: BTreeMap<Owned, Partition>,
    changed: BTreeSet<Owned>,
    new_ranges: usize,
}

#[derive(Debug, Default)]
struct Partition {
    /// The last that was reported, and all later ones.
    ranges: Vec<OffsetRange>,
    /// Offset of the first record that was sent.
    first_sent: Option<i64>,
    /// Offset after the last.
    sent_end: i64,
    committed: i64,
}

impl Unreported {
    /// The stream has scanned these offsets, and sends the ascending `matches` among them.
    pub fn scanned(&mut self, owned: Owned, offsets: Range<i64>, matches: &[i64]) {
        let partition = self.partitions.entry(owned).or_default();
        partition.first_sent = partition.first_sent.or(matches.first().copied());
        partition.sent_end = matches.last().map_or(partition.sent_end, |last| last + 1);
        let starts = [offsets.start]
            .into_iter()
            .chain(matches.iter().map(|it| it + 1));
        let ends = matches.iter().copied().chain([offsets.end]);
        for (start_offset, end_offset) in starts.zip(ends).filter(|(start, end)| start < end) {
            match partition.ranges.last_mut() {
                Some(last) if last.end_offset == start_offset => last.end_offset = end_offset,
                _ => {
                    partition.ranges.push(OffsetRange {
                        start_offset,
                        end_offset,
                    });
                    self.new_ranges += 1;
                }
            }
            self.changed.insert(owned);
        }
    }

    /// The member commits an offset. The next report MUST NOT reach the coordinator before that commit.
    pub fn committing(&mut self, owned: Owned, offset: i64) {
        if let Some(partition) = self.partitions.get_mut(&owned) {
            partition.committed = partition.committed.max(offset);
            self.changed.insert(owned);
        }
    }

    /// The member has lost a partition.
    pub fn forget(&mut self, owned: Owned) {
        self.partitions.remove(&owned);
    }

    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.changed.is_empty()
    }

    /// Whether the stream must report before it reads on.
    pub fn is_full(&self) -> bool {
        self.new_ranges >= RANGES_MAX
    }

    /// Whether the member has committed all records that it was sent.
    pub fn is_all_committed(&self) -> bool {
        self.partitions
            .values()
            .all(|it| it.committed >= it.sent_end)
    }

    /// The next report.
    pub fn take(&mut self) -> Vec<UnmatchedRecords> {
        self.new_ranges = 0;
        let changed = std::mem::take(&mut self.changed).into_iter();
        let report = changed.filter_map(|(id, epoch)| {
            let partition = self.partitions.get_mut(&(id, epoch))?;
            let (first, last) = (*partition.ranges.first()?, *partition.ranges.last()?);
            Some(UnmatchedRecords {
                topic_id: id.topic.0,
                partition: id.number.0,
                epoch,
                is_at_start: partition.first_sent.is_none_or(|it| it >= first.end_offset),
                sent_end_offset: partition.sent_end,
                ranges: std::mem::replace(&mut partition.ranges, vec![last]),
            })
        });
        report.collect()
    }
}

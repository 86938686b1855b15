//! The numbers and names that a message or an enum reserves.

use std::collections::BTreeSet;
use std::ops::Range;

use prost_reflect::{EnumDescriptor, MessageDescriptor};

use crate::text;

pub(crate) struct Reserved<'a> {
    /// Sorted, with neighbours joined: `1, 2` and `1 to 2` reserve the same.
    pub(crate) ranges: Vec<Range<i64>>,
    pub(crate) names: BTreeSet<&'a str>,
}

impl<'a> Reserved<'a> {
    pub(crate) fn of_message(message: &'a MessageDescriptor) -> Self {
        let ranges = message
            .reserved_ranges()
            .map(|range| range.start.into()..range.end.into());
        Self::new(ranges.collect(), message.reserved_names().collect())
    }

    pub(crate) fn of_enum(declared: &'a EnumDescriptor) -> Self {
        let ranges = declared
            .reserved_ranges()
            .map(|range| i64::from(*range.start())..i64::from(*range.end()) + 1);
        Self::new(ranges.collect(), declared.reserved_names().collect())
    }

    fn new(mut ranges: Vec<Range<i64>>, names: BTreeSet<&'a str>) -> Self {
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, kept| {
            let touches = kept.end == next.start;
            if touches {
                kept.end = next.end;
            }
            touches
        });
        Self { ranges, names }
    }

    pub(crate) fn has_number(&self, number: i64) -> bool {
        self.covers(&(number..number + 1))
    }

    /// Says what `earlier` reserved and this does not, if anything.
    pub(super) fn lost_since(&self, earlier: &Self) -> Option<String> {
        let ranges = earlier.ranges.iter().filter(|range| !self.covers(range));
        let ranges = ranges.map(|range| text::range(range.start, range.end - 1, i64::MAX));
        let names = earlier
            .names
            .difference(&self.names)
            .map(|name| format!("{name:?}"));
        let lost: Vec<_> = ranges.chain(names).collect();
        (!lost.is_empty()).then(|| format!("it must still reserve {}", lost.join(", ")))
    }

    fn covers(&self, wanted: &Range<i64>) -> bool {
        let index = self.ranges.partition_point(|range| range.end < wanted.end);
        self.ranges
            .get(index)
            .is_some_and(|range| range.start <= wanted.start)
    }
}

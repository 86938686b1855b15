//! Look-up tables that both passes use.

use std::{cell::RefCell, collections::HashMap, ops::RangeInclusive, sync::Arc};

use kelda_schema::{Schema, json::unknown_enum_number};
use prost_reflect::{EnumDescriptor, Kind, MessageDescriptor};

/// Field numbers below this are found without a search.
const DIRECT: usize = 32;

/// The messages of a schema. Tables refer to them by index, because types can be recursive. The root has index 0.
pub(crate) struct Types {
    pub(crate) messages: Vec<MessageDescriptor>,
    indexes: HashMap<String, usize>,
    /// Thousands of fields may share an enum with thousands of values.
    enums: RefCell<HashMap<String, Arc<EnumValues>>>,
}

#[derive(Debug)]
pub(crate) struct EnumValues {
    pub(crate) defined: Ranges,
    pub(crate) reserved: Ranges,
}

/// A set of numbers, as sorted ranges that do not touch.
#[derive(Debug)]
pub(crate) struct Ranges(Vec<(i64, i64)>);

/// Finds the position of a field number in a sorted list.
#[derive(Debug)]
pub(crate) struct Positions {
    direct: [Option<u8>; DIRECT],
    numbers: Vec<u32>,
}

impl Types {
    pub(crate) fn new(schema: &Schema) -> Self {
        let messages = schema.messages();
        let names = messages.iter().map(|it| it.full_name().to_owned());
        Self {
            indexes: names.zip(0..).collect(),
            messages,
            enums: RefCell::default(),
        }
    }

    /// The index of a field's type, if that is a message.
    pub(crate) fn index(&self, kind: &Kind) -> Option<usize> {
        self.indexes.get(kind.as_message()?.full_name()).copied()
    }

    pub(crate) fn values(&self, of: &EnumDescriptor) -> Arc<EnumValues> {
        let mut enums = self.enums.borrow_mut();
        let values = enums.entry(of.full_name().to_owned()).or_insert_with(|| {
            // JSON stores this number for a reserved name.
            let stand_in = of.reserved_names().next().map(|_| unknown_enum_number(of));
            Arc::new(EnumValues {
                defined: Ranges::new(of.values().map(|it| it.number()..=it.number())),
                reserved: Ranges::new(of.reserved_ranges().chain(stand_in.map(|it| it..=it))),
            })
        });
        Arc::clone(values)
    }
}

impl Ranges {
    pub(crate) fn new<T: Into<i64>>(ranges: impl Iterator<Item = RangeInclusive<T>>) -> Self {
        let mut ranges: Vec<(i64, i64)> = ranges
            .map(RangeInclusive::into_inner)
            .map(|(first, last)| (first.into(), last.into()))
            .collect();
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        Self(ranges)
    }

    pub(crate) fn contains(&self, number: impl Into<i64>) -> bool {
        let number = number.into();
        let after = self.0.partition_point(|(first, _)| *first <= number);
        self.0[..after]
            .last()
            .is_some_and(|(_, last)| number <= *last)
    }
}

impl Positions {
    pub(crate) fn new(numbers: Vec<u32>) -> Self {
        assert!(numbers.is_sorted(), "fields are sorted by number");
        let position = |number: usize| numbers.binary_search(&(number as u32)).ok();
        Self {
            direct: std::array::from_fn(|number| position(number).map(|it| it as u8)),
            numbers,
        }
    }

    #[inline(always)]
    pub(crate) fn of(&self, number: u32) -> Option<usize> {
        match self.direct.get(number as usize) {
            Some(position) => position.map(usize::from),
            None => self.numbers.binary_search(&number).ok(),
        }
    }
}

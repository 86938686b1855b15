//! Names of enum values that the schema does not have. Their numbers would pass in a binary message.

use prost_reflect::{EnumDescriptor, Kind};

use super::Encoder;
use crate::json::{Result, scalar, well_known::is_null};

/// Stands for a name whose number nobody knows. An omitted field would read as the enum's first value, which was not sent.
pub fn unknown_enum_number(values: &EnumDescriptor) -> i32 {
    let mut number = i32::MAX;
    while values.get_value(number).is_some() {
        number -= 1;
    }
    number
}

impl Encoder<'_> {
    /// The number for a name that is no value of the enum.
    pub(super) fn unknown_name(&mut self, values: &EnumDescriptor, name: &str) -> Result<i32> {
        let kind = Kind::Enum(values.clone());
        let reserved_count = values.reserved_names().len();
        self.budget.spend(reserved_count, "reserved enum names")?;
        let is_reserved = values.reserved_names().any(|it| it == name);
        if !is_reserved && (!self.allows_unknown || is_null(&kind)) {
            return Err(scalar::unfit(&kind, name));
        }
        // A schema does not say which of several reserved names had which number.
        let mut ranges = values.reserved_ranges();
        if let (true, 1, Some(range), None) =
            (is_reserved, reserved_count, ranges.next(), ranges.next())
            && range.start() == range.end()
        {
            return Ok(*range.start());
        }
        let number = unknown_enum_number(values);
        let tried = i32::MAX.abs_diff(number) as usize;
        self.budget.spend(tried, "enum values")?;
        Ok(number)
    }
}

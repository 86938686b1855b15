//! Checks the reserved and extension ranges of a file.
//!
//! `prost-reflect` compares each number with each range and keeps an error for each pair, which takes gigabytes where ranges overlap.

use std::ops::RangeInclusive;

use kelda_schema::limits::LIST_LENGTH_MAX;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

/// Numbers of the fields that list messages and enums: see descriptor.proto.
const IN_FILE: [i32; 2] = [4, 5];
const IN_MESSAGE: [i32; 2] = [3, 4];

/// After a mistake, the path of its type as `SourceCodeInfo` has it, and the cause.
type Checked = Result<(), (Vec<i32>, String)>;

pub(super) fn check(file: &FileDescriptorProto) -> Checked {
    check_types(&[], &file.message_type, &file.enum_type)
}

fn check_types(
    parent: &[i32],
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) -> Checked {
    let [of_messages, of_enums] = if parent.is_empty() {
        IN_FILE
    } else {
        IN_MESSAGE
    };
    for (index, message) in (0..).zip(messages) {
        let path = [parent, &[of_messages, index]].concat();
        let reserved = message
            .reserved_range
            .iter()
            .map(|it| (it.start(), it.end()));
        let extensions = message
            .extension_range
            .iter()
            .map(|it| (it.start(), it.end()));
        let ranges = reserved
            .chain(extensions)
            .map(|(start, end)| start..=end.saturating_sub(1));
        check_ranges(&path, ranges.collect())?;
        check_types(&path, &message.nested_type, &message.enum_type)?;
    }
    for (index, declared) in (0..).zip(enums) {
        let ranges = declared
            .reserved_range
            .iter()
            .map(|it| it.start()..=it.end());
        check_ranges(&[parent, &[of_enums, index]].concat(), ranges.collect())?;
    }
    Ok(())
}

fn check_ranges(path: &[i32], mut ranges: Vec<RangeInclusive<i32>>) -> Checked {
    ranges.sort_by_key(|it| *it.start());
    let cause = match ranges.windows(2).find(|it| it[1].start() <= it[0].end()) {
        Some(pair) => format!(
            "two ranges of this type have the number {}",
            pair[1].start()
        ),
        None if ranges.len() > LIST_LENGTH_MAX => {
            format!("this type has more than {LIST_LENGTH_MAX} ranges")
        }
        None => return Ok(()),
    };
    Err((path.to_vec(), cause))
}

//! One standard rule, applied to one value.

use std::{ops::RangeInclusive, sync::Arc};

use kelda_cel::{Fuel, Pattern};

use super::scalar::{NAN, Raw};
use crate::{
    error::{Checked, Violation, clip},
    formats::Format,
    structure::is_ascii,
    table::EnumValues,
};

/// The longest path in a rule for a field mask. It bounds the number of prefixes that are looked up.
pub(super) const MASK_PATH_BYTES_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Check {
    id: String,
    message: String,
    pub(super) test: Test,
}

/// The condition for a valid value. Lists are sorted, and the flag beside them says whether the value must be in them.
#[derive(Debug)]
pub(super) enum Test {
    Inside(RangeInclusive<i128>),
    Outside(RangeInclusive<i128>),
    /// Nanoseconds after the present time.
    FromNow(RangeInclusive<i128>),
    Numbers(Vec<i128>, bool),
    Defined(Arc<EnumValues>),
    Bytes(RangeInclusive<i128>),
    Characters(RangeInclusive<i128>),
    Texts(Vec<Vec<u8>>, bool),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Contains(Vec<u8>, bool),
    Format(Format),
    Pattern(Pattern),
    /// The paths of a field mask, in their order.
    Mask(Vec<Vec<u8>>),
    /// Applies to each path of a field mask. A list covers the subpaths of its paths, too.
    MaskPaths(Vec<Vec<u8>>, bool),
}

impl Check {
    pub(super) fn new(id: String, message: &str, test: Test) -> Self {
        Self {
            id,
            message: clip(message),
            test,
        }
    }

    #[inline(always)]
    pub(super) fn apply(
        &self,
        number: i128,
        bytes: &[u8],
        now_ns: i128,
        fuel: &mut Fuel,
    ) -> Checked {
        let is_valid = match &self.test {
            Test::Inside(range) => range.contains(&number),
            Test::Outside(range) => number != NAN && !range.contains(&number),
            Test::FromNow(range) => range.contains(&(number - now_ns)),
            Test::Numbers(list, wanted) => list.binary_search(&number).is_ok() == *wanted,
            Test::Defined(values) => values.defined.contains(number as i32),
            Test::Bytes(range) => range.contains(&(bytes.len() as i128)),
            Test::Characters(range) => range.contains(&(characters(bytes) as i128)),
            Test::Texts(list, wanted) => has(list, bytes) == *wanted,
            Test::Prefix(prefix) => bytes.starts_with(prefix),
            Test::Suffix(suffix) => bytes.ends_with(suffix),
            Test::Contains(part, wanted) => contains(bytes, part) == *wanted,
            Test::Format(is_valid) => is_valid(bytes),
            Test::Pattern(pattern) => pattern.is_match(bytes, fuel)?,
            Test::Mask(list) => paths(bytes).eq(list.iter().map(Vec::as_slice)),
            Test::MaskPaths(list, wanted) => paths(bytes).all(|it| covers(list, it) == *wanted),
        };
        if is_valid {
            Ok(())
        } else {
            Err(Violation::new(&self.id, &self.message))
        }
    }
}

fn characters(text: &[u8]) -> usize {
    if is_ascii(text) {
        return text.len();
    }
    text.iter().filter(|byte| **byte & 0xc0 != 0x80).count()
}

fn has(list: &[Vec<u8>], text: &[u8]) -> bool {
    list.binary_search_by(|it| it.as_slice().cmp(text)).is_ok()
}

/// The search prepares `part` each time, so a part that is longer than the text must not reach it.
#[inline(never)]
fn contains(text: &[u8], part: &[u8]) -> bool {
    part.len() <= text.len() && memchr::memmem::find(text, part).is_some()
}

pub(super) fn paths(mask: &[u8]) -> impl Iterator<Item = &[u8]> {
    Raw::of_bytes(mask).all(1).map(|it| it.bytes)
}

fn covers(list: &[Vec<u8>], path: &[u8]) -> bool {
    memchr::memchr_iter(b'.', path)
        .chain([path.len()])
        .take_while(|end| *end <= MASK_PATH_BYTES_MAX)
        .any(|end| has(list, &path[..end]))
}

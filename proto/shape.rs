//! Measures an encoded request without decoding it, so that its memory and its work can be counted first.

use crate::batch::wire::{BYTES, Fields, GROUP_END, GROUP_START, Walk as _};

/// Memory for an item of a list: the decoded item, its part of the list's spare capacity, and its place in a batch.
pub const ITEM_BYTES: usize = 192;
/// Memory for a number in a list, with spare capacity.
const NUMBER_BYTES: usize = 16;

/// The fields of a message that allocate when they are decoded, each with its number and its name.
#[derive(Clone, Copy, Debug)]
pub struct Shape(pub(crate) &'static [(u32, &'static str, Field)]);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Field {
    Text,
    Texts,
    /// A list of `bytes`, whose items share the memory of the request.
    Slices,
    Numbers,
    Message(Shape),
    Messages(Shape),
}

/// The cost of decoding a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Fields at all depths, also unknown ones. The time grows with them.
    pub fields: usize,
    /// Messages, strings and bytes in lists.
    pub items: usize,
    /// Memory beside that of the encoded message, about.
    pub bytes: usize,
}

/// Why a walk has ended before its message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stopped {
    /// It has reached its limit.
    #[error("too many fields: send less at once")]
    TooManyFields,
    /// No decoder accepts the message.
    #[error("a field is malformed")]
    Malformed,
}

impl From<crate::batch::Error> for Stopped {
    fn from(_: crate::batch::Error) -> Self {
        Self::Malformed
    }
}

impl Shape {
    /// Counts only the outermost fields.
    pub const FLAT: Self = Self(&[]);

    /// The shape of the requests of the clients' method with this path.
    pub fn of_method(path: &str) -> Option<Self> {
        crate::methods::find(path).map(|(_, shape)| shape)
    }

    /// The numbers of the fields along a path of names. It runs in constants, where a wrong name fails the build.
    pub(crate) const fn path<const N: usize>(mut self, names: [&str; N]) -> [u32; N] {
        let (mut numbers, mut depth) = ([0; N], 0);
        while depth < N {
            let [(number, name, field), rest @ ..] = self.0 else {
                panic!("the request has no such list");
            };
            self = Self(rest);
            // `==` is not const.
            if name.eq_ignore_ascii_case(names[depth]) {
                numbers[depth] = *number;
                depth += 1;
                self = match *field {
                    Field::Message(inner) | Field::Messages(inner) => inner,
                    _ => Self::FLAT,
                };
            }
        }
        numbers
    }

    /// Measures a message.
    ///
    /// # Errors
    /// If it is malformed, or has more than `fields_max` fields.
    pub fn measure(self, encoded: &[u8], fields_max: usize) -> Result<Size, Stopped> {
        let mut size = Size::default();
        self.add(encoded, fields_max, &mut size)?;
        size.bytes += size.items * ITEM_BYTES;
        Ok(size)
    }

    /// The recursion ends, because no message of the contract contains itself.
    fn add(self, encoded: &[u8], fields_max: usize, size: &mut Size) -> Result<(), Stopped> {
        let (mut fields, mut depth) = (Fields(encoded), 0);
        while !fields.is_empty() {
            size.fields += 1;
            if size.fields > fields_max {
                return Err(Stopped::TooManyFields);
            }
            let (number, value) = next(&mut fields, &mut depth)?;
            let Some(&(_, _, field)) = self.0.iter().find(|it| it.0 == number) else {
                continue;
            };
            match (field, value) {
                (Field::Numbers, packed) => {
                    let count_max = packed.map_or(1, <[u8]>::len);
                    size.fields += count_max;
                    size.bytes += count_max * NUMBER_BYTES;
                }
                (_, None) => {}
                (Field::Text, Some(text)) => size.bytes += text.len(),
                (Field::Texts, Some(text)) => {
                    size.items += 1;
                    size.bytes += text.len();
                }
                (Field::Slices, Some(_)) => size.items += 1,
                (Field::Message(shape), Some(inner)) => shape.add(inner, fields_max, size)?,
                (Field::Messages(shape), Some(inner)) => {
                    size.items += 1;
                    shape.add(inner, fields_max, size)?;
                }
            }
        }
        if size.fields > fields_max {
            return Err(Stopped::TooManyFields);
        }
        Ok(())
    }
}

/// The value of a string, bytes or message field. As for a decoder, the last one counts.
///
/// # Errors
/// If the outermost fields are malformed, or more than `fields_max`.
pub fn last_value(
    encoded: &[u8],
    number: u32,
    fields_max: usize,
) -> Result<Option<&[u8]>, Stopped> {
    let (mut fields, mut depth, mut last) = (Fields(encoded), 0, None);
    for _ in 0..=fields_max {
        if fields.is_empty() {
            return Ok(last);
        }
        let (found, value) = next(&mut fields, &mut depth)?;
        last = value.filter(|_| found == number).or(last);
    }
    Err(Stopped::TooManyFields)
}

/// The first item of a list of strings, bytes or messages.
///
/// # Errors
/// If the fields up to it are malformed, or more than `fields_max`.
pub fn first_value(
    encoded: &[u8],
    number: u32,
    fields_max: usize,
) -> Result<Option<&[u8]>, Stopped> {
    let (mut fields, mut depth) = (Fields(encoded), 0);
    for _ in 0..=fields_max {
        if fields.is_empty() {
            return Ok(None);
        }
        let (found, value) = next(&mut fields, &mut depth)?;
        if found == number && value.is_some() {
            return Ok(value);
        }
    }
    Err(Stopped::TooManyFields)
}

/// The number of the next field, and its value if it has a length. One group could have millions of fields, so this steps
/// through groups, and gives their fields the number 0.
#[inline]
fn next<'a>(
    fields: &mut Fields<'a>,
    depth: &mut usize,
) -> Result<(u32, Option<&'a [u8]>), Stopped> {
    let (number, wire_type) = fields.key()?;
    let mut value = None;
    match wire_type {
        BYTES => value = Some(fields.bytes(BYTES)?),
        GROUP_START => *depth += 1,
        GROUP_END => *depth = depth.checked_sub(1).ok_or(Stopped::Malformed)?,
        _ => fields.skip(number, wire_type, 1)?,
    }
    Ok((if *depth == 0 { number } else { 0 }, value))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::{payload, v1};

    fn measure(method: &str, encoded: &[u8], fields_max: usize) -> Result<Size, Stopped> {
        let shape = Shape::of_method(&format!("/kelda.v1.{method}")).unwrap();
        shape.measure(encoded, fields_max)
    }

    #[test]
    fn records_headers_texts_and_numbers_count() {
        let record = v1::LogRecord {
            headers: vec![v1::Header::default(); 2],
            ..Default::default()
        };
        let produce = v1::ProduceRequest {
            topic: "orders".to_owned(),
            payload: payload::records(vec![record; 10]),
            ..Default::default()
        };
        let size = Size {
            fields: 32,
            items: 30,
            bytes: 30 * ITEM_BYTES + 6,
        };
        let within = |most| measure("ProduceService/Produce", &produce.encode_to_vec(), most);
        assert_eq!(within(32), Ok(size));
        assert_eq!(within(31), Err(Stopped::TooManyFields));
        assert!(size_of::<v1::LogRecord>() < ITEM_BYTES);

        let offsets = v1::ListOffsetsRequest {
            partitions: vec![0; 1000],
            ..Default::default()
        };
        let within = |most| measure("TopicService/ListOffsets", &offsets.encode_to_vec(), most);
        assert_eq!(within(2000).unwrap().bytes, 1000 * NUMBER_BYTES);
        assert_eq!(within(1000), Err(Stopped::TooManyFields));
    }

    #[test]
    fn the_fields_in_a_group_are_counted_and_never_taken_for_those_of_the_message() {
        // Topic `a`, topic `b`, and an unknown group with what looks like topic `c`.
        let encoded = b"\x0a\x01a\x0a\x01b\xa3\x06\x0a\x01c\xa4\x06";
        assert_eq!(v1::ProduceRequest::decode(&encoded[..]).unwrap().topic, "b");
        assert_eq!(last_value(encoded, 1, 5), Ok(Some(&b"b"[..])));
        assert_eq!(last_value(encoded, 1, 4), Err(Stopped::TooManyFields));
        assert_eq!(last_value(encoded, 2, 5), Ok(None));
        assert_eq!(last_value(&encoded[..2], 1, 5), Err(Stopped::Malformed));
    }
}

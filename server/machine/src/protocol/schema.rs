//! Finds the protocol version of an encoded message by the list in `fields.txt`.

use std::collections::BTreeMap;

use prost::encoding::{WireType, decode_key, decode_varint};

/// The type of a string that names a field of another message, as the paths of an update mask do, begins so.
pub(super) const PATH_IN: &str = "path:";

/// A line of the list: a field of a message, or a value of an enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Item<'a> {
    pub(super) version: u32,
    /// The message or enum.
    pub(super) parent: &'a str,
    pub(super) name: &'a str,
    pub(super) number: u64,
    /// The type of a field; none for a value of an enum.
    pub(super) kind: Option<&'a str>,
}

impl<'a> Item<'a> {
    /// Reads `VERSION PARENT.NAME = NUMBER [TYPE]`.
    pub(super) fn parse(line: &'a str) -> Option<Self> {
        let mut words = line.split(' ');
        let version = words.next()?.parse().ok()?;
        let (parent, name) = words.next()?.rsplit_once('.')?;
        let number = words.nth(1)?.parse().ok()?;
        Some(Self {
            version,
            parent,
            name,
            number,
            kind: words.next(),
        })
    }
}

pub(super) struct Schema<'a> {
    types: BTreeMap<&'a str, Vec<Item<'a>>>,
    /// The version of all that is not listed, so that an omission delays a feature instead of stopping old replicas.
    latest: u32,
}

impl<'a> Schema<'a> {
    pub(super) fn parse(list: &'a str, latest: u32) -> Self {
        let mut types: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for item in list.lines().filter_map(Item::parse) {
            types.entry(item.parent).or_default().push(item);
        }
        Self { types, latest }
    }

    /// The highest version of the fields and enum values that an encoded message holds, at any depth.
    pub(super) fn since(&self, message: &str, encoded: &[u8]) -> u32 {
        self.message(message, encoded).unwrap_or(self.latest)
    }

    fn message(&self, message: &str, mut encoded: &[u8]) -> Option<u32> {
        let fields = self.types.get(message)?;
        let mut version = 0;
        while !encoded.is_empty() {
            let (number, wire_type) = decode_key(&mut encoded).ok()?;
            let field = fields.iter().find(|it| it.number == u64::from(number))?;
            let value = take_value(&mut encoded, wire_type)?;
            version = version.max(field.version);
            version = version.max(self.value(field.kind?, value)?);
        }
        Some(version)
    }

    fn value(&self, kind: &str, mut value: &[u8]) -> Option<u32> {
        if let Some(message) = kind.strip_prefix(PATH_IN) {
            let mut fields = self.types.get(message)?.iter();
            // Every version rejects a path that names no field.
            let named = fields.find(|field| field.name.as_bytes() == value);
            return Some(named.map_or(0, |field| field.version));
        }
        let Some(items) = self.types.get(kind) else {
            // A scalar has no parts, and its name is in lower case.
            let is_scalar = !kind.contains(char::is_uppercase);
            return (is_scalar || value.is_empty()).then_some(0);
        };
        if items.iter().any(|item| item.kind.is_some()) {
            return self.message(kind, value);
        }
        // One value of an enum, or several that are packed.
        let mut version = 0;
        while !value.is_empty() {
            let number = decode_varint(&mut value).ok()?;
            version = version.max(items.iter().find(|it| it.number == number)?.version);
        }
        Some(version)
    }
}

/// Takes the bytes of one value, without its length.
fn take_value<'b>(encoded: &mut &'b [u8], wire_type: WireType) -> Option<&'b [u8]> {
    let length = match wire_type {
        WireType::Varint => 1 + encoded.iter().position(|byte| *byte < 0x80)?,
        WireType::LengthDelimited => usize::try_from(decode_varint(encoded).ok()?).ok()?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    encoded.split_off(..length)
}

//! The body of a frame. It lists the rows that changed: table u8, length of the key (varint), key, length of the value plus one
//! (varint; 0 for a deleted row), value.

use bytes::Bytes;

use crate::backend::memtable::Value;
use crate::codec::{put_varint, take_varint};
use crate::keys::Table;

/// A row that a transaction changed.
pub(in crate::backend) type Change = (Table, Bytes, Value);

pub(super) fn encode(changes: &[Change]) -> Vec<u8> {
    let mut body = Vec::new();
    for (table, key, value) in changes {
        body.push(*table as u8);
        put_varint(&mut body, key.len() as u64);
        body.extend_from_slice(key);
        put_varint(
            &mut body,
            value.as_ref().map_or(0, |it| it.len() as u64 + 1),
        );
        body.extend_from_slice(value.as_deref().unwrap_or_default());
    }
    body
}

pub(in crate::backend) fn decode(mut body: &[u8]) -> Option<Vec<Change>> {
    fn take(body: &mut &[u8], length: u64) -> Option<Bytes> {
        let bytes = body.split_off(..usize::try_from(length).ok()?)?;
        Some(Bytes::copy_from_slice(bytes))
    }
    let mut changes = Vec::new();
    while let Some(table) = body.split_off_first() {
        let table = *Table::METADATA.iter().find(|it| **it as u8 == *table)?;
        let length = take_varint(&mut body)?;
        let key = take(&mut body, length)?;
        let value = match take_varint(&mut body)?.checked_sub(1) {
            Some(length) => Some(take(&mut body, length)?),
            None => None,
        };
        changes.push((table, key, value));
    }
    Some(changes)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn change() -> impl Strategy<Value = Change> {
        let bytes = || vec(any::<u8>(), 0..200).prop_map(Bytes::from);
        let table = proptest::sample::select(&Table::METADATA[..]);
        (table, bytes(), proptest::option::of(bytes()))
    }

    proptest! {
        #[test]
        fn changes_survive_their_encoding(changes in vec(change(), 0..10)) {
            prop_assert_eq!(decode(&encode(&changes)), Some(changes));
        }

        #[test]
        fn any_bytes_are_changes_or_nothing(bytes in vec(0..12u8, 0..100)) {
            if let Some(changes) = decode(&bytes) {
                prop_assert_eq!(encode(&changes), bytes);
            }
        }
    }
}

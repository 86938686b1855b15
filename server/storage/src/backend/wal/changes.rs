//! The body of a frame. It lists the rows that changed: table u8, length of the key (varint), key, length of the value plus one
//! (varint; 0 for a deleted row), value.

use bytes::Bytes;

use crate::backend::memtable::Value;
use crate::codec::{put_varint, take_varint};
use crate::keys::Table;

/// A row that a transaction changed.
pub(in crate::backend) type Change = (Table, Bytes, Value);
/// The same within a body.
type Row<'b> = (Table, &'b [u8], Option<&'b [u8]>);

/// The table and the two lengths of a row, at most.
const ROW_OVERHEAD: usize = 11;

pub(super) fn encode<'c>(changes: impl IntoIterator<Item = &'c Change> + Clone) -> Vec<u8> {
    let bytes =
        |(_, key, value): &Change| ROW_OVERHEAD + key.len() + value.as_ref().map_or(0, Bytes::len);
    let mut body = Vec::with_capacity(changes.clone().into_iter().map(bytes).sum());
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
    let mut changes = Vec::new();
    while !body.is_empty() {
        let (table, key, value) = take_row(&mut body)?;
        let value = value.map(Bytes::copy_from_slice);
        changes.push((table, Bytes::copy_from_slice(key), value));
    }
    Some(changes)
}

/// Takes the first row from a body. After a failure, any part of it may be gone.
pub(super) fn take_row<'b>(body: &mut &'b [u8]) -> Option<Row<'b>> {
    fn take<'b>(body: &mut &'b [u8], length: u64) -> Option<&'b [u8]> {
        body.split_off(..usize::try_from(length).ok()?)
    }
    let table = body.split_off_first()?;
    let table = *Table::METADATA.iter().find(|it| **it as u8 == *table)?;
    let length = take_varint(body)?;
    let key = take(body, length)?;
    let value = match take_varint(body)?.checked_sub(1) {
        Some(length) => Some(take(body, length)?),
        None => None,
    };
    Some((table, key, value))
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

//! The journal: the active volume has one row for each transaction since the last checkpoint, under its commit sequence
//! number.
//!
//! The sealed body lists the rows that changed: table u8, length of the key (varint), key, length of the value plus one
//! (varint; 0 for a deleted row), value.

use bytes::Bytes;

use super::memtable::Value;
use super::{Read, all};
use crate::codec::{put_varint, take_varint};
use crate::keys::{KEYS_END, Table};
use crate::{Error, rows};

/// A row that a transaction changed.
pub(super) type Change = (Table, Bytes, Value);

/// The body of a transaction's row.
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

fn decode(mut body: &[u8]) -> Option<Vec<Change>> {
    fn take(body: &mut &[u8], length: u64) -> Option<Bytes> {
        let bytes = body.split_off(..usize::try_from(length).ok()?)?;
        Some(Bytes::copy_from_slice(bytes))
    }
    let mut changes = Vec::new();
    while let Some(table) = body.split_off_first() {
        let table = *Table::METADATA.get(usize::from(*table))?;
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

/// Reads the transactions after this commit sequence number, in order.
///
/// # Errors
/// If one of them is damaged, or missing between others.
pub(super) fn read(volume: &dyn Read, after: u64) -> Result<Vec<Vec<Change>>, Error> {
    let next = after.saturating_add(1);
    let found = all(volume, Table::Journal, &next.to_be_bytes(), &KEYS_END)?;
    let transactions = found
        .iter()
        .zip(next..)
        .map(|((_, value), commit_sequence)| {
            // Under the key that it must have.
            let body = rows::unseal(Table::Journal, &commit_sequence.to_be_bytes(), value);
            let changes = body.and_then(decode);
            changes
                .ok_or_else(|| Error::damaged("a transaction of the journal is damaged or missing"))
        });
    transactions.collect()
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

//! A table: the rows of consumer groups or of transactions, as the newest write of each left it. It knows nothing of what they mean.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use bytes::Bytes;
use kelda_proto::internal::v1::{TableRow, TableSnapshot, TableWrite};

/// Largest table. Its snapshot must fit into one message between nodes.
pub const BYTES_MAX: usize = 28 << 20;
/// Bytes around a row, or around the rows of a consumer group, in a snapshot: at most.
pub(crate) const FRAMING_BYTES: usize = 16;

/// The rows of one consumer group, by key.
pub type Rows = BTreeMap<Bytes, Bytes>;

/// See the module. A clone shares the rows of each consumer group until they change, so it is quick even with large queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// The rows of each consumer group, and their size.
    groups: BTreeMap<String, (Arc<Rows>, usize)>,
    bytes: usize,
}

/// A write would take the table beyond [`BYTES_MAX`], and has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

impl Table {
    /// Changes all rows of a write, or none.
    pub fn apply(&mut self, write: &TableWrite) -> Result<(), Full> {
        let mut before = Vec::with_capacity(write.rows.len());
        for row in &write.rows {
            // A slice would keep the whole entry in memory.
            let value = row.value.as_deref().map(Bytes::copy_from_slice);
            before.push(self.set(&write.group, &row.key, value));
        }
        if self.bytes <= BYTES_MAX {
            return Ok(());
        }
        for (row, value) in write.rows.iter().zip(before).rev() {
            self.set(&write.group, &row.key, value);
        }
        Err(Full)
    }

    /// Sets or deletes a row, and returns its old value.
    fn set(&mut self, group: &str, key: &[u8], value: Option<Bytes>) -> Option<Bytes> {
        let size = |value: &Bytes| key.len() + value.len() + FRAMING_BYTES;
        let (rows, bytes) = self.groups.entry(group.to_owned()).or_default();
        let rows = Arc::make_mut(rows);
        self.bytes -= *bytes;
        if rows.is_empty() {
            *bytes = group.len() + FRAMING_BYTES;
        }
        *bytes += value.as_ref().map_or(0, size);
        let old = match value {
            Some(value) => rows.insert(Bytes::copy_from_slice(key), value),
            None => rows.remove(key),
        };
        *bytes -= old.as_ref().map_or(0, size);
        if rows.is_empty() {
            self.groups.remove(group);
        } else {
            self.bytes += *bytes;
        }
        old
    }

    /// Its size, which is at least that of its encoded snapshot.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The part of one consumer group in that size.
    pub fn bytes_of(&self, group: &str) -> usize {
        self.groups.get(group).map_or(0, |it| it.1)
    }

    /// The rows of a consumer group that has any.
    pub fn rows(&self, group: &str) -> Option<&Rows> {
        self.groups.get(group).map(|it| it.0.as_ref())
    }

    /// The consumer groups whose name starts with `prefix` and comes after `after`, in order.
    pub fn groups<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Rows)> {
        let start = if after < prefix {
            Bound::Included(prefix)
        } else {
            Bound::Excluded(after)
        };
        let groups = self.groups.range::<str, _>((start, Bound::Unbounded));
        let groups = groups.take_while(move |(name, _)| name.starts_with(prefix));
        groups.map(|(name, (rows, _))| (name, rows.as_ref()))
    }

    /// All rows.
    pub fn snapshot(&self) -> TableSnapshot {
        let row = |(key, value): (&Bytes, &Bytes)| TableRow {
            key: key.clone(),
            value: Some(value.clone()),
        };
        let writes = self.groups.iter().map(|(group, (rows, _))| TableWrite {
            group: group.clone(),
            rows: rows.iter().map(row).collect(),
        });
        TableSnapshot {
            writes: writes.collect(),
        }
    }

    /// The table that a snapshot was taken of.
    pub fn restore(snapshot: &TableSnapshot) -> Result<Self, Full> {
        let mut table = Self::default();
        snapshot
            .writes
            .iter()
            .try_for_each(|write| table.apply(write))?;
        Ok(table)
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, sample::select};
    use prost::Message as _;

    use super::*;

    const NAMES: &[&str] = &["", "a", "aa", "ab", "b"];

    /// Of keys, and sizes of values.
    fn write(group: &str, rows: &[(u8, Option<usize>)]) -> TableWrite {
        let row = |(key, size): &(u8, Option<usize>)| TableRow {
            key: vec![*key].into(),
            value: size.map(|size| vec![0; size].into()),
        };
        TableWrite {
            group: group.to_owned(),
            rows: rows.iter().map(row).collect(),
        }
    }

    fn any_write() -> impl Strategy<Value = TableWrite> {
        let rows = vec((0..3_u8, prop::option::of(0..200_usize)), 0..4);
        (select(&NAMES[1..]), rows).prop_map(|(group, rows)| write(group, &rows))
    }

    proptest! {
        #[test]
        fn a_table_is_a_map_and_no_smaller_than_its_snapshot(
            writes in vec(any_write(), 0..20),
            prefix in select(NAMES),
            after in select(NAMES),
        ) {
            let (mut table, mut map) = (Table::default(), BTreeMap::new());
            for write in &writes {
                table.apply(write).unwrap();
                map.extend(write.rows.iter().map(|row| ((&write.group, &row.key), &row.value)));
            }
            let mut expected: BTreeMap<String, Rows> = BTreeMap::new();
            for ((group, key), value) in map {
                if let Some(value) = value {
                    expected.entry(group.clone()).or_default().insert(key.clone(), value.clone());
                }
            }
            for name in NAMES {
                prop_assert_eq!(table.rows(name), expected.get(*name));
            }
            expected.retain(|name, _| name.starts_with(prefix) && name.as_str() > after);
            prop_assert!(table.groups(prefix, after).eq(&expected));
            prop_assert_eq!(NAMES.iter().map(|it| table.bytes_of(it)).sum::<usize>(), table.bytes());
            prop_assert!(table.bytes() >= table.snapshot().encoded_len());
            prop_assert_eq!(Table::restore(&table.snapshot()), Ok(table));
        }
    }

    #[test]
    fn a_write_that_does_not_fit_changes_nothing() {
        let mut table = Table::default();
        table
            .apply(&write("a", &[(0, Some(0)), (1, Some(9))]))
            .unwrap();
        let rest = BYTES_MAX - table.bytes();
        table.apply(&write("a", &[(0, Some(rest))])).unwrap();
        assert!(table.snapshot().encoded_len() <= BYTES_MAX);
        let full = table.clone();
        for refused in [
            write("b", &[(0, Some(0))]),
            write("a", &[(1, Some(1)), (1, None), (2, Some(10))]),
        ] {
            assert_eq!(table.apply(&refused), Err(Full));
            assert!(table == full, "{refused:?}");
        }
        // Only the size after its last row counts.
        assert_eq!(table.apply(&write("a", &[(2, Some(9)), (1, None)])), Ok(()));
    }
}

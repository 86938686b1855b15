//! The rows that changed since the last checkpoint, in memory.
//!
//! Each row keeps all its versions until then, so a reader needs only a number to see a snapshot, and holds no lock while it
//! waits for the disk.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::RwLock;

use bytes::Bytes;
use kelda_types::lock::Shared as _;
use smallvec::SmallVec;

use super::Order;
use crate::keys::Table;

/// A value, or `None` for a row that was deleted.
pub(super) type Value = Option<Bytes>;

/// The versions of a row, ascending, each with the number of its transaction. Most rows never get a second one.
type Versions = SmallVec<(u64, Value), 1>;

#[derive(Default)]
pub(super) struct Memtable(RwLock<[BTreeMap<SortKey, (Bytes, Versions)>; Table::COUNT]>);

/// Sorts as the bytes of its key do. Most keys have at most 16, so a search compares numbers and follows no pointer.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    /// Padded with zeros.
    front: u128,
    front_bytes: usize,
    rest: Option<Box<[u8]>>,
}

impl SortKey {
    fn of(key: &[u8]) -> Self {
        let mut padded = [0; 16];
        let (front, rest) = key.split_at(key.len().min(padded.len()));
        padded[..front.len()].copy_from_slice(front);
        Self {
            front: u128::from_be_bytes(padded),
            front_bytes: front.len(),
            rest: (!rest.is_empty()).then(|| rest.into()),
        }
    }
}

fn visible(versions: &Versions, version: u64) -> Option<&Value> {
    let end = versions.partition_point(|(made, _)| *made <= version);
    versions[..end].last().map(|(_, value)| value)
}

impl Memtable {
    /// Sets a row in the newest version. Returns whether that version had not set it before.
    pub(super) fn set(&self, version: u64, table: Table, key: &Bytes, value: Value) -> bool {
        let mut tables = self.0.writing();
        let row = tables[table as usize].entry(SortKey::of(key));
        let (_, versions) = row.or_insert_with(|| (key.clone(), Versions::new()));
        let replaced = versions.pop_if(|(made, _)| *made == version);
        versions.push((version, value));
        replaced.is_none()
    }

    /// Takes back what the newest version did to a row.
    pub(super) fn undo(&self, version: u64, table: Table, key: &[u8]) {
        let rows = &mut self.0.writing()[table as usize];
        let key = SortKey::of(key);
        if let Some((_, versions)) = rows.get_mut(&key) {
            versions.pop_if(|(made, _)| *made == version);
            if versions.is_empty() {
                rows.remove(&key);
            }
        }
    }

    /// A row as of a version; `None` if it has not changed.
    pub(super) fn get(&self, version: u64, table: Table, key: &[u8]) -> Option<Value> {
        let tables = self.0.reading();
        let (_, versions) = tables[table as usize].get(&SortKey::of(key))?;
        visible(versions, version).cloned()
    }

    /// The changed rows of `[from, to)` as of a version.
    pub(super) fn rows<'m>(
        &'m self,
        version: u64,
        table: Table,
        from: &'m [u8],
        to: &'m [u8],
        order: Order,
    ) -> impl Iterator<Item = (Bytes, Value)> + 'm {
        let mut passed: Option<Bytes> = None;
        std::iter::from_fn(move || {
            let (low, high) = match (passed.as_deref(), order) {
                _ if from >= to => return None,
                (None, _) => (Bound::Included(from), Bound::Excluded(to)),
                (Some(key), Order::Ascending) => (Bound::Excluded(key), Bound::Excluded(to)),
                (Some(key), Order::Descending) => (Bound::Included(from), Bound::Excluded(key)),
            };
            let tables = self.0.reading();
            let rows = tables[table as usize].range((low.map(SortKey::of), high.map(SortKey::of)));
            let mut rows = rows.filter_map(|(_, (key, all))| Some((key, visible(all, version)?)));
            let (key, value) = match order {
                Order::Ascending => rows.next(),
                Order::Descending => rows.next_back(),
            }?;
            passed = Some(key.clone());
            Some((key.clone(), value.clone()))
        })
    }

    /// All changed rows of a table as of a version, ascending.
    pub(super) fn table(&self, version: u64, table: Table) -> Vec<(Bytes, Value)> {
        let tables = self.0.reading();
        let rows = tables[table as usize].values();
        rows.filter_map(|(key, all)| Some((key.clone(), visible(all, version)?.clone())))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn keys_sort_as_their_bytes(shared in vec(0..2u8, 0..18), one in vec(0..2u8, 0..4), other in vec(0..2u8, 0..4)) {
            let [one, other] = [one, other].map(|end| [shared.clone(), end].concat());
            prop_assert_eq!(SortKey::of(&one).cmp(&SortKey::of(&other)), one.cmp(&other));
        }
    }
}

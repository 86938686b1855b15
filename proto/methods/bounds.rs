//! The limits that the table puts on an encoded request. The broker checks the exact ones later, with better words.

use crate::{
    batch::{nested_items, nested_numbers},
    limits::{
        ACCESS_PAGE_ITEMS_MAX, BATCH_GET_KEYS_MAX, DECODE_VALUES_MAX, GROUP_REQUEST_BYTES_MAX,
        GROUP_REQUEST_ITEMS_MAX, PARTITIONS_MAX, RESTORE_BATCHES_MAX, RESTORE_SPARSE_RECORDS_MAX,
        SCHEMA_VERSIONS_MAX,
    },
};

/// Records and headers, or partitions, that a request may hold.
pub(crate) const ITEMS_MAX: usize = 1 << 20;
/// Paths of an update mask: many times as many as there are fields.
pub(crate) const PATHS_MAX: usize = 1000;

/// What is counted, its limit, and the refusal.
pub(super) struct Bound(Unit, usize, &'static str);

enum Unit {
    /// Of the whole request.
    Bytes,
    /// The messages or texts of a list, and the messages around it.
    Items,
    /// The varints of a list.
    Numbers,
}

macro_rules! bounds {
    ($($name:ident: $unit:ident <= $max:expr, $refusal:literal;)+) => {
        $(pub(super) const $name: Bound = Bound(Unit::$unit, $max, $refusal);)+
    };
}

bounds! {
    RECORDS: Items <= ITEMS_MAX, "too many records and headers: send fewer at once";
    PARTITIONS: Items <= ITEMS_MAX, "too many partitions: no topic has so many";
    MASK: Items <= PATHS_MAX, "too many paths in the update mask: name each field once";
    KEYS: Items <= BATCH_GET_KEYS_MAX, "too many keys: send at most 1,000 at once";
    VALUES: Items <= DECODE_VALUES_MAX, "too many values: send at most 10,000 at once";
    NAMES: Items <= GROUP_REQUEST_ITEMS_MAX, "too many names: ask about fewer at once";
    TRANSACTION: Items <= 2 * GROUP_REQUEST_ITEMS_MAX, "too many items and ranges: split the transaction";
    GROUP_BYTES: Bytes <= GROUP_REQUEST_BYTES_MAX, "a request about a consumer group has more than 1 MiB: send less at once";
    GROUP_ITEMS: Items <= GROUP_REQUEST_ITEMS_MAX + 1, "too many topics, offsets, settlements and ranges: send fewer at once";
    // A token counts as two messages and its 16 groups.
    ACCESS: Items <= 20 * ACCESS_PAGE_ITEMS_MAX, "too many tokens, groups and grants: send fewer at once";
    // A partition that moves may have ten replicas.
    REPLICAS: Items <= 12 * PARTITIONS_MAX, "too many partitions and replicas: leave them out of the source";
    STALE_NODES: Items <= PARTITIONS_MAX, "too many stale nodes: leave them out of the source";
    VERSIONS: Items <= SCHEMA_VERSIONS_MAX, "too many versions";
    BATCHES: Items <= RESTORE_BATCHES_MAX, "too many batches: send fewer at once";
    SPARSE_RECORDS: Numbers <= RESTORE_SPARSE_RECORDS_MAX, "too many records in sparse batches: send at most 524,288 at once";
    // An offset takes at most 11 bytes.
    OFFSET_BYTES: Bytes <= 12 * PARTITIONS_MAX, "too many offsets: no topic has so many partitions";
}

impl Bound {
    /// Checks each of the lists at these paths of field numbers.
    pub(super) fn check(self, encoded: &[u8], paths: &[&[u32]]) -> Result<(), &'static str> {
        let Self(unit, max, refusal) = self;
        let within = |count| if count > max { Err(refusal) } else { Ok(()) };
        let count = match unit {
            Unit::Bytes => return within(encoded.len()),
            Unit::Items => nested_items,
            Unit::Numbers => nested_numbers,
        };
        for path in paths {
            // The decoder would refuse it too, but only after it has allocated everything before the bad byte.
            within(count(encoded, path).map_err(|_| "a field is malformed")?)?;
        }
        Ok(())
    }
}

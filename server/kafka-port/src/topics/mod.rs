//! The APIs that create, grow, trim and delete topics. Each responds when its change is committed, whatever its `timeout_ms`.

mod changes;
mod create;
mod delete;
mod lookup;
mod partitions;
mod records;

pub(crate) use changes::{CHANGES_AT_ONCE, Change, Changes, apply_all, error_fields};
pub(crate) use create::create_topics;
pub(crate) use delete::delete_topics;
pub(crate) use lookup::{Lookup, is_hidden};
pub(crate) use partitions::create_partitions;
pub(crate) use records::delete_records;

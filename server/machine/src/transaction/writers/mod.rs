//! The writers of one home. A writer is a `transactional.id` of Kafka, and has at most one open transaction.
//!
//! `rules.rs` says how a call changes one writer. This file keeps them all within their limits.

mod rules;
#[cfg(test)]
mod tests;

use std::{cmp::Reverse, collections::BTreeMap};

use kelda_proto::internal::v1::{StoredWriter, WriterName, WriterRefusal, WriterRequest};
use prost::Message as _;

pub use rules::{expired, open_scope, partition_count};

/// Bytes of a transactional id.
pub const ID_BYTES_MAX: usize = 512;
/// The longest timeout of a transaction. It is also Kafka's default limit.
pub const TIMEOUT_MS_MAX: i64 = 15 * 60 * 1000;
/// Partitions and consumer groups of one transaction.
pub const PARTICIPANTS_MAX: usize = 2048;
/// Writers of one home. A further one replaces an idle one.
const WRITERS_MAX: usize = 4096;
/// Bytes in the scopes of a home's open transactions. A principal may take half of what the others leave.
const SCOPE_BYTES_MAX: usize = 2 << 20;

/// See the module.
#[derive(Default)]
pub struct Writers {
    by_principal: BTreeMap<String, Owned>,
    count: usize,
    scope_bytes: usize,
}

/// The writers of one principal.
#[derive(Default)]
struct Owned {
    by_id: BTreeMap<String, StoredWriter>,
    scope_bytes: usize,
}

impl Writers {
    /// The writer of this name.
    pub fn get(&self, name: &WriterName) -> Option<&StoredWriter> {
        let owned = self.by_principal.get(&name.principal)?;
        owned.by_id.get(&name.transactional_id)
    }

    /// Stores or removes a writer, and returns the one before.
    pub fn replace(
        &mut self,
        name: &WriterName,
        writer: Option<StoredWriter>,
    ) -> Option<StoredWriter> {
        let owned = self.by_principal.entry(name.principal.clone()).or_default();
        let added = scope_bytes(writer.as_ref());
        self.count += usize::from(writer.is_some());
        let before = match writer {
            Some(writer) => owned.by_id.insert(name.transactional_id.clone(), writer),
            None => owned.by_id.remove(&name.transactional_id),
        };
        let removed = scope_bytes(before.as_ref());
        self.count -= usize::from(before.is_some());
        self.scope_bytes = self.scope_bytes + added - removed;
        owned.scope_bytes = owned.scope_bytes + added - removed;
        if owned.by_id.is_empty() {
            self.by_principal.remove(&name.principal);
        }
        before
    }

    /// The writer as it must be stored before a call gets its response. A new transaction has no id yet.
    pub fn judge(
        &self,
        request: &WriterRequest,
        now_ms: i64,
    ) -> Result<StoredWriter, WriterRefusal> {
        let name = request
            .name
            .as_ref()
            .ok_or(WriterRefusal::UnknownProducer)?;
        let before = self.get(name);
        let after = rules::apply(before, request, now_ms)?;
        let growth = scope_bytes(Some(&after)).saturating_sub(scope_bytes(before));
        let own = self
            .by_principal
            .get(&name.principal)
            .map_or(0, |it| it.scope_bytes);
        if growth > 0 && own + growth > SCOPE_BYTES_MAX.saturating_sub(self.scope_bytes + growth) {
            return Err(WriterRefusal::Full);
        }
        Ok(after)
    }

    /// The writer to forget, if `name` needs its room: the longest idle one of the largest principal that has an idle one.
    ///
    /// No principal takes the room of one that has fewer writers. If it keeps all of its own open, the home is full for it.
    pub fn displaced_by(&self, name: &WriterName) -> Result<Option<WriterName>, WriterRefusal> {
        if self.count < WRITERS_MAX || self.get(name).is_some() {
            return Ok(None);
        }
        let own = self
            .by_principal
            .get(&name.principal)
            .map_or(0, |it| it.by_id.len());
        let principals = self.by_principal.iter();
        let larger = principals
            .filter(|(principal, it)| it.by_id.len() > own || **principal == name.principal);
        let writers =
            larger.flat_map(|(_, it)| it.by_id.values().map(|writer| (it.by_id.len(), writer)));
        let idle = writers.filter(|(_, it)| open_scope(it).is_none());
        let oldest = idle
            .min_by_key(|(count, it)| (Reverse(*count), it.use_time_ms))
            .map(|(_, it)| it);
        Ok(oldest.ok_or(WriterRefusal::Full)?.name.clone())
    }
}

/// An open transaction counts at least so much that one principal can keep only half of all writers open.
fn scope_bytes(writer: Option<&StoredWriter>) -> usize {
    let scope = writer.and_then(open_scope);
    scope.map_or(0, |it| it.encoded_len().max(SCOPE_BYTES_MAX / WRITERS_MAX))
}

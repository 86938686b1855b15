//! Finds the records of some keys at a partition's leader, for lists and watches. The index has only hashes, so this reads the log.

use std::sync::Arc;

use kelda_machine::compaction::{Record, Source};
use kelda_proto::{
    batch::queue_fields,
    internal::v1::{TableResponse, table_request::KeyScan},
};
use kelda_storage::Damage;
use kelda_types::Offset;

use super::{
    entry::{Entries, entry},
    indexer::is_quick,
};
use crate::{Error, Reader, TableError, log::Log};

const READ_BYTES: usize = 256 << 10;
/// A scan ends with the batch that takes its decompressed bytes beyond this.
pub(super) const SCANNED_BYTES: u64 = 1 << 20;

struct Scanning {
    log: Arc<Log>,
    asked: KeyScan,
    entries: Entries,
    next: Offset,
    /// The index has the records before this offset.
    indexed: Offset,
    /// The records that were left out are replaced by some before this offset.
    needed: Offset,
    scanned_bytes: u64,
}

/// Moves on by at least one record, if there is one.
pub(super) async fn scan(
    reader: &Reader,
    log: &Arc<Log>,
    asked: &KeyScan,
    entries: Entries,
) -> Result<TableResponse, Error> {
    let (from, changes) = (Offset(asked.from_offset), Offset(asked.changes_offset));
    let index = log.index();
    let hash = asked.is_exact.then(|| index.hasher.hash(&asked.prefix));
    let looking = index.despite_damage(|it| match hash.filter(|_| from < changes) {
        Some(hash) => index.revision(it, hash).map(|revision| (it.end, revision)),
        None => index.check_from(it, from).map(|()| (it.end, None)),
    });
    let (indexed, revision) = looking.await??;
    let mut next = from;
    let mut needed = if from.0 == 0 { indexed } else { from };
    if asked.is_exact && from < changes {
        let unread = revision.filter(|it| *it >= from);
        (next, needed) = (unread.map_or(changes, |it| it.min(changes)), indexed);
    }
    // The value of one key is in the first batch.
    let is_one_value = asked.is_exact && next < changes;
    let bytes_max = if is_one_value { 0 } else { READ_BYTES };
    let sources = loop {
        next = next.max(log.bounds().log_start);
        match reader.local_reader(log).sources(next, bytes_max).await {
            Err(Error::OffsetOutOfRange { log_start, .. }) if log_start > next => {}
            sources => break sources?,
        }
    };
    // After the read, since a pass may end during it.
    let view = index.view()?;
    let horizon = view.tombstone_horizon.max(view.log_start);
    if horizon > from.max(changes) {
        return Err(Error::Table(TableError::DeletionsMissed {
            topic: log.topic.clone(),
            partition: log.number,
            offset: from,
            horizon,
        }));
    }
    if view.log_start > from {
        // Any later record may have replaced a trimmed one.
        needed = view.end;
    }
    let scanning = Scanning {
        log: Arc::clone(log),
        asked: asked.clone(),
        entries,
        next,
        indexed,
        needed: needed.max(view.keep_from.offset),
        scanned_bytes: 0,
    };
    match is_quick(&sources) {
        true => scanning.run(&sources),
        false => reader.decompress(move || scanning.run(&sources)).await?,
    }
}

impl Scanning {
    fn run(mut self, sources: &[Source]) -> Result<TableResponse, Error> {
        for source in sources {
            let mut goes_on = Ok(true);
            let visited = source.for_each(|record| {
                if matches!(goes_on, Ok(true)) && record.offset >= self.next {
                    goes_on = self.take(record);
                }
            });
            visited.map_err(|_| self.log.corrupt(Damage::Changed))?;
            if !goes_on? || self.scanned_bytes >= SCANNED_BYTES {
                break;
            }
            self.next = source.offsets().end;
        }
        // A snapshot may have emptied the index while this waited for a thread.
        self.log.index().view()?;
        Ok(TableResponse {
            entries: self.entries.taken,
            next_offset: self.next.0,
            end_offset: self.needed.0,
            scanned_bytes: self.scanned_bytes,
            ..TableResponse::default()
        })
    }

    /// Returns whether the scan has passed the record.
    fn take(&mut self, record: Record<'_>) -> Result<bool, Error> {
        if record.offset >= self.indexed {
            return Ok(false);
        }
        if self.is_wanted(record)? {
            let mut found = entry(record.encoded, record.offset.into(), record.append_time_ms);
            if self.asked.keys_only {
                (found.value, found.headers) = (None, Vec::new());
            }
            if !self.entries.add(found) {
                return Ok(false);
            }
        }
        self.next = Offset(record.offset.0 + 1);
        self.scanned_bytes += record.encoded.len() as u64;
        Ok(true)
    }

    fn is_wanted(&mut self, record: Record<'_>) -> Result<bool, Error> {
        let prefix = &self.asked.prefix;
        let matches = |key: &&[u8]| {
            key.starts_with(prefix) && (!self.asked.is_exact || key.len() == prefix.len())
        };
        let Some(key) = queue_fields(record.encoded).key.filter(matches) else {
            return Ok(false);
        };
        if record.offset.0 >= self.asked.changes_offset {
            return Ok(true);
        }
        let index = self.log.index();
        let hash = index.hasher.hash(key);
        let (end, revision) = index.peek(|it| (it.end, it.keys.revision(hash)))?;
        if end < self.indexed {
            return Err(index.loading());
        }
        if let Some(later) = revision.filter(|it| *it > record.offset) {
            self.needed = self.needed.max(Offset(later.0 + 1));
        }
        Ok(revision == Some(record.offset))
    }
}

//! Reads the newest record of a key at its leader.
//!
//! Gets jump around in a log, so they pass by the cache of pages: unpacking a page for one record would cost most of the call.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use futures::FutureExt as _;
use kelda_proto::{
    batch::decompress_small_lz4,
    v1::{Compression, KeyEntry},
};
use kelda_storage::Damage;
use kelda_types::{Offset, lock::Locked as _};
use tokio::sync::Semaphore;

use super::{
    entry::{entry, memory},
    leader::ATTEMPTS_MAX,
};
use crate::{Error, Reader, log::Log, read::pages::INLINE_CARRY_BYTES};

/// A full cache is emptied. Hot keys are back after one read each.
const CACHE_BYTES: u64 = 8 << 20;
/// Each read holds a whole entry of the log.
const READS_AT_ONCE: usize = 16;
/// Holds the records of a carry of an indexed topic, unless the last one is large.
const SMALL_CARRY_BYTES: usize = 24 << 10;

/// Serves the gets of a node.
pub(super) struct Getter {
    cache: Mutex<Cache>,
    reads: Semaphore,
}

#[derive(Default)]
struct Cache {
    /// By the hash of the key, which differs from replica to replica.
    entries: HashMap<u128, KeyEntry>,
    bytes: u64,
}

impl Getter {
    pub(super) fn new() -> Self {
        Self {
            cache: Mutex::default(),
            reads: Semaphore::new(READS_AT_ONCE),
        }
    }

    pub(super) fn drop_cache(&self) {
        *self.cache.locked() = Cache::default();
    }

    pub(super) async fn get(
        &self,
        reader: &Reader,
        log: &Arc<Log>,
        key: &[u8],
    ) -> Result<Option<KeyEntry>, Error> {
        log.accumulator.key_unlocked(key).await?;
        let index = log.index();
        let hash = index.hasher.hash(key);
        for _ in 0..ATTEMPTS_MAX {
            let Some(revision) = index
                .despite_damage(|it| index.revision(it, hash))
                .await??
            else {
                return Ok(None);
            };
            let cached = self.cache.locked().entries.get(&hash).cloned();
            if let Some(found) = cached.filter(|it| it.revision == Some(revision.into())) {
                return Ok(Some(found));
            }
            let _permit = self.reads.acquire().await;
            if let Some(found) = read(reader, log, revision).boxed().await? {
                self.cache.locked().add(hash, found.clone());
                return Ok(Some(found));
            }
        }
        Err(Error::NotReady)
    }
}

impl Cache {
    fn add(&mut self, hash: u128, entry: KeyEntry) {
        let bytes = memory(&entry);
        if self.bytes + bytes > CACHE_BYTES {
            self.entries.clear();
            self.bytes = 0;
        }
        self.bytes += bytes;
        self.bytes -= self.entries.insert(hash, entry).as_ref().map_or(0, memory);
    }
}

/// `None` if the record is compacted or trimmed.
async fn read(reader: &Reader, log: &Arc<Log>, at: Offset) -> Result<Option<KeyEntry>, Error> {
    let batch = match reader.local_reader(log).read(at, Offset(at.0 + 1), 0).await {
        Err(Error::OffsetOutOfRange { .. }) => None,
        batches => batches?.pop(),
    };
    let Some(mut batch) = batch else {
        return Ok(None);
    };
    if batch.sparse.is_some()
        && batch.compression == i32::from(Compression::Lz4)
        && let Some(records) = decompress_small_lz4(&batch.records, SMALL_CARRY_BYTES)
    {
        (batch.records, batch.compression) = (records, Compression::None.into());
    }
    let is_quick = match batch.sparse {
        Some(_) => batch.records.len() <= INLINE_CARRY_BYTES,
        None => batch.compression == i32::from(Compression::None),
    };
    let decode = move || {
        let mut records = batch.records_from(at.into())?;
        let first = records.next_record().ok()??;
        Some(entry(first.encoded, first.offset, first.append_time_ms))
    };
    let first = match is_quick {
        true => decode(),
        false => reader.decompress(decode).await?,
    };
    let mut first = first.ok_or_else(|| log.corrupt(Damage::Changed))?;
    first.partition = log.number.0;
    Ok(Some(first).filter(|it| it.revision == Some(at.into())))
}

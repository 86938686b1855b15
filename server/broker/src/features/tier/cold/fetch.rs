//! Fetches and verifies a part of an object, and tells its damage from a failure of the store.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use kelda_proto::internal::v1::TierObject;
use kelda_storage::Damage;
use kelda_tier::{
    StoreError, names,
    object::{Block, Index, index_range},
    page,
};
use kelda_types::{Offset, lock::Locked as _};
use tokio::time::Instant;

use super::cache::{Miss, Value};
use crate::{ReadBatch, log::Log, tier::Tier};

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The verified batches of consecutive blocks. Those of a damaged block are left out.
pub(super) struct Run {
    offsets: Range<u64>,
    batches: Vec<ReadBatch>,
    is_damaged: bool,
}

/// It does not keep the log, because it may outlast the replica.
pub(super) struct Fetch {
    tier: Arc<Tier>,
    object: TierObject,
    /// `None` while the catalog of this node does not tell where the objects are.
    name: Option<String>,
}

impl Value for Arc<[TierObject]> {}

impl Value for Arc<Index> {}

impl Value for Arc<Run> {
    fn extra_bytes(&self) -> usize {
        self.batches.capacity() * size_of::<ReadBatch>()
    }

    fn is_damaged(&self) -> bool {
        self.is_damaged
    }
}

impl Run {
    fn decode(blocks: &[Block], bytes: &Bytes) -> Option<Self> {
        let (first, last) = (blocks.first()?, blocks.last()?);
        let mut run = Self {
            offsets: first.offsets.start..last.offsets.end,
            batches: Vec::new(),
            is_damaged: false,
        };
        for block in blocks {
            match block.decode(first.bytes.start, bytes) {
                Ok(stored) => run
                    .batches
                    .extend(stored.into_iter().filter_map(ReadBatch::from_stored)),
                Err(_) => run.is_damaged = true,
            }
        }
        Some(run)
    }

    /// As `ColdStore::read`. The batches end before the next damage.
    pub(super) fn read(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Miss> {
        let at = self.batches.partition_point(|it| it.end_offset() <= from);
        let (before, rest) = self.batches.split_at(at);
        let Some(first) = rest.first().filter(|it| it.base_offset <= from) else {
            let start = before
                .last()
                .map_or(self.offsets.start, |it| it.end_offset().0);
            let end = rest.first().map_or(self.offsets.end, |it| it.base_offset.0);
            return Err(Miss::Damaged(start..end, Damage::Changed));
        };
        let mut bytes = first.records.len();
        let further = rest.iter().zip(&rest[1..]).take_while(|(last, next)| {
            // Tiny batches take more memory than their records.
            bytes += next.records.len().max(size_of::<ReadBatch>());
            last.end_offset() == next.base_offset && next.base_offset < to && bytes <= bytes_max
        });
        Ok(rest[..=further.count()].to_vec())
    }
}

impl Fetch {
    pub(super) fn new(log: &Log, object: &TierObject) -> Self {
        let name = log
            .tier()
            .place(log)
            .map(|place| names::object(&place.folder(), object));
        Self {
            tier: Arc::downcast(Arc::clone(&log.cold) as _)
                .expect("each log is opened with the tier"),
            object: *object,
            name,
        }
    }

    pub(super) async fn page(self) -> Result<Arc<[TierObject]>, Miss> {
        let decode = |bytes: Bytes| page::decode(&self.object, bytes).ok().map(Arc::from);
        self.verified(0..self.object.bytes, decode).await
    }

    pub(super) async fn index(self) -> Result<Arc<Index>, Miss> {
        let decode = |bytes: Bytes| Index::decode(&self.object, bytes).ok().map(Arc::new);
        self.verified(index_range(&self.object), decode).await
    }

    pub(super) async fn run(self, blocks: Vec<Block>) -> Result<Arc<Run>, Miss> {
        let start = blocks.first().map_or(0, |it| it.bytes.start);
        let end = blocks.last().map_or(0, |it| it.bytes.end);
        let decode = |bytes: Bytes| Run::decode(&blocks, &bytes).map(Arc::new);
        self.verified(start..end, decode).await
    }

    async fn verified<V: Value>(
        &self,
        range: Range<u64>,
        decode: impl Fn(Bytes) -> Option<V>,
    ) -> Result<V, Miss> {
        let first = self.get(range.clone()).await?.ok().and_then(&decode);
        if let Some(value) = first.filter(|it| !it.is_damaged()) {
            return Ok(value);
        }
        // Readers may skip damage for good. So the store must be the right one, and give the same answer again: a proxy may
        // have changed the bytes, or a mount may have been away.
        if !self.tier.confirm_store().await {
            return Err(self.outage("the marker of this cluster is not readable there"));
        }
        let damage = match self.get(range).await?.map(&decode) {
            Ok(Some(value)) if !value.is_damaged() => return Ok(value),
            Ok(partly) => partly.ok_or(Damage::Changed),
            Err(damage) => Err(damage),
        };
        if !matches!(damage, Err(Damage::Archived)) && self.tier.may_be_moving() {
            let name = self.name.as_deref().unwrap_or_default();
            let advice =
                "copy it from the other store, or run `kelda cluster adopt-tier` if it is lost";
            return Err(self.outage(&format!("the store moves, and lacks {name}: {advice}")));
        }
        if self.may_warn() {
            tracing::warn!(
                object = self.name.as_deref(),
                "an object of the tier is missing, damaged or archived"
            );
        }
        damage.map_err(|it| Miss::Damaged(self.object.start_offset..self.object.end_offset, it))
    }

    /// The inner error is a fault of this object alone.
    async fn get(&self, range: Range<u64>) -> Result<Result<Bytes, Damage>, Miss> {
        let (Some(config), Some(name)) = (self.tier.config(), &self.name) else {
            return Err(Miss::Outage);
        };
        match config.store.get(name, range).await {
            Ok(bytes) => Ok(Ok(bytes)),
            Err(StoreError::NotFound) => Ok(Err(Damage::Missing)),
            Err(StoreError::Archived) => Ok(Err(Damage::Archived)),
            Err(error) => Err(self.outage(&error.to_string())),
        }
    }

    /// Only the log gets the cause, since it may name the store.
    fn outage(&self, error: &str) -> Miss {
        if self.may_warn() {
            tracing::warn!(error, "cannot read from the tier");
        }
        Miss::Outage
    }

    fn may_warn(&self) -> bool {
        let mut warned = self.tier.cold.warned.locked();
        let is_due = warned.is_none_or(|it| it.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *warned = Some(Instant::now());
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::{
        batch::pack,
        v1::{Compression, LogRecord, StoredBatch},
    };

    use super::*;

    #[test]
    fn a_changed_byte_costs_one_block_of_a_run() {
        // Two of them fill a block.
        let record = LogRecord {
            value: Some(vec![7; 200 << 10].into()),
            ..Default::default()
        };
        let batch = pack(&[record], Compression::None).unwrap();
        let stored = [0, 1, 2, 3, 4, 5].map(|base_offset| StoredBatch {
            base_offset,
            batch: Some(batch.clone()),
            ..Default::default()
        });
        let (object, bytes) = kelda_tier::object::encode(&stored).unwrap();
        let index = bytes.slice(index_range(&object).start as usize..);
        let index = Index::decode(&object, index).unwrap();
        let mut changed = bytes.to_vec();
        changed[500 << 10] ^= 1;
        let run = Run::decode(index.blocks(), &Bytes::from(changed)).unwrap();
        let read = |from, to, bytes_max| {
            run.read(Offset(from), Offset(to), bytes_max)
                .map(|it| it.len())
        };
        assert!(run.is_damaged);
        assert!(matches!(read(3, 6, 0), Err(Miss::Damaged(it, _)) if it == (2..4)));
        let counts = [
            read(0, 6, usize::MAX),
            read(4, 6, usize::MAX),
            read(4, 5, usize::MAX),
            read(4, 6, 0),
        ];
        assert_eq!(counts.map(Result::unwrap), [2, 2, 1, 1]);
    }
}

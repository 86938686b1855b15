//! Runs passes of compaction, and checks that each replica has all records that it offers.
//!
//! A pass sees each batch as replaced records, and a last one without a key that has the batch's bytes. So the base has holes,
//! and the checker still expects every value.

use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use kelda_consensus::PartitionGroup;
use kelda_machine::compaction::{Limits, Pass, Source};
use kelda_proto::{
    batch::{crc32c, pack, value_of},
    internal::v1::partition_command::{Command, StartPass},
    v1::{Compression, LogRecord},
};
use kelda_storage::{Error, Part};
use kelda_types::Offset;
use tokio::time::sleep;

use crate::{
    client::{self, Stored},
    disk::Random,
    keeper::commit,
    node::Life,
    world::World,
};

/// A pass takes several entries, so faults hit it midway.
const LIMITS: Limits = Limits {
    key_bytes: 1 << 10,
    carry_bytes: 4 << 10,
};

/// Compacts a partition whenever this node leads it.
pub(crate) async fn compact(world: Arc<World>, life: Arc<Life>, partition: PartitionGroup) {
    let mut random = Random::new(world.seed ^ (life.node.0 << 42) ^ (life.number << 22));
    while life.pulse.beats() && !world.is_over.load(Ordering::Relaxed) {
        let earlier_end = partition.view().end;
        sleep(Duration::from_millis(random.below(2000))).await;
        let state = partition.compaction();
        if !partition.group().may_lead() {
            continue;
        }
        if state.pass.is_none() || random.chance(20) {
            let end = if random.chance(50) {
                earlier_end
            } else {
                partition.view().end
            };
            let start = StartPass {
                number: state.pass_count + 1,
                end_offset: end.into(),
                ..Default::default()
            };
            commit(&partition, Command::StartPass(start), Vec::new()).await;
        }
        finish_pass(&partition).await;
        if partition
            .compaction()
            .base
            .is_some_and(|it| Some(it) != state.base)
        {
            world.count(|counts| counts.passes += 1);
        }
    }
}

/// It gives up at the first failure.
async fn finish_pass(partition: &PartitionGroup) -> Option<()> {
    // There is only one key.
    let mut pass = Pass::resume(&partition.compaction(), LIMITS, |_| 0)?;
    while let Some(offset) = pass.next_offset(partition.view().log_start) {
        let source = match partition.read_base(offset).await.ok()? {
            Some(source) => source,
            None => appended(partition, offset).await?,
        };
        for (carry, bytes) in pass.read(&source, 0).ok()? {
            let crc32c = crc32c(&bytes);
            commit(
                partition,
                Command::Carry(carry),
                vec![Part { bytes, crc32c }],
            )
            .await?;
        }
    }
    Some(())
}

async fn appended(partition: &PartitionGroup, offset: Offset) -> Option<Source> {
    let read = partition.read_batches(offset, Offset(offset.0 + 1), 0);
    let batch = read.await.ok()?.pop()?;
    let replaced = LogRecord {
        key: Some(Bytes::new()),
        ..LogRecord::default()
    };
    let mut records = vec![replaced; batch.row.record_count as usize - 1];
    records.push(LogRecord {
        value: Some(batch.part.bytes),
        ..LogRecord::default()
    });
    Some(Source::Batch {
        base_offset: batch.row.base_offset,
        append_time_ms: batch.row.append_time_ms,
        batch: pack(&records, Compression::None).expect("a batch is small"),
    })
}

/// The batches that the base has of these offsets, in about `bytes_max` bytes.
pub(crate) async fn read_base(
    partition: &PartitionGroup,
    mut offsets: Range<Offset>,
    bytes_max: usize,
) -> Result<Vec<Stored>, Error> {
    let (mut batches, mut bytes) = (Vec::new(), 0);
    while bytes < bytes_max
        && let Some(source) = partition.read_base(offsets.start).await?
    {
        let reading = source.for_each(|record| {
            if let Some(text) = value_of(record.encoded)
                && offsets.contains(&record.offset)
            {
                let (end, count) = (
                    record.offset.0 + 1,
                    text.iter().filter(|it| **it == b'\n').count(),
                );
                batches.push(Stored {
                    offsets: Offset(end - count as u64)..Offset(end),
                    text: Bytes::copy_from_slice(text),
                });
                bytes += text.len();
            }
        });
        reading.expect("storage verifies its parts");
        offsets.start = source.offsets().end;
    }
    Ok(batches)
}

/// Reads all that a replica offers, after each move of its log start and at least once a second.
pub(crate) async fn verify(world: Arc<World>, life: Arc<Life>, partition: PartitionGroup) {
    let mut views = partition.watch();
    while life.pulse.beats() {
        let view = partition.view();
        let read = client::read(&world, &partition, view.log_start..view.end, usize::MAX).await;
        let end = read.map(|batches| {
            let after = |next, it: &Stored| it.offsets.contains(&next).then_some(it.offsets.end);
            batches.iter().try_fold(view.log_start, after)
        });
        let is_whole =
            view.log_start == view.end || matches!(end, Ok(Some(end)) if end == view.end);
        let is_disturbed =
            client::is_overtaken(&partition, &view) || !life.pulse.beats() || life.disk.failed();
        if !is_whole && !is_disturbed {
            world.violation(format!(
                "{} offers {view:?}, but a read ends at {end:?}",
                life.node
            ));
        }
        let moved = views.wait_for(|it| it.log_start != view.log_start);
        let _ = tokio::time::timeout(Duration::from_secs(1), moved).await;
    }
}

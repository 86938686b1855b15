//! A restored log has the offsets and times of the original.

use kelda_proto::v1::{Compression, LogRecord, StoredBatch};
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::compaction::{RestoredBase, inflation};

const DAY_MS: i64 = 86_400_000;
const NOW_MS: i64 = 25_000 * DAY_MS;

fn start_at(partition: &mut Partition, offset: i64) {
    let command = Some(Command::StartAt(offset));
    partition.apply(LogIndex(1), &PartitionCommand { command }, &[]);
}

proptest! {
    #[test]
    fn batches_that_are_repeated_and_reordered_give_the_same_log_whatever_its_clocks_did(
        start in 0..1000_i64,
        appends in vec((1..5_u32, -9..9_i64, any::<prop::sample::Index>()), 1..50),
    ) {
        let (mut original, mut copy) = (Partition::new(), Partition::new());
        start_at(&mut original, start);
        let (mut rows, mut copied) = (Vec::new(), Vec::new());
        for (count, days, _) in &appends {
            let append = command(NOW_MS + days * DAY_MS, vec![batch(*count)]);
            rows.extend(original.apply(LogIndex(1), &append, &[10]).rows);
        }
        prop_assert_eq!(rows[0].base_offset, offset(start));
        for (row, (_, _, stray)) in rows.iter().zip(&appends) {
            start_at(&mut copy, start);
            let batches = [stray.get(&rows), row].map(|it| BatchHeader {
                expected_offset: Some(it.base_offset.into()),
                append_time_ms: Some(it.append_time_ms),
                ..batch(it.record_count)
            });
            let effects = copy.apply(LogIndex(1), &command(0, batches.into()), &[10, 10]);
            copied.extend(effects.rows.into_iter().map(|it| OffsetRow { part: 0, ..it }));
        }
        start_at(&mut copy, 5000);
        prop_assert_eq!(copied, rows);
        prop_assert_eq!(copy, original);
    }

    #[test]
    fn no_start_makes_a_state_that_cannot_be_loaded(start: i64) {
        let mut partition = Partition::new();
        start_at(&mut partition, start);
        prop_assert!(Partition::from_snapshot(partition.snapshot()).is_ok());
    }
}

#[test]
fn restored_carries_extend_only_a_log_that_ends_with_its_base() {
    let base = RestoredBase {
        tombstone_horizon: 25,
        time_ms: NOW_MS,
        has_size_limit: false,
    };
    let takes = |partition: &mut Partition, index, offsets| {
        let command = Some(Command::Carry(base.lost(offsets)));
        let effects = partition.apply(LogIndex(index), &PartitionCommand { command }, &[0]);
        assert!(Partition::from_snapshot(partition.snapshot()).is_ok());
        effects.carry_row.is_some()
    };
    let mut partition = Partition::new();
    start_at(&mut partition, 10);
    let sent = [20..30, 10..20, 10..20, 20..20, i64::MIN..30, 20..30];
    let taken = (2..)
        .zip(sent)
        .filter(|(index, it)| takes(&mut partition, *index, it.clone()));
    assert_eq!(Vec::from_iter(taken), [(3, 10..20), (7, 20..30)]);
    partition.apply(LogIndex(8), &command(NOW_MS, vec![batch(1)]), &[10]);
    assert!(!takes(&mut partition, 9, 30..40) && !takes(&mut partition, 10, 31..40));
    let floor = partition.keep_from(Default::default());
    assert_eq!((floor.index, floor.offset), (LogIndex(3), offset(30)));
    assert_eq!(partition.base().unwrap().tombstone_horizon, 25);
}

#[test]
fn a_restored_base_counts_no_more_for_retention_than_its_records_did_with_zstd() {
    // LZ4 gains nothing on hexadecimal noise.
    let noise = (1..2000_u64).map(|it| format!("{:016x}", it.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    let records = [LogRecord {
        value: Some(String::from_iter(noise).into()),
        ..LogRecord::default()
    }];
    let packed = |compression| kelda_proto::batch::pack(&records, compression).unwrap();
    let stored = StoredBatch {
        batch: Some(packed(Compression::Lz4)),
        holes: vec![0],
        append_time_deltas_ms: vec![0],
        ..StoredBatch::default()
    };
    let restored = RestoredBase {
        has_size_limit: true,
        ..RestoredBase::default()
    };
    let (carry, part) = restored.carry(stored).unwrap();
    let (mut partition, command) = (Partition::new(), Some(Command::Carry(carry)));
    partition.apply(
        LogIndex(1),
        &PartitionCommand { command },
        &[part.len() as u64],
    );
    let base = partition.base().unwrap();
    let counted = (base.bytes as f64 / inflation(base)).round() as usize;
    assert_eq!(counted, packed(Compression::Zstd).records.len());
    assert!(counted < part.len() * 2 / 3);
}

use kelda_proto::internal::v1::partition_command::Carry;
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::partition::{Partition, base::TOMBSTONE_AGES_MAX};

/// A partition with one replica, which purges at once.
#[derive(Default)]
struct Sole {
    log: Vec<Entry>,
    replica: Replica,
}

impl Sole {
    fn with(records: &[(Option<u8>, Option<u64>)]) -> Self {
        let mut sole = Self::default();
        for (key, value) in records {
            sole.commit(append(1, &[record(*key, *value)]));
        }
        sole
    }

    fn commit(&mut self, entry: Entry) {
        self.log.push(entry);
        self.replica.follow(&self.log, 1);
        self.replica.purge(&self.log, self.replica.keep_from());
    }

    fn start(&mut self, expired_ms: i64) -> Pass<Hasher> {
        let end = self.replica.partition.next_offset();
        self.commit(start_pass(&self.replica, end.0, expired_ms));
        resume(&self.replica).unwrap()
    }

    fn source(&self, offset: Offset) -> Source {
        self.replica.source(&self.log, offset).unwrap()
    }

    fn finish(&mut self, mut pass: Pass<Hasher>, now_ms: i64, source: fn(&Self, Offset) -> Source) {
        while let Some(offset) = pass.next_offset(self.replica.start()) {
            for (carry, part) in pass.read(&source(self, offset), now_ms).unwrap() {
                self.commit((Command::Carry(carry), Some(part)));
            }
        }
    }

    /// Runs a pass that keeps tombstones for 100 ms, and returns the offsets that are left.
    fn compact(&mut self, now_ms: i64) -> Vec<u64> {
        let pass = self.start(now_ms - 100);
        self.finish(pass, now_ms, Self::source);
        let records = self.replica.read(&self.log, self.replica.start()).unwrap();
        records.iter().map(|it| it.0).collect()
    }
}

#[test]
fn a_pass_keeps_the_newest_record_of_each_key_and_all_without_one() {
    let keys = [Some(0), None, Some(1), Some(0), None, Some(1), Some(1)];
    let mut sole = Sole::with(&keys.map(|key| (key, Some(7))));
    for _ in 0..2 {
        let first_carry = sole.log.len() as u64 + 1;
        assert_eq!(sole.compact(0), [1, 3, 4, 6]);
        assert_eq!(sole.replica.purged.index.0, first_carry);
    }
    sole.commit(trim(7));
    assert_eq!(sole.replica.purged.index.0, sole.log.len() as u64);
}

#[test]
fn a_tombstone_stays_for_its_time_from_the_first_pass_and_while_it_is_last() {
    let mut sole = Sole::with(&[
        (Some(1), Some(7)),
        (Some(1), None),
        (None, None),
        (Some(2), None),
    ]);
    for now_ms in [1000, 1099] {
        assert_eq!(sole.compact(now_ms), [1, 2, 3]);
    }
    assert_eq!(sole.compact(1100), [2, 3]);
    assert_eq!(sole.replica.compaction().tombstone_ages, []);
    sole.commit(append(1, &[record(Some(3), Some(7))]));
    assert_eq!(sole.compact(1100), [2, 4]);
    assert_eq!(sole.replica.compaction().base.unwrap().tombstone_horizon, 4);
}

#[test]
fn frequent_passes_keep_a_tombstone_only_a_little_longer() {
    let mut sole = Sole::default();
    for now_ms in 0..250 {
        sole.commit(append(1, &[record(Some(now_ms), None)]));
        sole.start(i64::from(now_ms) - 100);
        let limits = Limits {
            key_bytes: 1 << 20,
            carry_bytes: 1 << 20,
        };
        let pass = Pass::resume(&sole.replica.compaction(), limits, hash as Hasher).unwrap();
        sole.finish(pass, now_ms.into(), Sole::source);
        let state = sole.replica.compaction();
        let kept = state.base.unwrap().record_count;
        assert!((u64::from(now_ms).min(100)..110).contains(&kept), "{kept}");
        assert!(state.tombstone_ages.len() <= TOMBSTONE_AGES_MAX);
    }
}

#[test]
fn a_carried_record_keeps_the_fields_that_this_version_does_not_know() {
    // A record with a field 1000 that says 1.
    let records = Bytes::from_static(&[0x0a, 3, 0xc0, 0x3e, 1]);
    let mut sole = Sole::default();
    sole.commit((append(5, &[LogRecord::default()]).0, Some(records.clone())));
    sole.compact(9);
    let read = sole.replica.read(&sole.log, Offset(0)).unwrap();
    assert_eq!(read, [(0, 5, records.slice(2..))]);
}

#[test]
fn an_accepted_loss_becomes_a_hole_unless_it_ends_the_pass_and_later_records_all_stay() {
    let mut sole = Sole::with(&[(Some(1), Some(7)); 7]);
    let start = StartPass {
        number: 1,
        end_offset: 7,
        keeps_from: Some(4),
        accepts_loss: true,
        ..StartPass::default()
    };
    sole.commit((Command::StartPass(start), None));
    let pass = resume(&sole.replica).unwrap();
    sole.finish(pass, 0, |sole, offset| match offset.0 {
        2 | 3 | 6 => Source::Lost(offset..Offset(offset.0 + 1)),
        _ => sole.source(offset),
    });
    let mut records = Vec::new();
    let mut next = Offset(0);
    while next < Offset(6) {
        let source = sole.source(next);
        source.for_each(|it| records.push(it.offset.0)).unwrap();
        next = source.offsets().end;
    }
    assert_eq!(records, [1, 4, 5]);
    let last = &sole.log.last().unwrap().0;
    assert!(matches!(last, Command::Carry(it) if it.lost && it.start_offset == 6));
}

#[test]
fn lost_records_are_carried_as_lost() {
    let mut sole = Sole::with(&[(None, None); 4]);
    let pass = sole.start(0);
    sole.finish(pass, 0, |sole, offset| match offset.0 {
        1 => Source::Lost(offset..Offset(3)),
        _ => sole.source(offset),
    });
    let carries = sole.log.iter().filter_map(|(command, _)| match command {
        Command::Carry(it) => Some((it.start_offset..it.end_offset, it.lost)),
        _ => None,
    });
    assert_eq!(
        Vec::from_iter(carries),
        [(0..1, false), (1..3, true), (3..4, false)]
    );
    assert_eq!(sole.replica.keep_from().offset, Offset(4));
}

#[test]
fn a_pass_that_leaves_records_out_replaces_nothing() {
    let mut sole = Sole::with(&[(None, None); 3]);
    let mut pass = sole.start(0);
    assert!(pass.read(&sole.source(Offset(1)), 0).is_err());
    assert_eq!(pass.next_offset(Offset(0)), None);

    let mut pass = sole.start(0);
    assert_eq!(pass.next_offset(Offset(1)), Some(Offset(1)));
    sole.finish(pass, 0, Sole::source);
    assert_eq!(sole.replica.compaction().base, None);
}

#[test]
fn a_pass_refuses_a_batch_that_the_base_has_replaced() {
    let mut sole = Sole::with(&[(Some(1), None); 2]);
    let replaced = sole.source(Offset(0));
    sole.compact(0);
    assert!(sole.start(0).read(&replaced, 0).is_err());
}

#[test]
fn a_state_whose_bases_would_leave_records_out_is_refused() {
    let mut sole = Sole::with(&[(None, None); 3]);
    sole.compact(0);
    sole.start(0);
    let changes: [fn(&mut CompactionState); 3] = [
        |it| it.base.as_mut().unwrap().end_offset = 4,
        |it| it.base = it.pass,
        |it| it.pass.as_mut().unwrap().end_offset = 2,
    ];
    for change in changes {
        let mut state = sole.replica.partition.state();
        change(state.compaction.as_mut().unwrap());
        assert!(Partition::restore(state, []).is_err());
    }
}

fn any_entry() -> impl Strategy<Value = Entry> {
    let number = || prop_oneof![8 => -1..5_i64, 1 => Just(i64::MAX), 1 => Just(i64::MIN)];
    let start =
        (0..3_u64, number(), 0..2_i64).prop_map(|(number, end_offset, tombstones_before)| {
            Command::StartPass(StartPass {
                number,
                end_offset,
                tombstones_before,
                ..Default::default()
            })
        });
    let carry = (1..3_u64, number(), number(), 0..3_u32, any::<i64>()).prop_map(
        |(pass, start_offset, end_offset, record_count, time_ms)| {
            Command::Carry(Carry {
                pass,
                start_offset,
                end_offset,
                record_count,
                time_ms,
                ..Carry::default()
            })
        },
    );
    (
        prop_oneof![1 => start, 4 => carry],
        prop::option::weighted(0.9, Just(Bytes::new())),
    )
}

proptest! {
    #[test]
    fn any_commands_leave_a_valid_state_that_has_an_entry_for_each_offset(entries in vec(any_entry(), 0..100)) {
        let mut sole = Sole::with(&[(None, None); 3]);
        for entry in entries {
            sole.commit(entry);
            sole.replica.restart();
            prop_assert!((0..3).all(|it| sole.replica.source(&sole.log, Offset(it)).is_ok()));
        }
    }

    #[test]
    fn a_changed_carry_is_refused_or_stays_within_its_offsets(at: prop::sample::Index, byte: u8) {
        let mut sole = Sole::with(&[(Some(1), None), (Some(1), None), (None, None)]);
        sole.compact(0);
        let Source::Carry(row, part) = sole.source(Offset(0)) else { panic!("not compacted") };
        let mut part = part.to_vec();
        *at.get_mut(&mut part) = byte;
        let mut offsets = Vec::new();
        let read = Source::Carry(row, part.into()).for_each(|it| offsets.push(it.offset.0));
        prop_assert!(read.is_err() || offsets == [1, 2]);
    }
}

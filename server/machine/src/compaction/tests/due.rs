//! When a pass is due.

use kelda_proto::internal::v1::{
    CompactionState,
    compaction_state::{Base, TombstoneAge},
};

use crate::{
    compaction::{Backlog, Situation, Whole, inflation},
    topic_config::Effective,
};

const MIB: u64 = 1 << 20;

/// A base of 100 offsets, and ten records after it unless `new_bytes` is 0. All are from time 0.
fn situation(base_bytes: u64, new_bytes: u64) -> Situation {
    let base = Base {
        first_index: 50,
        end_offset: 100,
        bytes: base_bytes,
        ..Base::default()
    };
    Situation {
        config: Effective {
            compact: true,
            tombstone_retention_ms: 10,
            compact_within_ms: 1000,
            ..Effective::of(&Default::default())
        },
        state: CompactionState {
            pass_count: 1,
            base: Some(base),
            ..CompactionState::default()
        },
        log_start: 0,
        trimmed_bytes: None,
        backlog: Backlog {
            end_offset: if new_bytes > 0 { 110 } else { 100 },
            bytes: new_bytes,
            oldest_ms: (new_bytes > 0).then_some(0),
            next_index: None,
        },
        whole: Whole::default(),
        unread_offset: i64::MAX,
        now_ms: 0,
    }
}

#[test]
fn a_pass_is_due_when_it_may_free_as_much_as_it_copies() {
    for (base, new, trimmed, is_due) in [
        (10, MIB - 1, None, false),
        (10, MIB, None, true),
        (8 * MIB, 7 * MIB, None, false),
        (8 * MIB, 8 * MIB, None, true),
        (8 * MIB, 0, Some(3 * MIB), false),
        (8 * MIB, 0, Some(4 * MIB), true),
    ] {
        let mut it = situation(base, new);
        it.trimmed_bytes = trimmed;
        assert_eq!(it.next_pass(false).is_some(), is_due, "{it:?}");
        assert!(it.next_pass(true).is_some());
    }
}

#[test]
fn a_compacted_partition_has_no_pass_and_no_deadline() {
    let it = situation(MIB, 0);
    assert_eq!((it.next_pass(true), it.next_deadline_ms()), (None, None));
}

#[test]
fn a_deadline_starts_a_pass_unless_copies_would_pile_up() {
    let mut it = situation(MIB, 1);
    assert_eq!(it.next_deadline_ms(), Some(1000));
    for (now_ms, next_index, is_due) in [
        (999, None, false),
        (1000, None, true),
        (1000, Some(48), false),
        (1000, Some(50), true),
    ] {
        (it.now_ms, it.backlog.next_index) = (now_ms, next_index);
        assert_eq!(it.next_pass(false).is_some(), is_due, "{it:?}");
    }
}

#[test]
fn tombstones_wait_for_their_time_and_then_a_while_for_a_consumer_group() {
    let mut it = situation(MIB, 0);
    it.state.tombstone_ages.push(TombstoneAge {
        end_offset: 100,
        since_ms: 0,
    });
    assert_eq!(it.next_deadline_ms(), Some(10));
    for (now_ms, unread_offset, due_and_requested) in [
        (9, 100, [None, None]),
        (10, 100, [Some(100); 2]),
        (1009, 40, [None, Some(40)]),
        (1010, 40, [Some(100); 2]),
    ] {
        (it.now_ms, it.unread_offset) = (now_ms, unread_offset);
        let dropped = |is_requested| Some(it.next_pass(is_requested)?.tombstones_before);
        assert_eq!([false, true].map(dropped), due_and_requested);
    }
}

#[test]
fn a_queue_in_the_base_stops_new_and_open_passes() {
    let mut it = situation(10, MIB);
    it.state.pass = it.state.base;
    assert!(it.may_resume());
    it.backlog.end_offset = 99;
    assert_eq!((it.may_resume(), it.next_pass(true)), (false, None));
}

#[test]
fn aborted_bytes_start_a_pass_without_any_new_record() {
    let mut it = situation(2 * MIB, 0);
    for (aborted, next_index, is_due) in [
        (MIB, None, false),
        (2 * MIB, None, true),
        (2 * MIB, Some(40), false),
    ] {
        (it.state.aborted_bytes, it.backlog.next_index) = (aborted, next_index);
        assert_eq!(it.next_pass(false).is_some(), is_due, "{it:?}");
    }
}

#[test]
fn refused_writes_start_a_full_pass_that_compacts_no_more_than_another() {
    let mut it = situation(10, 10);
    it.config.retention_bytes = Some(2 * MIB);
    it.whole = Whole {
        end_offset: 120,
        record_bytes: 20,
        refused_bytes: 2 * MIB - 1,
    };
    assert_eq!(it.full_pass(false), None);
    assert_eq!(it.full_pass(true).unwrap().keeps_from, Some(110));
    (it.whole.refused_bytes, it.config.compact) = (2 * MIB, false);
    let start = it.full_pass(false).unwrap();
    assert_eq!((start.end_offset, start.keeps_from), (120, Some(0)));
    assert_eq!(it.next_pass(true), None);

    let base = Base {
        bytes: 60,
        record_bytes: start.record_bytes,
        keeps_from: start.keeps_from,
        ..it.state.base.unwrap()
    };
    assert!((inflation(&base) - 3.0).abs() < 1e-9);
    (it.state.base, it.config.compact) = (Some(base), true);
    assert!(it.next_pass(false).is_some(), "the base is not compacted");
}

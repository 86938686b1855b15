//! The rows: their keys, the times that they keep, and those that are refused.

use bytes::Bytes;
use kelda_proto::internal::v1::{GroupRow, QueueState, group_row::Row};
use prost::Message as _;

use super::{queue_examples::queue_of, *};
use crate::{Invalid, table::Rows};

#[test]
fn the_next_coordinator_counts_leases_and_delays_on_by_the_wall_clock() {
    // A third of 30 s has passed.
    for (action, ahead_ms, left_ms) in [
        (SettleAction::Extend, 0, 20_000),
        (SettleAction::Extend, -HOUR_MS, 30_000),
        (SettleAction::Extend, HOUR_MS, GRACE_MS),
        (SettleAction::Nack, 0, 20_000),
        (SettleAction::Nack, -HOUR_MS, 30_000),
        (SettleAction::Nack, HOUR_MS, 0),
    ] {
        let mut rig = queue_of(1);
        rig.update(
            Some(QueueConfig {
                retry_delay_ms: Some(30_000),
                ..Default::default()
            }),
            None,
        );
        rig.pass(123);
        rig.work(1, action);
        rig.commit();
        assert!(!rig.group.is_idle());
        rig.pass(10_000);
        rig.take_over(ahead_ms);
        assert_eq!(
            rig.group.next_deadline_ms(),
            Some(left_ms),
            "{action:?}, {ahead_ms}"
        );
    }
}

fn some_rows() -> Rows {
    let mut rig = queue_of(33);
    rig.connect("a", 1);
    rig.work(32, SettleAction::Ack);
    rig.commit();
    rig.rows()
}

#[test]
fn the_keys_of_rows_are_frozen() {
    let keys: [&[u8]; 5] = [
        b"\x01",
        b"\x02",
        b"\x03a",
        b"\x04\0\0\0\0\0\0\0\x01\0\0\0\0",
        b"\x05\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\x20",
    ];
    assert_eq!(Vec::from_iter(some_rows().into_keys()), keys);
    assert_eq!(
        [Key::Redriven.encode(), Key::History.encode()].concat(),
        [6, 7]
    );
}

#[test]
fn rows_that_no_coordinator_writes_are_refused() {
    for why in [
        "the mode is not known",
        "a partition has no topic",
        "a counter is out of range",
        "a member has no id",
        "a row has the key of another",
        "an offset is out of range",
        "an owner is no member",
        "records are in no partition",
        "a row has no records",
        "a record has the offset of another",
        "a record has no known state",
        "a lease has no id",
    ] {
        let mut rows = some_rows();
        for value in rows.values_mut() {
            let mut row = GroupRow::decode(value.clone()).unwrap();
            match (why, row.row.as_mut().unwrap()) {
                ("the mode is not known", Row::Settings(it)) => it.mode = 9,
                ("a partition has no topic", Row::Settings(it)) => it.topic_ids.clear(),
                ("a counter is out of range", Row::Counters(it)) => it.epoch = u64::MAX,
                ("a member has no id", Row::Member(it)) => it.stream = None,
                ("a row has the key of another", Row::Position(it)) => it.partition = 1,
                ("an offset is out of range", Row::Position(it)) => it.offset = Some(-1),
                ("an owner is no member", Row::Position(it)) => it.owner.push('b'),
                ("records are in no partition", Row::Chunk(it)) => it.partition = 1,
                ("a row has no records", Row::Chunk(it)) => it.records.clear(),
                ("a record has the offset of another", Row::Chunk(it)) => {
                    it.records.extend_from_within(..);
                }
                ("a record has no known state", Row::Chunk(it)) => it.records[0].state = 99,
                ("a lease has no id", Row::Chunk(it)) => {
                    it.records[0].set_state(QueueState::Leased);
                }
                _ => {}
            }
            *value = row.encode_to_vec().into();
        }
        assert_eq!(
            ConsumerGroup::restore(&rows, Now::default(), 1).err(),
            Some(Invalid(why))
        );
    }
}

#[test]
fn a_row_with_an_unknown_field_is_refused() {
    let mut rows = some_rows();
    let value = rows.values_mut().next().unwrap();
    *value = Bytes::from([&value[..], &[15 << 3, 1]].concat());
    assert_eq!(
        ConsumerGroup::restore(&rows, Now::default(), 1).err(),
        Some(Invalid("a later version wrote a row"))
    );
}

#[test]
fn no_call_of_another_node_makes_a_row_that_cannot_be_loaded() {
    let (mut log, mut queue) = (Rig::new(GroupMode::Log, 1), Rig::new(GroupMode::Queue, 1));
    assert!(log.group.join(StoredMember::default(), false).is_err());
    let stream = log.connect("a", 1);
    log.commit();
    for to_offset in [-1, i64::MAX] {
        let message = commit(GroupOffset {
            epoch: log.group.epoch,
            ..offset("t", 0, to_offset)
        });
        assert_eq!(log.submit(Some(&stream), message), Ok(outcome(0, true)));
        queue.find_trimmed(1, to_offset);
        queue.commit();
    }
}

#[test]
fn a_cancellation_is_kept_in_a_partition_that_was_never_read() {
    let mut rig = Rig::new(GroupMode::Queue, 1);
    rig.group.cancel(partition(0), 0, Some(i64::MAX)).unwrap();
    rig.commit();
    rig.take_over(0);
    rig.feed(Found::default(), 2);
    assert_eq!(rig.receive(2).offsets, [1]);
}

/// Offsets 0 (scheduled), 1 and 32 have one key, and 1 is acked. Returns whether that has written the row of 32.
fn unblock_in_second_row(rig: &mut Rig) -> bool {
    let keyed = |found| Found {
        key: Some(7),
        ..found
    };
    rig.feed(keyed(rig.scheduled(100)), 1);
    rig.feed(keyed(Found::default()), 1);
    rig.feed(Found::default(), 30);
    rig.feed(keyed(Found::default()), 1);
    rig.commit();
    let (key, before) = (Key::Chunk((partition(0), 32)).encode(), rig.rows());
    rig.work(31, SettleAction::Ack);
    rig.commit();
    rig.rows()[&key] != before[&key]
}

#[test]
fn a_record_whose_key_becomes_free_is_written_again_only_for_older_nodes() {
    for (protocol, is_written) in [(protocol::FIRST, true), (protocol::SECOND, false)] {
        let mut rig = Rig::speaking(protocol, GroupMode::QueueByKey, 1);
        assert_eq!(unblock_in_second_row(&mut rig), is_written);
        rig.take_over(0);
        assert_eq!(rig.receive(9).offsets, [32]);
    }
}

#[test]
fn an_earlier_record_that_becomes_due_does_not_take_the_key_in_a_takeover() {
    let mut rig = Rig::new(GroupMode::QueueByKey, 1);
    unblock_in_second_row(&mut rig);
    rig.pass(100);
    rig.commit();
    rig.take_over(0);
    assert_eq!(rig.receive(9).offsets, [32]);
}

#[test]
fn neighbours_share_a_lease_in_their_row_unless_its_end_differs_or_older_nodes_read_it() {
    for (protocol, expected) in [
        (protocol::FIRST, &[0, 1, 2, 3, 4][..]),
        (protocol::SECOND, &[0, 2, 3]),
    ] {
        let mut rig = Rig::speaking(protocol, GroupMode::Queue, 1);
        rig.feed(Found::default(), 5);
        rig.receive(5);
        let longer = Settlement {
            duration_ms: Some(HOUR_MS),
            ..settlement(0, SettleAction::Extend)
        };
        rig.answer(None, &[2], &longer);
        rig.commit();
        let chunk = rig.group.chunk((partition(0), 0)).unwrap();
        let with_lease = chunk.records.iter().filter(|it| it.lease_id != 0);
        assert_eq!(Vec::from_iter(with_lease.map(|it| it.index)), expected);
        let before = rig::records(&rig.group);
        rig.take_over(0);
        assert_eq!(rig::records(&rig.group), before);
    }
}

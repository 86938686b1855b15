//! Priorities among topics, and the rate of each key.

use kelda_proto::v1::{QueuePriorities, TopicPriority};
use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

/// A queue of the topics 1 and 2, with this rank and weight for each.
fn prioritized(each: [(i32, i32); 2]) -> Rig {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::Queue, 1);
    rig.set_topics(&[("t", 1, 1), ("t2", 2, 1)]);
    let topics = ["t", "t2"].into_iter().zip(each).rev();
    let topics = topics.map(|(topic, (rank, weight))| TopicPriority {
        topic: topic.into(),
        rank,
        weight: Some(weight),
    });
    let change = UpdateGroupRequest {
        priorities: Some(QueuePriorities {
            topics: topics.collect(),
        }),
        ..Default::default()
    };
    rig.group.update(&change, &rig.catalog).unwrap();
    rig.commit();
    rig
}

fn fill(rig: &mut Rig, topic: u64, count: usize) {
    let id = PartitionId::new(topic, 0);
    rig.group.observe(id, 0..count as i64);
    rig.group.admit(id, 0, &vec![Found::default(); count]);
}

/// The topic of each record that one call gets.
fn served(rig: &mut Rig, records: i64) -> Vec<u64> {
    let taken = rig.group.take(None, &asking(records, i64::MAX), 1).unwrap();
    taken
        .leases
        .iter()
        .flat_map(|it| vec![it.topic_id; it.offsets.len()])
        .collect()
}

fn set_interval(rig: &mut Rig, ms: i32) -> Result<(), Refusal> {
    let change = UpdateGroupRequest {
        key_interval_ms: Some(ms),
        ..Default::default()
    };
    rig.group.update(&change, &rig.catalog)
}

fn keyed(key: u64) -> Found {
    Found {
        key: Some(key),
        ..Found::default()
    }
}

/// With an interval of a minute, and so many records of key 1, of which the first has got this answer.
fn cooling(records: usize, action: SettleAction) -> Rig {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::QueueByKey, 1);
    set_interval(&mut rig, 60_000).unwrap();
    rig.feed(keyed(1), records);
    rig.work(1, action);
    rig.commit();
    rig
}

fn assert_next_comes_after(rig: &mut Rig, ms: i64) {
    rig.pass(ms - 1);
    assert!(!rig.group.has_offer());
    rig.pass(1);
    assert_eq!(served(rig, 9), [1]);
}

#[test]
fn a_higher_rank_goes_first_even_if_it_is_read_later() {
    let mut rig = prioritized([(0, 9), (1, 1)]);
    fill(&mut rig, 1, 2);
    assert!(served(&mut rig, 3).is_empty());
    fill(&mut rig, 2, 2);
    assert_eq!(served(&mut rig, 3), [2, 2, 1]);
}

#[test]
fn a_read_that_brings_nothing_holds_lower_ranks_back_for_a_second() {
    let mut rig = prioritized([(0, 1), (1, 1)]);
    fill(&mut rig, 1, 1);
    rig.group.observe(PartitionId::new(2, 0), 0..5);
    assert!(served(&mut rig, 1).is_empty() && rig.group.holds_back());
    rig.pass(1000);
    assert_eq!(served(&mut rig, 1), [1]);
}

#[test]
fn a_higher_rank_goes_before_the_suspects_of_a_lower_one() {
    let mut rig = prioritized([(0, 1), (1, 1)]);
    fill(&mut rig, 2, 0);
    fill(&mut rig, 1, 2);
    assert_eq!(served(&mut rig, 2), [1, 1]);
    // The lease runs out, and then the retry delay.
    rig.pass(HOUR_MS);
    rig.pass(HOUR_MS);
    assert!(rig.group.queue.has_ready_suspects());
    fill(&mut rig, 2, 2);
    assert_eq!(served(&mut rig, 9), [2, 2]);
    assert_eq!(served(&mut rig, 9), [1]);
}

#[test]
fn an_empty_topic_saves_up_no_share() {
    let mut rig = prioritized([(0, 1), (0, 1)]);
    fill(&mut rig, 1, 100);
    (0..50).for_each(|_| assert_eq!(served(&mut rig, 1), [1]));
    fill(&mut rig, 2, 100);
    assert_eq!([(); 4].map(|()| served(&mut rig, 1)[0]), [2, 1, 2, 1]);
}

fn assert_shared_by_weight(first: i32, second: i32, credit: i64) {
    let mut rig = prioritized([(0, first), (0, second)]);
    fill(&mut rig, 1, 1000);
    fill(&mut rig, 2, 1000);
    let all: Vec<_> = (0..800 / credit)
        .flat_map(|_| served(&mut rig, credit))
        .collect();
    assert_eq!(all.len() as i64, 800 / credit * credit);
    let expected = all.len() * first as usize / (first + second) as usize;
    let count = all.iter().filter(|it| **it == 1).count();
    assert!(
        count.abs_diff(expected) <= credit as usize + 1,
        "{count}, not {expected}"
    );
}

#[test]
fn weights_hold_with_a_credit_that_they_do_not_divide() {
    assert_shared_by_weight(3, 1, 13);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]
    #[test]
    fn topics_share_deliveries_by_weight(first in 1..10, second in 1..10, credit in 1..40_i64) {
        assert_shared_by_weight(first, second, credit);
    }
}

#[test]
fn a_key_waits_after_an_ack_or_a_failure_while_others_go_on() {
    for action in [SettleAction::Ack, SettleAction::Nack] {
        let mut rig = cooling(2, action);
        rig.feed(keyed(2), 1);
        rig.work(1, SettleAction::Ack);
        assert_next_comes_after(&mut rig, 60_000);
    }
}

#[test]
fn the_interval_holds_for_a_record_that_comes_after_a_failover() {
    let mut rig = cooling(1, SettleAction::Ack);
    rig.take_over(20_000);
    rig.group.follow(&rig.catalog);
    rig.pass(0);
    rig.feed(keyed(1), 1);
    assert_next_comes_after(&mut rig, 40_000);
}

#[test]
fn a_window_of_one_keeps_its_order_during_an_interval() {
    let mut rig = cooling(1, SettleAction::Ack);
    let config = QueueConfig {
        window_records: Some(1),
        ..Default::default()
    };
    rig.update(Some(config), None);
    rig.group.observe(partition(0), 0..3);
    rig.group.admit(partition(0), 1, &[keyed(1), keyed(2)]);
    assert_next_comes_after(&mut rig, 60_000);
}

#[test]
fn a_shorter_interval_holds_for_waiting_records() {
    let mut rig = cooling(2, SettleAction::Ack);
    set_interval(&mut rig, 100).unwrap();
    assert_next_comes_after(&mut rig, 100);
}

#[test]
fn a_deleted_queue_leaves_no_cooldown() {
    let mut rig = cooling(1, SettleAction::Ack);
    rig.group.delete().unwrap();
    rig.commit();
    assert!(rig.rows().is_empty());
}

#[test]
fn only_a_queue_by_key_takes_an_interval() {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::Queue, 1);
    assert_eq!(set_interval(&mut rig, 1), Err(Refusal::NotByKey));
}

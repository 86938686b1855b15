//! Damaged records: which ones a skip drops, and that they never hold up retention.

use super::{queue_examples::queue_of, *};

/// As many offsets as a lost batch may have.
const VERY_MANY: i64 = 2_000_000_000;

fn skip(rig: &mut Rig) {
    let change = UpdateGroupRequest {
        skip_damaged: Some(true),
        ..Default::default()
    };
    rig.group.update(&change, &rig.catalog).unwrap();
}

#[test]
fn a_skip_keeps_scheduled_records_and_the_unread_ones_before_the_damage() {
    let mut rig = queue_of(2);
    rig.feed(rig.scheduled(HOUR_MS), 1);
    skip(&mut rig);
    rig.group.note_damage(partition(0), 4..9);
    assert_eq!(rig.state(3), RecordState::Pending);
    for _ in 0..2 {
        rig.group.note_damage(partition(0), 1..VERY_MANY);
        rig.commit();
        rig.take_over(0);
        assert_eq!(rig.group.counts().damaged, VERY_MANY - 2);
    }
    let states = [
        RecordState::Ready,
        RecordState::Damaged,
        RecordState::Scheduled,
        RecordState::Damaged,
    ];
    assert_eq!([0, 1, 2, 3].map(|it| rig.state(it)), states);
}

#[test]
fn a_log_counts_damage_again_after_a_reset() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    skip(&mut rig);
    for total in [3, 6] {
        rig.group.note_damage(partition(0), 2..4);
        rig.group.note_damage(partition(0), 2..5);
        assert_eq!(rig.group.counts().damaged, total);
        rig.group
            .reset(&forced_reset(None), &[(partition(0), 0)])
            .unwrap();
    }
}

#[test]
fn retention_passes_damage_that_a_queue_waits_for() {
    let mut rig = queue_of(2);
    rig.work(1, SettleAction::Reject);
    rig.work(1, SettleAction::Release);
    rig.group.note_damage(partition(0), 0..VERY_MANY);
    assert_eq!(rig.throttles(), [ThrottleReason::Damaged]);
    let deletion = Deletion {
        retention_ms: HOUR_MS,
        ..deletion(0, VERY_MANY)
    };
    assert_eq!(rig.group.evict(&deletion), Eviction::Wait);
    assert_eq!(rig.group.evict(&deletion), Eviction::Read(2));
    rig.group.evict_damaged(&deletion, 2..VERY_MANY + 5);
    assert_eq!(rig.group.evict(&deletion), Eviction::Done(VERY_MANY));
    assert_eq!(rig.group.counts().skipped, VERY_MANY);
    assert_eq!(rig.throttles(), []);
}

#[test]
fn a_queue_forgets_the_damage_of_records_that_it_reads_after_all() {
    let mut rig = queue_of(1);
    rig.group.note_damage(partition(0), 1..3);
    assert_eq!(rig.throttles(), [ThrottleReason::Damaged]);
    rig.feed(Found::default(), 2);
    assert_eq!(rig.throttles(), []);
}

#[test]
fn a_queue_forgets_the_damage_of_a_record_that_a_member_has_worked_on() {
    use SettleAction::{Nack, Reject, Release};
    for (action, stays) in [(Nack, false), (Reject, false), (Release, true)] {
        let mut rig = queue_of(1);
        let message = settle(vec![settlement(rig.receive(1).id, action)]);
        rig.group.note_damage(partition(0), 0..1);
        rig.submit(None, message).unwrap();
        assert_eq!(rig.throttles().contains(&ThrottleReason::Damaged), stays);
    }
}

//! Stalls: what is one, that the rows know it too, and that it ends with its cause.

use kelda_proto::{internal::v1::StallReport, v1::StallReason};

use super::*;
use crate::consumer_group::stall_marks::{BUSY_INTERVAL_MS, CRASH_MEMORY_MS};

fn rig(mode: GroupMode) -> Rig {
    Rig::speaking(protocol::THIRD, mode, 2)
}

fn live(rig: &Rig) -> Vec<StallReason> {
    let around = Surroundings::default();
    let stalls = rig.group.stalls("group", &rig.catalog, &around);
    stalls.iter().map(|it| it.reason()).collect()
}

/// The reasons after a write, which a consumer group that is not loaded must have too.
fn stored(rig: &mut Rig) -> Vec<StallReason> {
    rig.write();
    rig.pass(0);
    let (catalog, around) = (&rig.catalog, Surroundings::default());
    let outline = Outline::in_table(&rig.rows(), rig.table_bytes(), rig.now.wall_ms, catalog);
    assert_eq!(
        outline.unwrap().stalls("group", catalog, &around),
        rig.group.stalls("group", catalog, &around)
    );
    live(rig)
}

fn report(reason: StallReason, offset: i64) -> StallReport {
    StallReport {
        topic_id: 1,
        partition: 0,
        reason: reason.into(),
        offset,
        ..StallReport::default()
    }
}

/// A member in the mode LOG comes, reports this of the first partition, and goes.
fn visit(rig: &mut Rig, report: StallReport) {
    rig.pass(1);
    let stream = rig.connect("a", 1);
    rig.commit();
    let submit = GroupSubmit {
        stalls: vec![report],
        ..GroupSubmit::default()
    };
    rig.group.submit(Some(&stream), &submit).unwrap();
    rig.group.leave(&stream, GroupLeave::default());
    rig.commit();
}

fn commit_at(rig: &mut Rig, at: i64) {
    let offsets = [offset("t", 0, at)];
    rig.group.commit_offsets(&offsets, &rig.catalog).unwrap();
}

fn update(rig: &mut Rig, change: &UpdateGroupRequest) {
    rig.group.update(change, &rig.catalog).unwrap();
}

#[test]
fn a_failure_of_the_filter_outlasts_its_member_until_the_filter_or_the_offset_changes() {
    let cures: [fn(&mut Rig); 4] = [
        |rig| commit_at(rig, 6),
        |rig| rig.group.observe(partition(0), 6..6),
        |rig| {
            let targets = [(partition(0), 0)];
            rig.group.reset(&forced_reset(None), &targets).unwrap();
        },
        |rig| {
            let change = UpdateGroupRequest {
                filter: Some("true".to_owned()),
                ..Default::default()
            };
            update(rig, &change);
        },
    ];
    for cure in cures {
        let mut rig = rig(GroupMode::Log);
        visit(&mut rig, report(StallReason::Filter, 5));
        commit_at(&mut rig, 5);
        assert_eq!(stored(&mut rig), [StallReason::Filter]);
        cure(&mut rig);
        assert_eq!(stored(&mut rig), []);
    }
}

#[test]
fn a_failure_under_another_schema_or_beside_older_nodes_is_not_shown() {
    let mut rig = rig(GroupMode::Log);
    let earlier = StallReport {
        schema_version: 1,
        ..report(StallReason::Filter, 5)
    };
    visit(&mut rig, earlier);
    assert_eq!(stored(&mut rig), []);

    let mut rig = Rig::new(GroupMode::Log, 1);
    visit(&mut rig, report(StallReason::Filter, 5));
    assert_eq!(stored(&mut rig), []);
}

#[test]
fn three_members_that_end_at_one_record_are_a_stall_until_one_passes_it_or_none_comes() {
    let cures: [fn(&mut Rig); 2] = [|rig| commit_at(rig, 1), |rig| rig.pass(CRASH_MEMORY_MS)];
    for cure in cures {
        let mut rig = rig(GroupMode::Log);
        for _ in 0..3 {
            assert_eq!(stored(&mut rig), []);
            visit(&mut rig, report(StallReason::Crashes, 0));
        }
        assert_eq!(stored(&mut rig), [StallReason::Crashes]);
        cure(&mut rig);
        assert_eq!(stored(&mut rig), []);
    }
}

#[test]
fn members_that_are_busy_in_other_partitions_are_a_stall_after_a_minute() {
    let mut rig = rig(GroupMode::Log);
    let busy = StallReport {
        was_busy: true,
        ..report(StallReason::Crashes, 0)
    };
    for _ in 0..2 {
        for _ in 0..5 {
            visit(&mut rig, busy);
            assert_eq!(stored(&mut rig), []);
        }
        rig.pass(BUSY_INTERVAL_MS);
    }
    visit(&mut rig, busy);
    assert_eq!(stored(&mut rig), [StallReason::Crashes]);
    commit_at(&mut rig, 1);
    assert_eq!(stored(&mut rig), []);
}

/// A worker leases so many records, and dies.
fn crash(rig: &mut Rig, records: i64) {
    rig.receive(records);
    rig.pass(30_000);
}

#[test]
fn a_queue_stalls_when_a_record_is_lost_three_times_and_nothing_is_acked() {
    let mut rig = rig(GroupMode::Queue);
    let config = QueueConfig {
        retry_delay_ms: Some(0),
        ..Default::default()
    };
    rig.update(Some(config), None);
    rig.feed(Found::default(), 2);
    for _ in 0..3 {
        assert_eq!(stored(&mut rig), []);
        crash(&mut rig, 1);
    }
    assert_eq!(stored(&mut rig), [StallReason::Crashes]);
    rig.work(1, SettleAction::Ack);
    assert_eq!(stored(&mut rig), []);
}

#[test]
fn workers_that_die_once_each_are_no_stall() {
    let mut rig = rig(GroupMode::Queue);
    rig.feed(Found::default(), 5);
    for _ in 0..5 {
        rig.receive(1);
        rig.pass(1000);
    }
    for _ in 0..40 {
        rig.pass(1000);
    }
    assert_eq!(stored(&mut rig), []);
}

#[test]
fn damage_is_a_stall_also_without_members_until_it_is_skipped_or_read() {
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let cures: [fn(&mut Rig); 2] = [
            |rig| match rig.group.is_queue() {
                true => rig.feed(Found::default(), 3),
                false => commit_at(rig, 3),
            },
            |rig| {
                let change = UpdateGroupRequest {
                    skip_damaged: Some(true),
                    ..Default::default()
                };
                update(rig, &change);
            },
        ];
        for cure in cures {
            let mut rig = rig(mode);
            rig.group.observe(partition(0), 0..3);
            rig.group.note_damage(partition(0), 0..3);
            assert_eq!(stored(&mut rig), [StallReason::Damaged]);
            let around = Surroundings::default();
            let stalls = [0, 1].map(|it| rig.group.stall_of(partition(it), &around));
            assert_eq!(stalls, [StallReason::Damaged, StallReason::Unspecified]);
            cure(&mut rig);
            assert_eq!(stored(&mut rig), []);
        }
    }
}

#[test]
fn a_partition_that_cannot_be_read_is_a_stall_only_after_an_election_would_be_over() {
    let mut rig = rig(GroupMode::Queue);
    for (passed_ms, stall) in [
        (0, StallReason::Unspecified),
        (STALL_PATIENCE_MS - 1, StallReason::Unspecified),
        (1, StallReason::Unavailable),
    ] {
        rig.pass(passed_ms);
        rig.group
            .set_unreachable(partition(0), Some("no leader".to_owned()));
        assert_eq!(rig.group.throttles()[0].stall(), stall);
        assert_eq!(live(&rig).first().copied().unwrap_or_default(), stall);
    }
    rig.group.set_unreachable(partition(0), None);
    assert_eq!(live(&rig), []);
}

#[test]
fn dead_letters_stall_a_queue_when_they_are_refused_and_not_in_a_short_outage() {
    let mut rig = rig(GroupMode::Queue);
    rig.feed(Found::default(), 2);
    rig.work(1, SettleAction::Reject);
    rig.group.dead_letters_written(Err("no leader".to_owned()));
    assert_eq!(live(&rig), []);
    rig.group.dead_letters_refused("too large".to_owned());
    assert_eq!(live(&rig), [StallReason::DeadLetters]);
    let stall = |rig: &Rig| rig.group.stall_of(partition(0), &Surroundings::default());
    assert_eq!(stall(&rig), StallReason::Unspecified);
    rig.work(1, SettleAction::Ack);
    assert_eq!(stall(&rig), StallReason::DeadLetters);
    rig.write_dead_letters();
    assert_eq!(stored(&mut rig), []);
}

#[test]
fn the_breaker_is_a_stall_and_a_pause_a_full_window_and_plain_lag_are_none() {
    let mut rig = rig(GroupMode::Queue);
    let config = QueueConfig {
        window_records: Some(2),
        breaker_percent: Some(0),
        ..Default::default()
    };
    rig.update(Some(config), Some(true));
    rig.feed(Found::default(), 9);
    let throttles = [ThrottleReason::Paused, ThrottleReason::WindowFull];
    assert_eq!(rig.throttles(), throttles);
    assert!(rig.group.throttles().iter().all(|it| it.stall == 0));
    assert_eq!(stored(&mut rig), []);
    rig.update(None, Some(false));
    rig.work(1, SettleAction::Reject);
    assert_eq!(stored(&mut rig), [StallReason::Breaker]);
    rig.update(None, Some(false));
    assert_eq!(stored(&mut rig), []);
}

#[test]
fn scheduled_records_are_a_stall_only_if_they_fill_the_budget_for_long() {
    let mut rig = rig(GroupMode::Queue);
    rig.other_bytes = TABLE_FULL_BYTES - 20_000;
    rig.pass(0);
    rig.group.observe(partition(0), 0..100_000);
    while rig.group.to_read(partition(0)).count() > 0 {
        assert_eq!(live(&rig), []);
        rig.feed(rig.scheduled(HOUR_MS), 100);
        stored(&mut rig);
    }
    assert_eq!(stored(&mut rig), [StallReason::Limit]);
    assert_eq!(rig.group.throttles()[0].stall(), StallReason::Limit);
    rig.pass(HOUR_MS - 1000);
    assert_eq!(stored(&mut rig), []);
}

#[test]
fn partitions_that_find_no_room_are_a_stall() {
    let mut rig = rig(GroupMode::Log);
    rig.other_bytes = TABLE_FULL_BYTES;
    rig.pass(0);
    rig.set_topics(&[("t", 1, 3)]);
    assert_eq!(stored(&mut rig), [StallReason::Limit]);
}

#[test]
fn a_hung_worker_stalls_a_queue_only_while_no_other_takes_its_records() {
    let mut rig = rig(GroupMode::Queue);
    rig.feed(Found::default(), 1);
    let hung = rig.connect("a", 1);
    assert_eq!(live(&rig), []);
    rig.group.begin_watch(&hung, true).unwrap();
    assert_eq!(live(&rig), [StallReason::Member]);
    rig.connect("b", 2);
    assert_eq!(live(&rig), []);
}

#[test]
fn a_stream_in_the_mode_log_says_with_each_watch_where_it_is_stuck() {
    let mut rig = rig(GroupMode::Log);
    let stream = rig.connect("a", 1);
    rig.commit();
    for reason in [StallReason::Member, StallReason::Unavailable] {
        rig.group.set_stuck(&stream, Some(report(reason, 0)));
        assert_eq!(live(&rig), [reason]);
    }
    rig.group.set_stuck(&stream, None);
    assert_eq!(live(&rig), []);
}

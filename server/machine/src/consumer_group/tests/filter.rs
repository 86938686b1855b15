//! The filter as a setting, and where it meets retention, cancelled records and retries.

use kelda_proto::{internal::v1::UnmatchedRecords, v1::DeadLetterReason};

use super::*;

pub(super) const FILTER: &str = "value.total > 100";

fn with_filter(mode: GroupMode, filter: &str) -> GroupTerms {
    GroupTerms {
        filter: filter.to_owned(),
        ..terms(mode)
    }
}

pub(super) fn filtered(mode: GroupMode) -> Rig {
    let mut rig = Rig::empty(1);
    rig.open(&with_filter(mode, FILTER)).unwrap();
    rig.commit();
    rig
}

fn change(rig: &mut Rig, filter: &str) -> Result<(), Refusal> {
    let change = UpdateGroupRequest {
        filter: Some(filter.to_owned()),
        ..Default::default()
    };
    rig.group.update(&change, &rig.catalog)
}

fn queue_with_backlog() -> Rig {
    let mut rig = filtered(GroupMode::Queue);
    rig.group.observe(partition(0), 0..100);
    rig
}

fn failed() -> Judged {
    Judged::Failed(Found::default(), "ä".repeat(DETAIL_BYTES_MAX))
}

/// Reports that the first records did not match.
fn report(
    rig: &mut Rig,
    stream: &MemberStream,
    epochs_ago: u64,
    end_offset: i64,
) -> Result<(), Refusal> {
    rig.commit();
    let unmatched = UnmatchedRecords {
        topic_id: 1,
        partition: 0,
        epoch: rig.group.partitions[&partition(0)].stored.epoch - epochs_ago,
        ranges: vec![OffsetRange {
            start_offset: 0,
            end_offset,
        }],
        is_at_start: true,
        sent_end_offset: 0,
    };
    let submit = GroupSubmit {
        unmatched: vec![unmatched],
        ..Default::default()
    };
    rig.group.submit(Some(stream), &submit).map(drop)
}

#[test]
fn a_member_inherits_the_filter_and_cannot_change_it() {
    let mut rig = filtered(GroupMode::Queue);
    for (filter, outcome) in [
        ("", Ok(())),
        (FILTER, Ok(())),
        ("true", Err(Refusal::OtherFilter)),
    ] {
        assert_eq!(rig.open(&with_filter(GroupMode::Queue, filter)), outcome);
        assert_eq!(rig.group.summary().filter, FILTER);
    }
    rig.other_bytes = TABLE_FULL_BYTES;
    rig.pass(0);
    assert_eq!(change(&mut rig, ""), Ok(()));
    rig.commit();
    assert_eq!(change(&mut rig, FILTER), Err(Refusal::TABLE_FULL));
    assert_eq!(
        rig.open(&with_filter(GroupMode::Queue, FILTER)),
        Err(Refusal::OtherFilter)
    );
}

#[test]
fn a_queue_ignores_the_results_of_an_old_filter_or_position() {
    let (mut rig, runs) = (queue_with_backlog(), [Judged::Unmatched(5)]);
    rig.group.admit_judged(partition(0), 0, FILTER, &runs);
    assert_eq!(rig.group.filter_of(partition(0), 4), Some(FILTER));
    change(&mut rig, "true").unwrap();
    for (from, filter) in [(5, FILTER), (6, "true"), (4, "true")] {
        rig.group.admit_judged(partition(0), from, filter, &runs);
        rig.group
            .evict_judged(&mut deletion(0, 100), from, filter, &runs);
    }
    rig.commit();
    assert_eq!(
        [4, 5].map(|it| rig.state(it)),
        [RecordState::Passed, RecordState::Pending]
    );
    assert_eq!(rig.group.filter_of(partition(0), 4), None);
}

#[test]
fn only_the_owner_with_the_present_filter_passes_over_records() {
    let mut rig = filtered(GroupMode::Log);
    let owner = rig.connect("a", 1);
    report(&mut rig, &owner, 1, 9).unwrap();
    report(&mut rig, &owner, 0, i64::MAX).unwrap();
    let other = rig.connect("b", 2);
    report(&mut rig, &other, 0, 9).unwrap();
    change(&mut rig, FILTER).unwrap();
    report(&mut rig, &owner, 0, 3).unwrap();
    change(&mut rig, "true").unwrap();
    assert!(matches!(
        report(&mut rig, &owner, 0, 9),
        Err(Refusal::SessionEnded(_))
    ));
    assert_eq!(rig.group.committed(partition(0)), Some(3));
    let welcome = rig
        .group
        .join(member(&MemberStream { stream: 7, ..owner }), true)
        .unwrap();
    assert_eq!((welcome.resumed, &*welcome.filter), (true, "true"));
}

#[test]
fn a_log_counts_again_after_it_was_moved_back() {
    let mut rig = filtered(GroupMode::Log);
    for round in 1..=3 {
        let owner = rig.connect("a", round);
        report(&mut rig, &owner, 0, 1).unwrap();
        assert_eq!(rig.group.counts().filtered, round.cast_signed());
        rig.group.leave(&owner, GroupLeave::default());
        match round {
            1 => {
                rig.group
                    .reset(&forced_reset(None), &[(partition(0), 0)])
                    .unwrap();
            }
            _ => rig
                .group
                .commit_offsets(&[offset("t", 0, 0)], &rig.catalog)
                .unwrap(),
        }
    }
}

#[test]
fn a_cancelled_record_is_neither_counted_nor_a_dead_letter() {
    let mut rig = queue_with_backlog();
    for offset in [1, 3] {
        rig.group
            .cancel(partition(0), offset, Some(i64::MAX))
            .unwrap();
    }
    rig.group
        .admit_judged(partition(0), 0, FILTER, &[Judged::Unmatched(3), failed()]);
    assert_eq!([1, 3].map(|it| rig.state(it)), [RecordState::Cancelled; 2]);
    assert_eq!(
        (rig.group.counts().filtered, rig.group.has_dead()),
        (2, false)
    );
}

#[test]
fn retention_counts_only_matches_as_lost_and_stops_at_a_scheduled_one() {
    let mut rig = queue_with_backlog();
    rig.group.evict_judged(
        &mut deletion(0, 2),
        0,
        FILTER,
        &[Judged::Unmatched(5), failed()],
    );
    let runs = [
        Judged::Unmatched(3),
        failed(),
        Judged::Matched(vec![Found::default(), rig.scheduled(HOUR_MS)]),
        Judged::Unmatched(9),
    ];
    let mut deletion = deletion(0, 100);
    rig.group.evict_judged(&mut deletion, 2, FILTER, &runs);
    assert_eq!(rig.group.evict(&deletion), Eviction::Done(7));
    assert_eq!(
        (rig.group.counts().filtered, rig.group.counts().skipped),
        (5, 2)
    );
}

#[test]
fn a_retried_failure_is_delivered_passed_over_or_dead_again() {
    for (is_unmatched, failure, state) in [
        (false, "", RecordState::Ready),
        (true, "", RecordState::Filtered),
        (false, "again", RecordState::DeadLetter),
    ] {
        let mut rig = queue_with_backlog();
        rig.group.admit_judged(partition(0), 0, FILTER, &[failed()]);
        let dead = rig.write_dead_letters().remove(0);
        assert_eq!(
            (dead.attempts, dead.death.detail.len()),
            (0, DETAIL_BYTES_MAX)
        );
        let mut retry = retry_of(&dead, 0, None);
        (
            retry.letters[0].is_unmatched,
            retry.letters[0].filter_failure,
        ) = (is_unmatched, failure.to_owned());
        for _ in 0..2 {
            rig.group.retry(&retry, &rig.catalog).unwrap();
        }
        rig.commit();
        assert_eq!(rig.state(0), state);
        assert_eq!(rig.group.counts().filtered, i64::from(is_unmatched));
        assert_eq!(rig.group.has_dead(), !failure.is_empty());
    }
}

#[test]
fn retention_keeps_the_failure_of_a_scheduled_record_in_its_dead_letter() {
    let mut rig = queue_with_backlog();
    let mut deletion = deletion(0, 2);
    deletion.oversize_end_offset = 2;
    let found = rig.scheduled(HOUR_MS);
    let runs = [
        Judged::Failed(found, "cause".to_owned()),
        Judged::Matched(vec![found]),
    ];
    rig.group.evict_judged(&mut deletion, 0, FILTER, &runs);
    rig.commit();
    assert_eq!(
        Vec::from_iter(rig.write_dead_letters().iter().map(|it| it.death.reason)),
        [DeadLetterReason::FilterFailed, DeadLetterReason::Retention]
    );
}

#[test]
fn a_log_commits_past_skipped_damage_once_the_matches_before_it_are_committed() {
    let (mut rig, id) = (filtered(GroupMode::Log), partition(0));
    let change = UpdateGroupRequest {
        skip_damaged: Some(true),
        ..Default::default()
    };
    rig.group.update(&change, &rig.catalog).unwrap();
    let owner = rig.connect("a", 1);
    rig.commit();
    let epoch = rig.group.partitions[&id].stored.epoch;
    let mut unreported = Unreported::default();
    unreported.scanned((id, epoch), 0..4, &[0, 1]);
    rig.group.note_damage(id, 4..6);
    unreported.scanned((id, epoch), 6..9, &[]);
    for (committed, expected) in [(1, 1), (2, 9)] {
        unreported.committing((id, epoch), committed);
        let message = Some(commit(GroupOffset {
            epoch,
            ..offset("t", 0, committed)
        }));
        let submit = GroupSubmit {
            requests: vec![SubscribeRequest { message }],
            unmatched: unreported.take(),
            ..Default::default()
        };
        rig.group.submit(Some(&owner), &submit).unwrap();
        assert_eq!(rig.group.committed(id), Some(expected));
    }
    let counts = rig.group.counts();
    assert_eq!((counts.filtered, counts.damaged), (5, 2));
}

#[test]
fn a_scan_pauses_until_callers_have_paid_for_it() {
    let (mut rig, take) = (queue_with_backlog(), asking(1, 1));
    let scans = |rig: &Rig| rig.group.to_read(partition(0)).next().is_some();
    rig.group.charge("t", 1000);
    assert!(scans(&rig) && !rig.group.has_offer());
    rig.group.charge("t", 8 << 20);
    assert!(!scans(&rig) && rig.group.has_offer());
    let submit = GroupSubmit {
        unpaid: rig.group.take(None, &take, 1).unwrap().charges,
        ..Default::default()
    };
    rig.group.submit(None, &submit).unwrap();
    assert!(!scans(&rig));
    for _ in 0..2 {
        assert!(rig.group.has_offer_for(None, &take));
        let charges = rig.group.take(None, &take, 1).unwrap().charges;
        assert_eq!(charges[0].size_bytes, 4 << 20);
    }
    assert!(scans(&rig) && !rig.group.has_offer_for(None, &take));
}

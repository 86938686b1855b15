//! Whatever the order of reads, commits and takeovers: no match is passed over, and each other record is counted once.

use kelda_proto::v1::DeadLetterReason;
use proptest::{collection::vec, prelude::*, sample::select};

use super::{
    filter::{FILTER, filtered},
    rig::check_indexes,
    *,
};

const RECORDS_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    Matched,
    Unmatched,
    Failed,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Read(usize),
    /// Acks or commits so many records.
    Work(usize),
    /// Writes dead letters, or reports unmatched records.
    Flush,
    TakeOver,
}

/// Any steps, and then enough to finish the log.
fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![3 => (1..9_usize).prop_map(Step::Read), 2 => (1..4_usize).prop_map(Step::Work), 2 => Just(Step::Flush), 1 => Just(Step::TakeOver)];
    vec(step, 0..30).prop_map(|steps| {
        [
            steps,
            [Step::Read(99), Step::Work(99), Step::Flush].repeat(RECORDS_MAX),
        ]
        .concat()
    })
}

fn offsets_of(log: &[Verdict], verdict: Verdict) -> Vec<i64> {
    (0..)
        .zip(log)
        .filter(|it| *it.1 == verdict)
        .map(|it| it.0)
        .collect()
}

/// All records have the same key.
fn runs(log: &[Verdict]) -> Vec<Judged> {
    let found = Found {
        key: Some(7),
        ..Found::default()
    };
    let runs = log.chunk_by(|a, b| a == b && *a != Verdict::Failed);
    runs.map(|run| match run[0] {
        Verdict::Matched => Judged::Matched(vec![found; run.len()]),
        Verdict::Unmatched => Judged::Unmatched(run.len() as i64),
        Verdict::Failed => Judged::Failed(found, "no JSON".to_owned()),
    })
    .collect()
}

fn check_queue(mode: GroupMode, window: i32, log: &[Verdict], steps: &[Step]) {
    let (mut rig, id, end) = (filtered(mode), partition(0), log.len() as i64);
    rig.update(
        Some(QueueConfig {
            window_records: Some(window),
            breaker_percent: Some(0),
            ..Default::default()
        }),
        None,
    );
    rig.commit();
    let (mut acked, mut dead) = (Vec::new(), Vec::new());
    for step in steps {
        rig.group.observe(id, 0..end);
        let next = rig.group.partitions[&id].stored.offset();
        match *step {
            Step::Read(count) => {
                let rest = &log[next as usize..];
                rig.group
                    .admit_judged(id, next, FILTER, &runs(&rest[..count.min(rest.len())]));
                assert!(rig.group.queue.tally(id).dead <= window.into());
            }
            Step::Work(count) => {
                for lease in rig
                    .group
                    .take(None, &asking(count as i64, i64::MAX), 1)
                    .unwrap()
                    .leases
                {
                    assert!(mode == GroupMode::Queue || lease.offsets.len() == 1);
                    rig.answer(None, &lease.offsets, &settlement(0, SettleAction::Ack));
                    acked.extend(lease.offsets);
                }
            }
            Step::Flush => dead.extend(rig.write_dead_letters()),
            Step::TakeOver => {
                rig.take_over(0);
                rig.group.follow(&rig.catalog);
            }
        }
        if rig.group.has_changes() {
            check_indexes(&rig.group);
            rig.commit();
        }
    }
    assert_eq!(acked, offsets_of(log, Verdict::Matched));
    assert_eq!(
        Vec::from_iter(dead.iter().map(|it| it.offset)),
        offsets_of(log, Verdict::Failed)
    );
    assert!(
        dead.iter()
            .all(|it| it.death.reason == DeadLetterReason::FilterFailed)
    );
    check_end(&rig, log);
}

fn check_log(log: &[Verdict], steps: &[Step]) {
    let (mut rig, id) = (filtered(GroupMode::Log), partition(0));
    let stream = rig.connect("a", 1);
    rig.commit();
    let epoch = rig.group.partitions[&id].stored.epoch;
    let (mut unreported, mut position) = (Unreported::default(), 0);
    let mut uncommitted = offsets_of(log, Verdict::Matched);
    for step in steps {
        let mut submit = GroupSubmit::default();
        match *step {
            Step::Read(count) => {
                let scanned = position..(position + count as i64).min(log.len() as i64);
                let matches = Vec::from_iter(
                    uncommitted
                        .iter()
                        .copied()
                        .filter(|it| scanned.contains(it)),
                );
                position = scanned.end;
                unreported.scanned((id, epoch), scanned, &matches);
            }
            Step::Work(count) => {
                let sent = uncommitted.partition_point(|it| *it < position);
                let Some(last) = uncommitted.drain(..sent.min(count)).next_back() else {
                    continue;
                };
                unreported.committing((id, epoch), last + 1);
                let message = Some(commit(GroupOffset {
                    epoch,
                    ..offset("t", 0, last + 1)
                }));
                submit.requests.push(SubscribeRequest { message });
                submit.unmatched = unreported.take();
            }
            Step::Flush => submit.unmatched = unreported.take(),
            Step::TakeOver => {
                rig.take_over(0);
                rig.group.follow(&rig.catalog);
                (unreported, position) =
                    (Unreported::default(), rig.group.committed(id).unwrap_or(0));
            }
        }
        // A call may come twice.
        for _ in 0..=position % 2 {
            rig.group.submit(Some(&stream), &submit).unwrap();
        }
        if rig.group.has_changes() {
            rig.commit();
        }
        let first = uncommitted.first().map_or(position, |it| position.min(*it));
        assert!(rig.group.committed(id) <= Some(first));
        assert_eq!(unreported.is_all_committed(), first == position);
    }
    assert!(unreported.is_empty());
    check_end(&rig, log);
}

fn check_end(rig: &Rig, log: &[Verdict]) {
    let (counts, end) = (rig.group.counts(), log.len() as i64);
    assert_eq!(
        (counts.filtered as usize, counts.skipped),
        (offsets_of(log, Verdict::Unmatched).len(), 0)
    );
    assert_eq!(
        Vec::from_iter(rig.outline().needed()),
        [(partition(0), Some(end))]
    );
    assert_eq!(rig.group.gaps, []);
    rig.check_restore(end - 1);
}

proptest! {
    #[test]
    fn a_queue_delivers_the_matches_in_order_and_gives_up_the_failures(
        mode in select(vec![GroupMode::Queue, GroupMode::QueueByKey]),
        window in 1..6,
        log in vec(select(vec![Verdict::Matched, Verdict::Unmatched, Verdict::Failed]), 1..RECORDS_MAX),
        steps in steps(),
    ) {
        check_queue(mode, window, &log, &steps);
    }

    #[test]
    fn a_log_commits_to_its_end_but_never_past_an_uncommitted_match(
        log in vec(select(vec![Verdict::Matched, Verdict::Unmatched]), 1..RECORDS_MAX),
        steps in steps(),
    ) {
        check_log(&log, &steps);
    }
}

#[test]
fn a_stream_must_report_before_it_holds_too_many_ranges() {
    let (mut unreported, owned) = (Unreported::default(), (partition(0), 1));
    unreported.scanned(owned, 0..20_000, &Vec::from_iter((0..20_000).step_by(2)));
    assert!(unreported.is_full());
    assert_eq!(unreported.take()[0].ranges.len(), 10_000);
    assert!(!unreported.is_full());
    unreported.committing(owned, 1);
    assert_eq!(unreported.take()[0].ranges.len(), 1);
    unreported.forget(owned);
    assert!(unreported.is_all_committed());
}

//! The rule for accepted work fails on planted histories, and on none that the contract allows.

use support::workloads::groups::checker::{
    Job, Mode, Rule,
    Step::{self, Acked, Cancelled, DeadLetter, Expired, MayExpire, Nacked, Scheduled},
    check_fates,
};

fn job(mode: Mode, topic: &str, partition: i32, offset: i64) -> Job {
    Job {
        mode,
        topic: topic.to_owned(),
        partition,
        offset,
    }
}

fn of_one_job(steps: &[Step]) -> Vec<(Job, Step)> {
    let job = job(Mode::Queue, "orders", 0, 0);
    steps.iter().map(|step| (job.clone(), *step)).collect()
}

fn broken(history: &[(Job, Step)]) -> Vec<Rule> {
    let violations = check_fates(history).violations;
    violations.into_iter().map(|(rule, _)| rule).collect()
}

#[test]
fn a_waiting_record_may_end_in_each_of_four_ways() {
    for wait in [Scheduled, Nacked] {
        for end in [Acked, Expired, Cancelled, DeadLetter] {
            let history = of_one_job(&[MayExpire, wait, end]);
            assert_eq!(broken(&history), [], "{history:?}");
        }
    }
}

#[test]
fn a_waiting_record_without_a_proper_end_is_abandoned() {
    let planted: [&[Step]; 5] = [
        &[Scheduled],
        &[Nacked],
        &[Scheduled, MayExpire],
        // It has no time to live.
        &[Scheduled, Expired],
        // A reset has brought it back.
        &[Scheduled, Acked, Nacked],
    ];
    for steps in planted {
        assert_eq!(broken(&of_one_job(steps)), [Rule::Abandoned], "{steps:?}");
    }
}

#[test]
fn the_end_of_another_record_or_in_another_queue_excuses_nothing() {
    let others = [
        job(Mode::QueueByKey, "orders", 0, 0),
        job(Mode::Queue, "payments", 0, 0),
        job(Mode::Queue, "orders", 1, 0),
        job(Mode::Queue, "orders", 0, 1),
    ];
    let mut history = of_one_job(&[Nacked]);
    history.extend(others.map(|job| (job, Acked)));
    assert_eq!(broken(&history), [Rule::Abandoned]);
}

//! One bad worker makes no dead letter.

use proptest::prelude::*;

use super::{queue_examples::queue_of, *};

struct Worker {
    stream: MemberStream,
    answer: Settlement,
    work_ms: i64,
    held: Vec<i64>,
    until_ms: i64,
}

/// Runs until all records have ended. As in a coordinator, time jumps to the next event that the machine has named.
fn simulate(rig: &mut Rig, workers: &mut [Worker], prefetch: i64) {
    while rig.group.queue.len() > 0 {
        let now_ms = rig.now.steady_ms;
        assert!(now_ms < HOUR_MS, "the queue does not get done");
        for it in workers.iter_mut().filter(|it| it.until_ms <= now_ms) {
            rig.answer(Some(&it.stream), &it.held, &it.answer);
            it.held = rig.take(&it.stream, prefetch);
            it.until_ms = now_ms + if it.held.is_empty() { 0 } else { it.work_ms };
        }
        rig.write_dead_letters();
        let events = workers.iter().filter_map(|it| {
            let is_woken =
                !it.held.is_empty() || rig.group.has_offer_for(Some(&it.stream), &asking(1, 1));
            is_woken.then_some(it.until_ms - now_ms)
        });
        let next_ms = events
            .chain(rig.group.next_deadline_ms())
            .chain(rig.group.holds_back().then_some(100))
            .min();
        rig.pass(next_ms.unwrap_or(HOUR_MS).max(1));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn a_worker_that_fails_fast_beside_three_healthy_ones_kills_no_record(
        broken in 0..4_usize,
        work_ms in prop_oneof![2..200_i64, 200..9000_i64],
        prefetch in prop_oneof![Just(1), 2..40_i64],
        batch_failed: Option<bool>,
    ) {
        let mut rig = queue_of(100);
        let mut workers = [0, 1, 2, 3].map(|number| Worker {
            stream: rig.connect(&number.to_string(), 1),
            answer: settlement(0, SettleAction::Ack),
            work_ms: work_ms + number,
            held: Vec::new(),
            until_ms: 0,
        });
        workers[broken].answer = Settlement { batch_failed, ..settlement(0, SettleAction::Nack) };
        workers[broken].work_ms = 1;
        simulate(&mut rig, &mut workers, prefetch);
        assert_eq!(rig.group.counts().acked, 100);
    }
}

fn work_one(rig: &mut Rig, stream: &MemberStream, action: SettleAction) {
    let taken = rig.take(stream, 1);
    assert_eq!(taken.len(), 1);
    rig.answer(Some(stream), &taken, &settlement(0, action));
}

#[test]
fn a_failing_member_is_told_and_pauses_ever_longer_until_it_acks() {
    let mut rig = queue_of(99);
    let [a, b] = ["a", "b"].map(|id| rig.connect(id, 1));
    let is_told = |rig: &mut Rig, stream| {
        rig.group
            .news(stream)
            .unwrap()
            .throttles
            .iter()
            .any(|it| it.reason() == ThrottleReason::MemberFailing)
    };
    rig.take(&b, 1);
    (0..2).for_each(|_| work_one(&mut rig, &a, SettleAction::Nack));
    for pause_ms in [100, 200, 400, 800, 1600, 3200, 6400, 10_000] {
        work_one(&mut rig, &a, SettleAction::Nack);
        rig.pass(pause_ms - 1);
        assert!(rig.take(&a, 9).is_empty() && rig.group.holds_back());
        assert!(is_told(&mut rig, &a) && !is_told(&mut rig, &b));
        rig.pass(1);
    }
    assert_eq!((rig.take(&a, 9), rig.take(&a, 9)), (vec![11], vec![]));
    rig.answer(Some(&a), &[11], &settlement(0, SettleAction::Ack));
    assert!(rig.take(&a, 9).len() == 9 && !is_told(&mut rig, &a));
}

#[test]
fn a_retry_waits_for_another_member_only_while_that_takes_records() {
    let mut rig = queue_of(2);
    let [a, b] = ["a", "b"].map(|id| rig.connect(id, 1));
    work_one(&mut rig, &a, SettleAction::Nack);
    rig.take(&b, 1);
    rig.pass(4999);
    assert!(rig.take(&a, 1).is_empty() && rig.group.holds_back());
    rig.pass(1);
    assert_eq!(rig.take(&a, 1), [0]);
}

#[test]
fn after_an_outage_each_member_can_recover_on_a_retry_that_is_not_the_last() {
    for (attempts_max, taken) in [(3, 1), (2, 0)] {
        let mut rig = queue_of(8);
        rig.update(
            Some(QueueConfig {
                attempts_max: Some(attempts_max),
                ..Default::default()
            }),
            None,
        );
        let [a, b] = ["a", "b"].map(|id| rig.connect(id, 1));
        for stream in [&a, &b].repeat(4) {
            work_one(&mut rig, stream, SettleAction::Nack);
        }
        rig.pass(1000);
        work_one(&mut rig, &a, SettleAction::Ack);
        assert_eq!(rig.take(&b, 9).len(), taken);
    }
}

#[test]
fn a_caller_without_credit_is_not_woken() {
    let rig = queue_of(1);
    let asked = [asking(0, 1), asking(1, 0), asking(1, 1)];
    assert_eq!(
        asked.map(|it| rig.group.has_offer_for(None, &it)),
        [false, false, true]
    );
}

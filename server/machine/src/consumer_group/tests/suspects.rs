//! One bad record makes one dead letter.

use super::{queue_examples::queue_of, *};

#[derive(Clone, Copy, Debug)]
enum Harm {
    Kills,
    Hangs,
    FailsBatch(Option<bool>),
}

fn with_attempts(records: usize, attempts_max: i32) -> Rig {
    let mut rig = queue_of(records);
    rig.update(
        Some(QueueConfig {
            attempts_max: Some(attempts_max),
            ..Default::default()
        }),
        None,
    );
    rig
}

#[test]
fn a_record_that_harms_its_worker_takes_no_neighbour_along() {
    // A client that does not say that its batch has failed needs an attempt to spare.
    for (harm, attempts_min) in [
        (Harm::Kills, 1),
        (Harm::Hangs, 1),
        (Harm::FailsBatch(Some(true)), 1),
        (Harm::FailsBatch(None), 2),
    ] {
        for attempts_max in attempts_min..=5 {
            let mut rig = with_attempts(30, attempts_max);
            let mut stream = rig.connect("a", 1);
            for session in 2..30 {
                let taken = rig.take(&stream, 10);
                match harm {
                    _ if !taken.contains(&13) => {
                        rig.answer(Some(&stream), &taken, &settlement(0, SettleAction::Ack));
                    }
                    Harm::Kills => stream = rig.connect("a", session),
                    Harm::Hangs => {}
                    Harm::FailsBatch(batch_failed) => rig.answer(
                        Some(&stream),
                        &taken,
                        &Settlement {
                            batch_failed,
                            ..settlement(0, SettleAction::Nack)
                        },
                    ),
                }
                rig.pass(HOUR_MS);
            }
            let dead = Vec::from_iter(
                rig.write_dead_letters()
                    .iter()
                    .map(|it| (it.offset, it.attempts as i32)),
            );
            assert_eq!(
                (dead, rig.group.counts().acked),
                (vec![(13, attempts_max.max(2))], 29),
                "{harm:?}"
            );
        }
    }
}

#[test]
fn the_last_of_several_leases_to_end_does_not_take_the_blame() {
    for is_lost in [false, true] {
        let mut rig = with_attempts(2, 1);
        let stream = rig.connect("a", 1);
        for ms in [1, 29_999] {
            rig.take(&stream, 1);
            rig.pass(ms);
        }
        if is_lost {
            rig.group.leave(&stream, STALLED);
        }
        rig.pass(1);
        assert_eq!([0, 1].map(|it| rig.state(it)), [RecordState::Delayed; 2]);
    }
}

#[test]
fn one_busy_member_drains_for_the_suspects_while_the_other_works_on() {
    let mut rig = queue_of(9);
    let [a, b, lost] = ["a", "b", "c"].map(|id| rig.connect(id, 1));
    for stream in [&lost, &a, &b] {
        rig.take(stream, 2);
    }
    rig.group.leave(&lost, STALLED);
    rig.pass(1000);
    assert_eq!((rig.take(&a, 1), rig.take(&b, 1)), (vec![], vec![6]));
    for (held, next) in [(&[2, 3][..], &[0][..]), (&[0], &[1]), (&[1], &[7, 8])] {
        assert!(!rig.group.has_offer_for(Some(&a), &asking(9, 9)));
        rig.answer(Some(&a), held, &settlement(0, SettleAction::Ack));
        assert_eq!(rig.take(&a, 9), next);
    }
}

#[test]
fn a_slow_suspect_does_not_keep_the_next_from_another_member() {
    let mut rig = queue_of(9);
    let [a, b, lost] = ["a", "b", "c"].map(|id| rig.connect(id, 1));
    for stream in [&lost, &a, &b] {
        rig.take(stream, 2);
    }
    rig.group.leave(&lost, STALLED);
    rig.pass(1000);
    for (stream, held, suspect) in [(&a, [2, 3], 0), (&b, [4, 5], 1)] {
        assert!(rig.take(stream, 1).is_empty());
        rig.answer(Some(stream), &held, &settlement(0, SettleAction::Ack));
        assert_eq!(rig.take(stream, 9), [suspect]);
    }
}

#[test]
fn a_stop_costs_no_attempt_and_makes_no_suspect() {
    let mut rig = with_attempts(2, 1);
    let stream = rig.connect("a", 1);
    rig.take(&stream, 2);
    rig.group.leave(&stream, GroupLeave::default());
    assert_eq!(rig.receive(9).attempts, [1, 1]);
}

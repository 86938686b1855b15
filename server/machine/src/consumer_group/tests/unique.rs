//! Unique jobs.

use kelda_proto::{internal::v1::JobClaim, v1::RestoreState};

use super::{backup::SHIFT, *};

const TAKEN: Result<(), Refusal> = Err(Refusal::DuplicateJob {
    partition: 0,
    offset: 0,
});

fn claim(key: i64) -> JobClaim {
    JobClaim {
        topic_id: 1,
        key_hash: key.to_be_bytes().repeat(4).into(),
    }
}

/// A queue that has not read the job at offset 0, which holds key 0.
fn holding() -> Rig {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::Queue, 1);
    rig.group.hold_claim(&claim(0), 0, 0);
    rig.commit();
    rig
}

fn is_stored(rig: &Rig) -> bool {
    rig.rows()
        .contains_key(&Key::UniqueJob((1, claim(0).key_hash)).encode())
}

fn reset(rig: &mut Rig, offset: i64) {
    rig.group
        .reset(&forced_reset(None), &[(partition(0), offset)])
        .unwrap();
}

#[test]
fn a_key_is_held_until_its_job_ends_in_any_way_also_at_a_new_coordinator() {
    type Step = fn(&mut Rig);
    let read: Step = |it| it.feed(Found::default(), 1);
    let ack: Step = |it| it.work(1, SettleAction::Ack);
    let trim: Step = |it| it.group.deleted(&deletion(0, 1));
    let lives: [&[Step]; 10] = [
        &[read, ack],
        &[
            read,
            |it| it.work(1, SettleAction::Nack),
            |it| it.pass(HOUR_MS),
            ack,
        ],
        &[
            read,
            |it| it.work(1, SettleAction::Reject),
            |it| drop(it.write_dead_letters()),
        ],
        &[|it| it.group.cancel(partition(0), 0, Some(i64::MAX)).unwrap()],
        &[trim],
        &[read, trim],
        &[|it| reset(it, 1)],
        &[read, |it| reset(it, 0), trim],
        &[
            |it| reset(it, 0),
            |it| it.group.pass_hole(partition(0), 0..1),
        ],
        &[read, |it| it.set_topics(&[("t", 2, 1)])],
    ];
    for (number, life) in lives.into_iter().enumerate() {
        for fails_over in [false, true] {
            let mut rig = holding();
            for step in life {
                if fails_over {
                    rig.take_over(0);
                }
                assert_eq!(rig.group.check_claim(&claim(0)), TAKEN, "life {number}");
                assert!(is_stored(&rig), "life {number}");
                step(&mut rig);
                rig.commit();
            }
            assert_ne!(rig.group.check_claim(&claim(0)), TAKEN, "life {number}");
            assert!(!is_stored(&rig), "life {number}");
        }
    }
}

#[test]
fn a_job_that_is_settled_before_its_claim_is_published_holds_no_key() {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::Queue, 1);
    rig.feed(Found::default(), 1);
    rig.work(1, SettleAction::Ack);
    rig.commit();
    rig.group.hold_claim(&claim(0), 0, 0);
    rig.commit();
    assert!(!is_stored(&rig));
}

#[test]
fn a_key_passes_to_the_next_job_within_one_write_and_goes_with_its_queue() {
    let mut rig = holding();
    rig.feed(Found::default(), 1);
    rig.work(1, SettleAction::Ack);
    assert_eq!(rig.group.check_claim(&claim(0)), Ok(()));
    rig.group.hold_claim(&claim(0), 0, 1);
    rig.commit();
    assert!(is_stored(&rig));
    rig.delete();
    assert!(!is_stored(&rig));
}

#[test]
fn keys_at_their_limit_do_not_stop_the_queue() {
    let mut rig = holding();
    rig.other_bytes = TABLE_FULL_BYTES;
    rig.pass(1);
    let refusal = (1..100).find_map(|key| {
        let checked = rig.group.check_claim(&claim(key));
        checked
            .map(|()| rig.group.hold_claim(&claim(key), 0, key))
            .err()
    });
    assert!(
        matches!(refusal, Some(Refusal::Limit { .. })),
        "{refusal:?}"
    );
    rig.feed(Found::default(), 1);
    rig.work(1, SettleAction::Ack);
    rig.commit();
    assert_eq!(rig.group.check_claim(&claim(100)), Ok(()));
}

#[test]
fn the_key_of_an_unread_job_goes_with_a_topic_that_is_deleted_while_its_queue_is_not_loaded() {
    let mut rig = holding();
    rig.take_over(0);
    rig.set_topics(&[]);
    rig.commit();
    assert!(!is_stored(&rig));
}

fn is_held(rig: &Rig, topic_id: u64, key: i64) -> bool {
    let claim = JobClaim {
        topic_id,
        ..claim(key)
    };
    match rig.group.check_claim(&claim) {
        Ok(()) => false,
        Err(Refusal::DuplicateJob { .. }) => true,
        Err(other) => panic!("{other:?}"),
    }
}

#[test]
fn a_key_holds_only_in_its_topic() {
    let mut rig = holding();
    rig.set_topics(&[("t", 1, 1), ("t2", 2, 1)]);
    assert_eq!([1, 2].map(|it| is_held(&rig, it, 0)), [true, false]);
}

#[test]
fn a_restored_job_holds_its_key_until_it_ends_whether_it_was_read_or_not() {
    const END: i64 = 8000;
    let mut rig = holding();
    rig.feed(Found::default(), 1);
    for key in 1..=END {
        rig.group.hold_claim(&claim(key), 0, key);
    }
    rig.commit();
    assert!(rig.export().len() > 1);
    let mut copy = rig.staged_copy(END);
    copy.set_restore(RestoreState::Held);
    assert!((0..END).all(|key| is_held(&copy, 1 + SHIFT, key)));
    assert!(!is_held(&copy, 1 + SHIFT, END), "its job is cut off");
    copy.work(1, SettleAction::Ack);
    assert!(!is_held(&copy, 1 + SHIFT, 0));
}

#[test]
fn imported_keys_go_with_an_abandoned_restore_and_with_their_queue() {
    let mut copy = holding().staged_copy(1);
    assert_eq!(copy.export()[0].partitions[0].unique_jobs.len(), 1);
    copy.set_topics(&[]);
    copy.commit();
    assert_eq!(copy.rows().len(), 2, "settings and counters");
    holding().staged_copy(1).delete();
}

//! Unique jobs.

use kelda_proto::internal::v1::JobClaim;

use super::*;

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
        .contains_key(&Key::UniqueJob(claim(0).key_hash).encode())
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

//! The windows of idempotency keys, the shares of their owners, and diverted claims.

use kelda_proto::internal::v1::IdempotencyStamp;
use kelda_proto::limits::{IDEMPOTENCY_WINDOW_MS, PARTITION_IDEMPOTENCY_KEYS_MAX as KEYS_MAX};
use proptest::{collection::vec, prelude::*};

use super::keys::{apply, is_repeat, keyed, stamp};
use super::*;
use crate::partition::idempotency::kept_ms;
use crate::protocol;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

fn with(stamp: IdempotencyStamp, record_count: u32) -> BatchHeader {
    BatchHeader {
        idempotency: Some(stamp),
        ..batch(record_count)
    }
}

fn lasting(key: u64, window_ms: i64) -> IdempotencyStamp {
    IdempotencyStamp {
        window_ms: window_ms as u32,
        ..stamp(key)
    }
}

#[test]
fn a_long_window_holds_across_a_jump_of_the_clock_and_takes_few_appends() {
    let mut partition = Partition::new();
    let key = lasting(7, DAY_MS);
    append(&mut partition, 0, with(key, 1));
    let (jump, mut appends) = (1 << 50, 0);
    for passed in (0..=DAY_MS + 60_000).step_by(60_000) {
        if partition.is_key_expiry_due(jump + passed) {
            apply(&mut partition, jump + passed, Vec::new());
            appends += 1;
        }
        let is_known = partition.known_outcome(&key, 1).is_some_and(is_repeat);
        assert_eq!(is_known, passed <= DAY_MS, "{passed}");
    }
    assert_eq!(appends, 10);
}

/// Adds keys of an owner until it is refused, and returns their number.
fn fill(partition: &mut Partition, owner: u32, keys_max: Option<u32>) -> u64 {
    let before = partition.key_count();
    loop {
        let key = IdempotencyStamp {
            owner,
            ..stamp(partition.key_count())
        };
        if partition.refusal_of_key(&key, keys_max).is_some() {
            return partition.key_count() - before;
        }
        append(partition, 0, with(key, 1));
    }
}

#[test]
fn each_owner_leaves_room_for_the_next() {
    let mut partition = Partition::new();
    let taken = [1, 2, 3, 1].map(|owner| fill(&mut partition, owner, Some(1000)));
    assert_eq!(taken, [800, 160, 32, 0]);
    assert_eq!(partition.refusal_of_key(&stamp(0), Some(1)), None);

    // The first has filled the node's memory, and then the partition gets a lower limit.
    let mut partition = Partition::new();
    assert_eq!(fill(&mut partition, 1, Some(1000)), 800);
    let taken = [1, 2, 3].map(|owner| fill(&mut partition, owner, Some(100)));
    assert_eq!(taken, [0, 16, 4]);
    assert_eq!(fill(&mut Partition::new(), 0, Some(1000)), 1000);
}

#[test]
fn a_partition_that_diverts_claims_answers_for_old_keys_and_takes_claimed_ones() {
    let mut partition = Partition::new();
    let [old, new] = [1, 2].map(|key| lasting(key, IDEMPOTENCY_WINDOW_MS));
    assert_eq!(append(&mut partition, 0, with(old, 0)), Outcome::Claimed);
    append(&mut partition, 0, with(stamp(3), 0));
    assert_eq!(partition.claim_count(), Some(1), "old nodes count none");
    let divert = PartitionCommand {
        command: Some(Command::DivertClaims(true)),
    };
    partition.apply(LogIndex(2), &divert, &[]);
    let mut partition = Partition::from_snapshot(partition.snapshot()).unwrap();

    let diverted = Rejection::ClaimsDiverted;
    assert_eq!(partition.refusal_of_key(&new, None), Some(diverted));
    for record_count in [0, 1] {
        let outcome = append(&mut partition, 0, with(new, record_count));
        assert_eq!(outcome, Outcome::Rejected(diverted));
    }
    assert_eq!(append(&mut partition, 0, with(old, 1)), appended(0, 0));
    let claimed = IdempotencyStamp {
        is_claimed: true,
        ..new
    };
    assert_eq!(append(&mut partition, 0, with(claimed, 1)), appended(1, 0));
    assert!(is_repeat(append(&mut partition, 0, with(new, 1))));
    for command in [divert, command(0, vec![with(new, 1)])] {
        let checked = protocol::check(&command, protocol::THIRD - 1);
        assert_eq!(checked, Err(protocol::THIRD));
    }
}

#[test]
fn a_key_of_the_second_protocol_version_is_stored_as_it_was() {
    let mut partition = Partition::new();
    append(&mut partition, 0, keyed(7));
    assert_eq!(
        partition.snapshot().idempotency_keys[0].stamp,
        Some(stamp(7))
    );
    assert_eq!(partition.refusal_of_key(&stamp(8), Some(KEYS_MAX)), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn each_of_many_keys_expires_by_its_own_window(
        entries in vec((0..30_000_i64, vec((0..400_u64, 1..4_i64, 0..2_u32), 0..40)), 1..60),
    ) {
        let (mut partition, mut time_ms) = (Partition::new(), 0);
        // Each with the time after which it expires, and whether it has records.
        let mut model = std::collections::BTreeMap::new();
        for (step_ms, keys) in entries {
            time_ms += step_ms;
            model.retain(|_, (due_ms, _)| time_ms <= *due_ms);
            let mut batches = Vec::new();
            for (key, windows, records) in keys {
                let window_ms = windows * IDEMPOTENCY_WINDOW_MS;
                if model.get(&key).is_none_or(|(_, had)| records > *had) {
                    model.insert(key, (time_ms + kept_ms(window_ms), records));
                }
                batches.push(with(lasting(key, window_ms), records));
            }
            apply(&mut partition, time_ms, batches);
            let known = (0..400).filter(|key| partition.known_outcome(&stamp(*key), 0).is_some());
            prop_assert!(known.eq(model.keys().copied()));
        }
        prop_assert_eq!(Partition::from_snapshot(partition.snapshot()), Ok(partition));
    }
}

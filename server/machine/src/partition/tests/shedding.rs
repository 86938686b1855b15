//! A snapshot without its expired idempotency keys leads to the same outcomes.

use proptest::{collection::vec, prelude::*};

use super::keys::{any_batch, apply, keyed};
use super::*;
use crate::partition::shedding::{NeededKeys, Trial};

/// Entries with their times.
type Log = [(i64, Vec<BatchHeader>)];

/// As a replica does it: at most two trials, each only until it is over.
fn shed(full: &Partition, log: &Log) -> Option<Partition> {
    let trial = |needed| {
        let mut trial = Trial::new(full.clone(), needed);
        log.iter().find(|(time_ms, batches)| {
            let bytes = vec![10; batches.len()];
            trial.apply(LogIndex(1), &command(*time_ms, batches.clone()), &bytes);
            trial.is_over()
        })?;
        Some(trial.finish())
    };
    match trial(NeededKeys::default())? {
        Ok(lean) => Some(lean),
        Err(needed) => trial(needed)?.ok(),
    }
}

#[test]
fn a_snapshot_keeps_only_its_last_key_and_those_that_are_repeated() {
    let mut full = Partition::new();
    apply(&mut full, 0, (0..5000).map(keyed).collect());
    let after = |first: BatchHeader| {
        // The last ones forget the keys in steps, while the clock goes on.
        let times = (1..=5).map(|it| it * 30_000).chain(150_001..150_010);
        let idle = times.map(|time_ms| (time_ms, Vec::new()));
        let log = Vec::from_iter([(1, vec![first])].into_iter().chain(idle));
        shed(&full, &log).map(|it| it.key_count())
    };
    assert_eq!(after(keyed(5000)), Some(1));
    assert_eq!(after(keyed(7)), Some(2));
    let refused = BatchHeader {
        idempotency_keys_max: Some(100),
        ..keyed(5000)
    };
    assert_eq!(after(refused), None);
}

proptest! {
    #[test]
    fn a_replica_that_starts_from_it_gives_out_the_same_offsets(
        entries in vec((0..4_i64, vec(any_batch(), 0..3)), 20..50),
        at in 1..10_usize,
    ) {
        let mut time_ms = 0;
        let log = Vec::from_iter(entries.into_iter().map(|(step, batches)| {
            time_ms += step * 10_000;
            (time_ms, batches)
        }));
        let mut full = Partition::new();
        for (time_ms, batches) in &log[..at] {
            apply(&mut full, *time_ms, batches.clone());
        }
        if let Some(lean) = shed(&full, &log[at..]) {
            let mut lean = Partition::from_snapshot(lean.snapshot()).unwrap();
            for (time_ms, batches) in &log[at..] {
                let [one, other] = [&mut full, &mut lean].map(|it| apply(it, *time_ms, batches.clone()));
                prop_assert_eq!((one.outcomes, one.rows), (other.outcomes, other.rows));
            }
        }
    }
}

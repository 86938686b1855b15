//! Compares the index with the records of each key.

use proptest::{collection::vec, option, prelude::*};

use super::*;

const KEYS: usize = 5;

#[derive(Clone, Debug)]
enum Step {
    Put(usize, Option<i64>),
    Delete(usize),
    /// Leaves out so many offsets.
    Skip(u64),
    /// Keeps so many offsets.
    Trim(u64),
    Sweep,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (0..KEYS, option::of(0..9_i64)).prop_map(|(key, time)| Step::Put(key, time)),
        2 => (0..KEYS).prop_map(Step::Delete),
        1 => prop_oneof![500..520_u64, (1_u64 << 32) - 5..1 << 32].prop_map(Step::Skip),
        1 => (0..20_u64).prop_map(Step::Trim),
        1 => Just(Step::Sweep),
    ]
}

fn hash(key: usize) -> u128 {
    (key as u128).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)
}

proptest! {
    #[test]
    fn revisions_histories_and_expiries_follow_the_log(steps in vec(step(), 0..80)) {
        let (mut index, mut next) = (KeyIndex::new(true), 0_u64);
        let mut model: [Vec<(Offset, Option<i64>)>; KEYS] = Default::default();
        for step in steps {
            match step {
                Step::Put(key, time) => {
                    index.put(hash(key), Offset(next), time);
                    model[key].push((Offset(next), time));
                    next += 1;
                }
                Step::Delete(key) => {
                    index.delete(hash(key));
                    model[key].clear();
                }
                Step::Skip(count) => next += count,
                Step::Trim(kept) => {
                    let start = Offset(next.saturating_sub(kept));
                    index.trim(start);
                    for records in &mut model {
                        records.retain(|it| it.0 >= start);
                    }
                }
                Step::Sweep => {
                    while index.sweep() {}
                    let present = model.iter().filter(|it| !it.is_empty());
                    prop_assert_eq!(index.key_count(), present.count() as u64);
                }
            }
            for (key, records) in model.iter().enumerate() {
                let oldest = index.revision(hash(key)).and_then(|it| index.back_from(it).last());
                let found = oldest.into_iter().flat_map(|it| index.forward_from(it));
                prop_assert!(found.eq(records.iter().map(|it| it.0)));
                prop_assert_eq!(index.revision(hash(key)), records.last().map(|it| it.0));
            }
            let newest = model.iter().filter_map(|it| it.last());
            let timed = newest.filter_map(|(offset, time)| Some(((*time)?, *offset)));
            let due: BTreeSet<_> = timed.filter(|it| (2..=6).contains(&it.0)).collect();
            prop_assert!(index.expiring(2..=6).eq(due));
        }
    }
}

#[test]
fn a_key_takes_no_more_than_the_budget_counts_and_gives_it_back() {
    let mut index = KeyIndex::new(false);
    let allocated = |index: &KeyIndex| {
        let slots = index.shards.iter().map(|it| it.capacity() * 8 / 7);
        (slots.sum::<usize>() * (size_of::<(KeyHash, [u8; 8])>() + 1)) as u64
    };
    for key in 0..20_000 {
        index.put(hash(key), Offset(key as u64), None);
        assert!(key < 1000 || allocated(&index) <= index.bytes(), "{key}");
    }
    (0..20_000).for_each(|key| index.delete(hash(key)));
    assert_eq!(index.bytes(), 0);
    assert!(allocated(&index) < 20_000);
}

#[test]
fn the_ranks_pass_each_key_once_although_all_keep_changing() {
    const COUNT: u64 = 300;
    let mut index = KeyIndex::new(false);
    index.put(hash(COUNT as usize), Offset(0), None);
    let (mut next, mut start, mut seen) = (Some(0), COUNT, Vec::new());
    while let Some(first) = next {
        (0..COUNT).for_each(|key| index.put(hash(key as usize), Offset(start + key), None));
        let (found, after) = index.ranked(first, Offset(1), 2);
        seen.extend(found.iter().map(|(_, revision)| revision.0 % COUNT));
        (next, start) = (after, start + COUNT);
    }
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..COUNT));
    assert_eq!(index.ranked(u64::MAX, Offset(0), 2), (Vec::new(), None));
}

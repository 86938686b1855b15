use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::internal::v1::{SharePlace, StoredShare};
use proptest::{collection::vec, prelude::*};

use crate::transaction::{
    Shares, share_key,
    shares::{PARTICIPANTS_MAX, SHARES_MAX},
};

fn share(partition: i32, offset: i64) -> StoredShare {
    let place = SharePlace {
        partition,
        ..SharePlace::default()
    };
    StoredShare {
        place: Some(place),
        offset,
        ..StoredShare::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    #[test]
    fn the_newest_share_of_each_participant_stays_and_no_row_is_left_behind(
        published in vec((0..4, 0..10_000_i64), 0..2 * SHARES_MAX),
    ) {
        let (mut shares, mut rows) = (Shares::default(), BTreeSet::new());
        let mut newest = BTreeMap::new();
        for (partition, offset) in published {
            let end = newest.entry(partition).or_insert(offset);
            *end = offset.max(*end);
            rows.insert(share_key(&share(partition, offset)));
            for row in shares.insert(share(partition, offset)) {
                prop_assert!(rows.remove(&row));
            }
        }
        prop_assert!(rows.len() <= SHARES_MAX);
        let kept = shares.select(|_| true);
        let lasts = kept.iter().map(|it| it.last().unwrap().clone());
        prop_assert!(lasts.eq(newest.into_iter().map(|it| share(it.0, it.1))));
        prop_assert_eq!(BTreeSet::from_iter(kept.iter().flatten().map(|it| shares.remove(it))), rows);
        prop_assert!(shares.is_empty());
    }
}

#[test]
fn one_participant_too_many_evicts_the_one_that_was_quiet_the_longest() {
    let mut shares = Shares::default();
    for partition in (0..PARTICIPANTS_MAX as i32).chain([0]) {
        assert!(shares.insert(share(partition, 0)).is_empty());
    }
    assert_eq!(shares.insert(share(-1, 0)), [share_key(&share(1, 0))]);
}

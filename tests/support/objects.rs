//! The objects of a tiered topic, as a listing shows them.

use std::{
    future::ready,
    ops::Range,
    time::{Duration, Instant},
};

use kelda_tier::names;

use crate::wait::eventually_after;

/// This is longer than the intervals and delays that tests give to nodes with a store.
const REST: Duration = Duration::from_secs(3);

/// The offsets in the segments of a partition; nothing if they have a gap or an overlap.
pub fn covered(objects: &[String], partition: i32) -> Option<Range<i64>> {
    let number = |name: &str| name.rsplit('/').nth(1)?.parse::<i32>().ok();
    let own = objects.iter().filter(|it| number(it) == Some(partition));
    let segments = own
        .filter_map(|it| names::parse(it))
        .filter(|it| !it.is_page);
    let mut ranges =
        Vec::from_iter(segments.map(|it| (it.start_offset as i64, it.end_offset as i64)));
    ranges.sort_unstable();
    let is_whole = ranges.windows(2).all(|pair| pair[0].1 == pair[1].0);
    is_whole.then_some(ranges.first()?.0..ranges.last()?.1)
}

/// Waits until something stays the same for a while, since no call reveals that a node has no more work for its store.
pub async fn unchanged<T: PartialEq>(what: &str, mut look: impl FnMut() -> Option<T>) {
    let (mut last, mut since) = (None, Instant::now());
    eventually_after(REST, what, || {
        let now = look();
        if now.is_none() || now != last {
            (last, since) = (now, Instant::now());
        }
        ready((since.elapsed() >= REST).then_some(()))
    })
    .await;
}

//! Chooses the segments of one history by their names. A listing also has the puts of deposed leaders, which repeat committed
//! records in other cuts, and the objects of histories that a recovery has given up.

use std::ops::Range;

use crate::names::Name;

/// Segments that do not overlap, in ascending order. `is_committed` decides between those that cover as much.
///
/// The newest generation gives the end. An older one counts only before the first segment of the one that has continued it.
pub fn choose(mut segments: Vec<Name>, is_committed: impl Fn(&Name) -> bool) -> Vec<Name> {
    segments.sort_unstable_by_key(|it| (it.end_offset, it.generation, *it));
    let mut chain: Vec<Name> = Vec::new();
    let mut next = segments.iter().map(|it| it.generation).max();
    while let Some(generation) = next {
        let own = segments.iter().filter(|it| it.generation == generation);
        extend_backwards(&mut chain, &Vec::from_iter(own.copied()), &is_committed);
        let start = chain.last().map_or(0, |it| it.start_offset);
        segments.retain(|it| it.generation < generation && it.end_offset <= start);
        next = segments.last().map(|it| it.generation);
    }
    chain.reverse();
    chain
}

/// Weighted interval scheduling over segments in the order of their ends.
fn extend_backwards(chain: &mut Vec<Name>, all: &[Name], is_committed: impl Fn(&Name) -> bool) {
    let count_before = |it: &Name| all.partition_point(|other| other.end_offset <= it.start_offset);
    // The offsets and the committed segments of the best chain among the first so many.
    let mut best = vec![(0, 0)];
    for (at, it) in all.iter().enumerate() {
        let (offsets, committed) = best[count_before(it)];
        let offsets = offsets + (it.end_offset - it.start_offset);
        best.push(best[at].max((offsets, committed + u64::from(is_committed(it)))));
    }
    let mut count = all.len();
    while count > 0 {
        count -= 1;
        if best[count + 1] != best[count] {
            chain.push(all[count]);
            count = count_before(&all[count]);
        }
    }
}

/// How far ascending ranges lead from an offset without a gap.
pub fn reach(from: u64, ranges: impl IntoIterator<Item = Range<u64>>) -> u64 {
    let step = |end: u64, it: Range<u64>| if it.contains(&end) { it.end } else { end };
    ranges.into_iter().fold(from, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each is a start, an end and a generation.
    fn chosen(segments: &[(u64, u64, u64)]) -> Vec<(u64, u64, u64)> {
        let name = |&(start_offset, end_offset, generation): &(u64, u64, u64)| Name {
            is_page: false,
            start_offset,
            end_offset,
            generation,
            crc32c: 0,
        };
        let chain = choose(segments.iter().map(name).collect(), |_| false).into_iter();
        Vec::from_iter(chain.map(|it| (it.start_offset, it.end_offset, it.generation)))
    }

    #[test]
    fn no_put_of_a_deposed_leader_makes_a_gap() {
        let committed = [(0, 5, 0), (5, 10, 0), (12, 20, 0)];
        for stray in [(5, 7, 0), (7, 10, 0), (7, 11, 0), (14, 21, 0)] {
            assert_eq!(chosen(&[&committed[..], &[stray]].concat()), committed);
        }
    }

    #[test]
    fn a_history_that_was_given_up_never_continues_a_newer_one() {
        let old = [(0, 5, 0), (5, 10, 0), (10, 20, 0)];
        let rewound = [&old[..], &[(5, 6, 1)]].concat();
        assert_eq!(chosen(&rewound), [(0, 5, 0), (5, 6, 1)]);
        // That was only a rehearsal, and the original has gone on in a later generation.
        let adopted = [&rewound[..], &[(20, 30, 9)]].concat();
        assert_eq!(chosen(&adopted), [&old[..], &[(20, 30, 9)]].concat());
    }

    #[test]
    fn every_small_listing_gives_the_longest_chain() {
        let cuts = (0..4).flat_map(|start| (start + 1..5).map(move |end| (start, end, 0)));
        let cuts = Vec::from_iter(cuts);
        let subset = |bits: usize| {
            let picked = (0..cuts.len()).filter(|at| (bits >> at) & 1 == 1);
            Vec::from_iter(picked.map(|at| cuts[at]))
        };
        let length = |chain: Vec<(u64, u64, u64)>| {
            let is_chain = chain.is_sorted_by(|a, b| a.1 <= b.0);
            is_chain.then(|| chain.iter().map(|it| it.1 - it.0).sum::<u64>())
        };
        for bits in 0..1 << cuts.len() {
            let within = (0..=bits).filter(|it| it & !bits == 0);
            let longest = within.filter_map(|it| length(subset(it))).max();
            assert_eq!(length(chosen(&subset(bits))), longest);
        }
    }
}

//! Which parts of the file have frames that a start would need.
//!
//! Commits go on during a checkpoint, so frames of two generations are live at once. A start finds a frame wherever it is.

use std::ops::Range;

/// Frames that stand back to back.
struct Run {
    bytes: Range<u64>,
    /// Whether the checkpoint that began last covers them.
    is_frozen: bool,
}

/// Ascending, without overlaps.
#[derive(Default)]
pub(super) struct Space(Vec<Run>);

impl Space {
    /// The unused ranges, ascending. Some are empty, and the last has no end.
    pub(super) fn gaps(&self) -> impl Iterator<Item = Range<u64>> {
        let starts = [0].into_iter().chain(self.0.iter().map(|it| it.bytes.end));
        let ends = self.0.iter().map(|it| it.bytes.start).chain([u64::MAX]);
        starts.zip(ends).map(|(start, end)| start..end)
    }

    /// The first unused range of this length.
    pub(super) fn find(&self, length: u64) -> Range<u64> {
        let gap = self.gaps().find(|gap| gap.start + length <= gap.end);
        let start = gap.map_or(self.end(), |gap| gap.start);
        start..start + length
    }

    pub(super) fn occupy(&mut self, bytes: Range<u64>) {
        let at = self.0.partition_point(|it| it.bytes.start < bytes.start);
        match self.0[..at].last_mut() {
            Some(run) if run.bytes.end == bytes.start && !run.is_frozen => {
                run.bytes.end = bytes.end;
            }
            _ => {
                let is_frozen = false;
                self.0.insert(at, Run { bytes, is_frozen });
            }
        }
    }

    pub(super) fn freeze(&mut self) {
        self.0.iter_mut().for_each(|run| run.is_frozen = true);
    }

    pub(super) fn release_frozen(&mut self) {
        self.0.retain(|run| !run.is_frozen);
    }

    pub(super) fn used(&self) -> u64 {
        self.0.iter().map(|it| it.bytes.end - it.bytes.start).sum()
    }

    pub(super) fn end(&self) -> u64 {
        self.0.last().map_or(0, |run| run.bytes.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(space: &mut Space, length: u64) -> u64 {
        let bytes = space.find(length);
        space.occupy(bytes.clone());
        bytes.start
    }

    #[test]
    fn new_frames_go_around_those_that_came_during_a_checkpoint() {
        let space = &mut Space::default();
        assert_eq!([4, 6].map(|it| take(space, it)), [0, 4]);
        space.freeze();
        assert_eq!(take(space, 3), 10);
        space.release_frozen();
        assert_eq!((space.used(), space.end()), (3, 13));
        assert_eq!([8, 3, 2, 1].map(|it| take(space, it)), [0, 13, 8, 16]);
        space.freeze();
        space.release_frozen();
        assert_eq!((space.used(), take(space, 20)), (0, 0));
    }
}

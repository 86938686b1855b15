//! Pacing the writes of a thread, so that the syncs of other threads do not queue behind them.
//!
//! A sync hands the disk all dirty pages of its file at once. A paced thread hands them over in slices before it syncs.

use std::cell::RefCell;
use std::convert::Infallible;
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

/// The disk takes so many bytes in a fraction of the time of a sync.
const SLICE_BYTES: u64 = 32 << 10;
/// Several commits fit between two slices.
const PAUSE: Duration = Duration::from_millis(4);

thread_local! {
    static PACER: RefCell<Option<Pacer>> = const { RefCell::new(None) };
}

/// The pacing ends when this is dropped, also in the middle of a pause.
pub(crate) struct Patience(
    #[expect(dead_code, reason = "only its drop tells")] SyncSender<Infallible>,
);

pub(crate) struct Pacer {
    patience: Receiver<Infallible>,
    /// Since the last sync. The thread works on one file at a time.
    written: Vec<Range<u64>>,
}

impl Pacer {
    pub(crate) fn new() -> (Self, Patience) {
        let (sender, patience) = sync_channel(0);
        let written = Vec::new();
        (Self { patience, written }, Patience(sender))
    }

    /// Paces the writes that `work` makes on this thread.
    pub(crate) fn run<T>(self, work: impl FnOnce() -> T) -> T {
        PACER.set(Some(self));
        let result = work();
        PACER.set(None);
        result
    }
}

pub(super) fn note_write(bytes: Range<u64>) {
    PACER.with_borrow_mut(|pacer| {
        if let Some(pacer) = pacer {
            pacer.written.push(bytes);
        }
    });
}

/// Calls `start` for each slice of this thread's writes, as long as it succeeds and the patience lasts.
pub(super) fn write_back(mut start: impl FnMut(Range<u64>) -> bool) {
    PACER.with_borrow_mut(|pacer| {
        let Some(pacer) = pacer else { return };
        for slice in slices(std::mem::take(&mut pacer.written)) {
            if pacer.patience.recv_timeout(PAUSE) != Err(RecvTimeoutError::Timeout) || !start(slice)
            {
                return;
            }
        }
    });
}

/// Ranges that each have [`SLICE_BYTES`] of the writes. The sync takes the rest.
fn slices(mut written: Vec<Range<u64>>) -> Vec<Range<u64>> {
    written.sort_unstable_by_key(|it| it.start);
    let (mut slices, mut start, mut missing) = (Vec::new(), 0, SLICE_BYTES);
    for mut range in written {
        while range.end - range.start >= missing {
            range.start += missing;
            slices.push(start..range.start);
            (start, missing) = (range.start, SLICE_BYTES);
        }
        missing -= range.end - range.start;
    }
    slices
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: u64 = 1024;

    fn write_and_sync(start: impl FnMut(Range<u64>) -> bool) {
        for (offset, length) in [(400, 90), (0, 4), (100, 16)] {
            note_write(offset * KIB..(offset + length) * KIB);
        }
        write_back(start);
    }

    #[test]
    fn only_a_paced_thread_hands_over_slices() {
        let ((pacer, _patience), mut started) = (Pacer::new(), Vec::new());
        let mut start = |slice: Range<u64>| {
            started.push(slice.start / KIB..slice.end / KIB);
            true
        };
        pacer.run(|| {
            write_and_sync(&mut start);
            write_back(&mut start);
        });
        write_and_sync(&mut start);
        assert_eq!(started, [0..412, 412..444, 444..476]);
    }

    #[test]
    fn the_pacing_ends_with_the_patience() {
        let ((pacer, patience), mut slices) = (Pacer::new(), 0);
        let mut patience = Some(patience);
        pacer.run(|| {
            write_and_sync(|_| {
                slices += 1;
                patience = None;
                true
            });
        });
        assert_eq!(slices, 1);
    }
}

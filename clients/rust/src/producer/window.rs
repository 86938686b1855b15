//! How many bytes a producer sends without an ack: no more than its link carries soon, and than a proxy lets a stream carry.
//!
//! Pure bookkeeping: time is an argument.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;
use crate::pace::{BYTES_MIN, Pace, slowest_time};
use crate::transport::proxy::RESET;

/// A narrow window has room for so many batches, and a stream that a proxy cuts for so many windows.
const PARTS: usize = 4;
/// A batch does not fit through the proxy if so many streams in a row were reset with nothing else on them.
const RESETS_MAX: u32 = 5;

/// See the module.
#[derive(Default)]
pub(super) struct Window {
    pace: Pace,
    /// The window with which a stream begins, once one has been cut.
    after_cut: Option<usize>,
    /// Whether the link was ever too slow, or a stream cut. Until then, batches have their full size.
    is_narrow: bool,
    /// An ack has timed out, and none has been quick since. A proxy or an older broker hides the progress of an upload.
    is_patient: bool,
    resets: u32,
    stream: Flow,
}

/// The bytes of the present stream.
#[derive(Default)]
struct Flow {
    in_flight: usize,
    acked: usize,
    appends: usize,
    sample: Option<Sample>,
}

/// The append whose ack measures the link.
struct Sample {
    correlation_id: u64,
    sent_at: Instant,
    acked_before: usize,
}

impl Window {
    /// The size of the largest batch that may go now.
    pub(super) fn room(&self) -> usize {
        match self.stream.in_flight {
            0 => usize::MAX,
            in_flight => self.bytes().saturating_sub(in_flight),
        }
    }

    /// The size at which a batch should be full.
    pub(super) fn batch_bytes(&self) -> usize {
        if self.is_narrow {
            self.bytes() / PARTS
        } else {
            usize::MAX
        }
    }

    /// How long the next ack may take beyond the ack timeout.
    pub(super) fn patience(&self) -> Duration {
        if self.is_patient {
            slowest_time(self.stream.in_flight)
        } else {
            Duration::ZERO
        }
    }

    pub(super) fn sent(&mut self, correlation_id: u64, bytes: usize, now: Instant) {
        self.stream.in_flight += bytes;
        self.stream.appends += 1;
        self.stream.sample.get_or_insert(Sample {
            correlation_id,
            sent_at: now,
            acked_before: self.stream.acked,
        });
    }

    pub(super) fn acked(&mut self, correlation_id: u64, bytes: usize, now: Instant) {
        let stream = &mut self.stream;
        stream.in_flight -= bytes;
        stream.acked = stream.acked.saturating_add(bytes);
        if let Some(sample) = stream
            .sample
            .take_if(|it| it.correlation_id == correlation_id)
        {
            let carried = stream.acked - sample.acked_before;
            let is_slow = self.pace.measure(carried, now - sample.sent_at);
            self.is_narrow |= is_slow;
            self.is_patient &= is_slow;
        }
    }

    /// A quota delays the acks, so they tell nothing about the link.
    pub(super) fn throttled(&mut self) {
        self.stream.sample = None;
    }

    /// The stream has broken. Returns the id and the size of its only append, if that will never pass.
    pub(super) fn broken(&mut self, error: &Error) -> Option<(u64, usize)> {
        let resets = std::mem::take(&mut self.resets);
        let is_cut = matches!(error, Error::Disconnected { .. } | Error::Timeout { .. });
        if !is_cut || self.stream.in_flight < BYTES_MIN / 2 {
            return None;
        }
        self.after_cut = Some(BYTES_MIN.max(self.stream.acked / PARTS));
        self.is_narrow = true;
        self.is_patient |= matches!(error, Error::Timeout { .. });
        let is_reset = matches!(error, Error::Disconnected { detail } if detail == RESET);
        if is_reset && self.stream.appends == 1 {
            self.resets = resets + 1;
        }
        if self.resets < RESETS_MAX {
            return None;
        }
        self.resets = 0;
        let only = self.stream.sample.as_ref()?;
        Some((only.correlation_id, self.stream.in_flight))
    }

    /// The stream is gone.
    pub(super) fn restart(&mut self) {
        self.stream = Flow::default();
    }

    /// A stream that has outlived the cut of the last one gets its window back.
    fn bytes(&self) -> usize {
        let proven = |bytes: usize| bytes.max(self.stream.acked / PARTS);
        let bytes_max = self.after_cut.map_or(usize::MAX, proven);
        self.pace.bytes().min(bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: usize = 256 << 10;

    fn reset() -> Error {
        let detail = RESET.to_owned();
        Error::Disconnected { detail }
    }

    /// Sends so many batches, each after the ack of the one before it.
    fn carry(window: &mut Window, batches: u64, time: Duration) {
        let now = Instant::now();
        for id in 0..batches {
            window.sent(id, BATCH, now);
            window.acked(id, BATCH, now + time);
        }
    }

    fn cut(window: &mut Window, bytes: usize, error: &Error) -> Option<(u64, usize)> {
        window.sent(99, bytes, Instant::now());
        let hopeless = window.broken(error);
        window.restart();
        hopeless
    }

    #[test]
    fn a_cut_narrows_it_until_a_stream_carries_more() {
        let mut window = Window::default();
        carry(&mut window, 3, Duration::ZERO);
        assert_eq!(window.bytes(), 8 * BATCH);
        assert_eq!(window.batch_bytes(), usize::MAX);
        cut(&mut window, BATCH, &reset());
        assert_eq!(window.bytes(), 192 << 10);
        assert_eq!(window.batch_bytes(), 48 << 10);
        carry(&mut window, 32, Duration::ZERO);
        assert_eq!(window.bytes(), 8 * BATCH);
    }

    #[test]
    fn only_a_batch_that_is_reset_alone_and_again_and_again_is_given_up() {
        let given_up = |bytes, error: Error| {
            let mut window = Window::default();
            (1..20).find_map(|streams| cut(&mut window, bytes, &error).map(|it| (streams, it)))
        };
        assert_eq!(given_up(BATCH, reset()), Some((RESETS_MAX, (99, BATCH))));
        assert_eq!(given_up(100, reset()), None);
        assert_eq!(given_up(BATCH, Error::ended()), None);
    }

    #[test]
    fn after_a_timeout_a_batch_gets_more_time_until_an_ack_is_quick() {
        let (mut window, after) = (Window::default(), Duration::from_secs(10));
        cut(&mut window, BATCH, &Error::Timeout { after });
        for (time, patience_s) in [(after, 16), (Duration::ZERO, 0)] {
            carry(&mut window, 1, time);
            window.sent(7, BATCH, Instant::now());
            assert_eq!(window.patience().as_secs(), patience_s);
            window.restart();
        }
    }
}

//! How many bytes a stream keeps under way: as many as its link carries in a few seconds. More would only delay all other messages.

use std::time::Duration;

/// The time for which the bytes under way keep the link busy.
const SPAN: Duration = Duration::from_secs(4);
/// At 256 kbit/s, these are 8 seconds and 2 seconds.
const BYTES_AT_FIRST: usize = 256 << 10;
pub(crate) const BYTES_MIN: usize = 64 << 10;
/// A few bytes pass even a slow link at once, so they justify only so many times their number.
const GROWTH_MAX: f64 = 8.0;

/// See the module. On a LAN, it outgrows every other limit within two round trips.
#[derive(Clone, Copy)]
pub struct Pace {
    bytes: usize,
}

impl Default for Pace {
    fn default() -> Self {
        Pace {
            bytes: BYTES_AT_FIRST,
        }
    }
}

impl Pace {
    /// The bytes to keep under way.
    pub fn bytes(self) -> usize {
        self.bytes
    }

    /// The link has carried these bytes within this time, and may have been idle for a part of it.
    pub(crate) fn grow(&mut self, bytes: usize, time: Duration) {
        self.bytes = self.bytes.max(per_span(bytes, time));
    }

    /// The link has needed this time for these bytes. Returns whether that was too slow.
    pub fn measure(&mut self, bytes: usize, time: Duration) -> bool {
        let is_slow = time > SPAN;
        if is_slow {
            self.bytes = BYTES_MIN;
        }
        self.grow(bytes, time);
        is_slow
    }
}

/// The time for these bytes at half the rate of the slowest link that the defaults serve.
pub(crate) fn slowest_time(bytes: usize) -> Duration {
    Duration::from_micros(bytes as u64 * 1_000_000 / 16_000)
}

fn per_span(bytes: usize, time: Duration) -> usize {
    (bytes as f64 * GROWTH_MAX.min(SPAN.div_duration_f64(time))) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_follows_a_link_down_and_up_again() {
        let mut pace = Pace::default();
        let mut after = |bytes, time_ms| {
            pace.measure(bytes, Duration::from_millis(time_ms));
            pace.bytes()
        };
        assert_eq!(after(100, 0), BYTES_AT_FIRST);
        assert_eq!(after(256_000, 8000), 128_000);
        assert_eq!(after(64_000, 2000), 128_000);
        assert_eq!(after(100, 9000), BYTES_MIN);
        assert_eq!(after(64_000, 1), 512_000);
        assert_eq!(after(512_000, 1), 4_096_000);
    }
}

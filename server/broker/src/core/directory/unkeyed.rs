//! Chooses partitions for records without a key.
//!
//! Each produce goes to the next partition. But small produces share a log entry only within a partition, so while many are in
//! flight, several in a row go to the same one. The rule counts and reads no clock: a slow partition gets no more than others.

use std::sync::{Arc, Mutex};

use kelda_proto::batch::crc32c;
use kelda_types::{PartitionNumber, lock::Locked as _};

/// With no more partitions, concurrent produces meet in them anyway.
const FEW_PARTITIONS: u32 = 16;
/// The produces in flight go to at least so many partitions.
const SPREAD_MIN: usize = 4;
/// Most produces in a row for one partition, and their most bytes.
const RUN_PRODUCES_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 64 << 10;

/// The choice for one topic on this node.
#[derive(Default)]
pub(crate) struct Unkeyed {
    run: Mutex<Run>,
    in_flight: InFlight,
}

/// Counts a produce as in flight until it is dropped.
#[derive(Clone, Default)]
pub(crate) struct InFlight(Arc<()>);

/// Produces in a row for one partition. A lap has a run for each partition.
#[derive(Default)]
struct Run {
    produces: usize,
    bytes: usize,
    /// Number of runs before it in its lap.
    position: u32,
    lap_start: u32,
    lap_is_uneven: bool,
}

impl Unkeyed {
    pub(crate) fn begin_produce(&self) -> InFlight {
        self.in_flight.clone()
    }

    /// The partition for a produce of so many bytes.
    pub(crate) fn choose(&self, partitions: u32, bytes: usize) -> PartitionNumber {
        let partitions = partitions.max(1);
        let in_flight = Arc::strong_count(&self.in_flight.0) - 1;
        let mut run = self.run.locked();
        let stays = partitions > FEW_PARTITIONS
            && run.produces < (in_flight / SPREAD_MIN).min(RUN_PRODUCES_MAX)
            && run.bytes.saturating_add(bytes) <= RUN_BYTES_MAX;
        if !stays && run.produces > 0 {
            run.advance(partitions);
        }
        run.produces += 1;
        run.bytes += bytes;
        PartitionNumber(((run.lap_start % partitions + run.position) % partitions).cast_signed())
    }
}

impl Run {
    fn advance(&mut self, partitions: u32) {
        self.lap_is_uneven |= self.produces > 1;
        (self.produces, self.bytes) = (0, 0);
        self.position = (self.position + 1) % partitions;
        if self.position == 0 && std::mem::take(&mut self.lap_is_uneven) {
            // Otherwise regular bursts could give their long runs to the same partitions in each lap.
            self.lap_start = crc32c(&self.lap_start.to_be_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The partitions of 400 produces, with so many in flight.
    fn chosen(unkeyed: &Unkeyed, partitions: u32, in_flight: usize, bytes: usize) -> Vec<i32> {
        let _in_flight = vec![unkeyed.begin_produce(); in_flight];
        (0..400)
            .map(|_| unkeyed.choose(partitions, bytes).0)
            .collect()
    }

    #[test]
    fn only_many_small_produces_to_many_partitions_stay() {
        for (partitions, in_flight, bytes, run) in [
            (100, 1, 50, 1),
            (100, 7, 50, 1),
            (16, 200, 50, 1),
            (17, 200, 50, 50),
            (100, 1000, 50, 64),
            (100, 200, 16 << 10, 4),
            (100, 200, usize::MAX, 1),
        ] {
            let expected: Vec<i32> = (0..400).map(|it| it / run % partitions).collect();
            let found = chosen(&Unkeyed::default(), partitions as u32, in_flight, bytes);
            assert_eq!(found, expected, "{partitions}, {in_flight}, {bytes}");
        }
    }

    #[test]
    fn a_slow_sender_moves_on_at_once_after_a_burst() {
        let unkeyed = Unkeyed::default();
        assert_eq!(chosen(&unkeyed, 100, 1000, 50).last(), Some(&6));
        assert_eq!(chosen(&unkeyed, 100, 1, 50)[..3], [7, 8, 9]);
    }

    #[test]
    fn regular_bursts_spread_evenly() {
        for partitions in 17..30 {
            let (unkeyed, mut counts) = (Unkeyed::default(), vec![0; partitions as usize]);
            for _ in 0..1000 {
                let mut burst = Vec::new();
                for _ in 0..30 {
                    burst.push(unkeyed.begin_produce());
                    counts[unkeyed.choose(partitions, 50).index()] += 1;
                }
            }
            counts.sort_unstable();
            assert!(counts[counts.len() - 1] < counts[0] * 4 / 3, "{counts:?}");
        }
    }
}

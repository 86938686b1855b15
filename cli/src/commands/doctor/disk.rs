//! How fast the disk writes, and whether its fsync is too fast to be true.

use std::{
    fs::File,
    hash::{BuildHasher as _, RandomState},
    io::{self, Write as _},
    time::{Duration, Instant},
};

use super::finding::{Check, Finding};
use crate::parse::size::human;

const FSYNC: Check = Check("fsync");
const SPEED: Check = Check("disk-speed");
const FASTER_DISK: &str = "put --data-dir on an SSD that no other busy program uses";

const PAGE_BYTES: usize = 4096;
const PAGES: usize = 50;
const BLOCK_BYTES: usize = 4 << 20;
const BLOCKS: usize = 8;
/// After this time a measurement begins no further write.
const MEASURE_MAX: Duration = Duration::from_secs(1);

/// Even a cache with a battery takes longer to store a page and the new length of its file.
const FSYNC_MIN: Duration = Duration::from_micros(15);
/// Every ack waits for an fsync. A sound rotating disk stays below this.
const FSYNC_MAX: Duration = Duration::from_millis(25);
const BYTES_PER_SECOND_MIN: f64 = (20 << 20) as f64;

/// Measures with an empty file, unless that could take a running node below its floor. Blocks.
pub(super) fn check(file: &File, spare_bytes: u64) -> [Finding; 2] {
    if spare_bytes < (2 * BLOCKS * BLOCK_BYTES) as u64 {
        return [FSYNC, SPEED].map(|it| it.skipped("too little free space to measure"));
    }
    // File systems that compress would make nothing of zeros.
    let random = RandomState::new();
    let words = (0..BLOCK_BYTES / 8).map(|it| random.hash_one(it).to_le_bytes());
    let block = Vec::from_iter(words).into_flattened();
    let broken = |check: Check, error: io::Error| {
        check.failed(
            format!("cannot write to the disk: {error}"),
            "check the disk and its quota, or choose another --data-dir",
        )
    };
    [
        median_append(file, &block[..PAGE_BYTES], PAGES).map_or_else(|it| broken(FSYNC, it), fsync),
        median_append(file, &block, BLOCKS).map_or_else(|it| broken(SPEED, it), speed),
    ]
}

/// The median time to append these bytes durably.
fn median_append(mut file: &File, bytes: &[u8], count_max: usize) -> io::Result<Duration> {
    let mut times = Vec::new();
    while times.len() < count_max && times.iter().sum::<Duration>() < MEASURE_MAX {
        let start = Instant::now();
        file.write_all(bytes)?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

fn fsync(page_time: Duration) -> Finding {
    let detail = format!("a small write with fsync takes {page_time:.1?}");
    if page_time < FSYNC_MIN {
        FSYNC.warning(
            format!("{detail}: too fast for a disk, so a power cut may lose acknowledged records"),
            "use a disk that honours fsync: no eatmydata, sync=disabled or cache=unsafe",
        )
    } else if page_time > FSYNC_MAX {
        FSYNC.warning(
            format!("{detail}, and every ack waits for one"),
            FASTER_DISK,
        )
    } else {
        FSYNC.ok(detail)
    }
}

fn speed(block_time: Duration) -> Finding {
    let rate = BLOCK_BYTES as f64 / block_time.as_secs_f64();
    let detail = format!("large writes with fsync reach {}/s", human(rate as i64));
    if rate < BYTES_PER_SECOND_MIN {
        SPEED.warning(detail, FASTER_DISK)
    } else {
        SPEED.ok(detail)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::finding::Status, *};

    #[test]
    fn a_disk_can_be_too_slow_and_too_fast() {
        let fsyncs = [3, 800, 40_000].map(|it| fsync(Duration::from_micros(it)).status);
        assert_eq!(fsyncs, [Status::Warning, Status::Ok, Status::Warning]);
        let speeds = [190, 210].map(|it| speed(Duration::from_millis(it)).status);
        assert_eq!(speeds, [Status::Ok, Status::Warning]);
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_that_takes_writes_but_no_fsync_fails() {
        let file = File::options().write(true).open("/dev/null").unwrap();
        assert_eq!(
            check(&file, u64::MAX).map(|it| it.status),
            [Status::Failed; 2]
        );
    }
}

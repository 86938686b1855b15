//! The allocator of the binary, and its statistics.

use kelda_server::telemetry::AllocatorBytes;
use mimalloc::MiMalloc;
use serde::Deserialize;

/// Twice the rate of the system's allocator on packed batches.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The figures that mimalloc keeps for the whole process. It counts blocks only in its own debug build, and pages by thread,
/// so that their sum is out of date for as long as a thread is idle.
#[derive(Deserialize)]
struct Statistics {
    reserved: Count,
    /// Despite its name it does not fall when memory goes back to Linux.
    committed: Count,
}

#[derive(Deserialize)]
struct Count {
    current: u64,
}

/// Asks the allocator.
pub(crate) fn bytes() -> Option<AllocatorBytes> {
    let json = mimalloc::stats_json()?;
    let statistics: Statistics = serde_json::from_str(json.as_str()).ok()?;
    Some(AllocatorBytes {
        reserved: statistics.reserved.current,
        touched: statistics.committed.current,
    })
}

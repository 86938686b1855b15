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

/// Makes a node with so little memory give freed pages back at once. mimalloc keeps them for seconds, and under load they
/// outweigh all budgets of such a node. It costs system calls and page faults, so larger nodes keep them.
pub(crate) fn fit_into(memory_bytes: u64) {
    if memory_bytes < 1 << 30 && std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, 0);
    }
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

//! Gives memory back to the system when the process falls idle after its start or a load.

use std::{convert::Infallible, fs, time::Duration};

use kelda_server::node::Node;
use rustix::time::{ClockId, clock_gettime};

const INTERVAL: Duration = Duration::from_secs(10);
/// An idle node uses less CPU time in an interval: 1 % of a core.
const IDLE_CPU: Duration = Duration::from_millis(100);
/// Growth of the heap that is worth a release.
const GROWTH_BYTES: u64 = 4 << 20;
/// Intervals between two releases without a load between them. A trickle refills the caches, and the calls after a release are slower.
const TRICKLE_INTERVALS: u32 = 60;

pub(super) async fn release_when_idle(nodes: &[Node]) -> Infallible {
    let idle_cpu = IDLE_CPU * u32::try_from(nodes.len()).unwrap_or(u32::MAX);
    // The heap at its smallest since the last release.
    let mut floor_bytes = 0;
    let mut intervals_to_wait = 0_u32;
    loop {
        let before = cpu_time();
        tokio::time::sleep(INTERVAL).await;
        let is_idle = cpu_time().saturating_sub(before) < idle_cpu;
        let bytes = anonymous_bytes().unwrap_or(0);
        intervals_to_wait = if is_idle {
            intervals_to_wait.saturating_sub(1)
        } else {
            0
        };
        if is_idle && intervals_to_wait == 0 && bytes >= floor_bytes + GROWTH_BYTES {
            release(nodes).await;
            intervals_to_wait = TRICKLE_INTERVALS;
            floor_bytes = anonymous_bytes().unwrap_or(bytes);
        }
        floor_bytes = floor_bytes.min(bytes);
    }
}

async fn release(nodes: &[Node]) {
    for node in nodes {
        node.release_memory().await;
    }
    kelda_sys::release_free_pages();
    // The pages then stay resident, which does no harm.
    let _ = kelda_sys::unmap_code_pages();
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default()
}

/// `None` where `/proc` is not as on Linux.
fn anonymous_bytes() -> Option<u64> {
    let statm = fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = statm.split(' ').skip(1).map(|it| it.parse::<u64>().ok());
    let (resident, shared) = (pages.next()??, pages.next()??);
    Some(resident.saturating_sub(shared) * rustix::param::page_size() as u64)
}

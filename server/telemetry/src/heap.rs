//! Memory of the heap, as the allocator and the kernel count it.

use std::fs;

use super::{Instruments, process::status_bytes};

/// Reads the statistics of the heap. The program chooses the allocator, so it also says how to ask it; the default asks
/// only the kernel.
#[derive(Clone, Copy, Debug)]
pub struct Heap(pub fn() -> Option<AllocatorBytes>);

/// The figures of an allocator.
#[derive(Clone, Copy, Debug)]
pub struct AllocatorBytes {
    /// Address space that it has taken from the kernel.
    pub reserved: u64,
    /// The part of it that has been in use at some time.
    pub touched: u64,
}

impl Default for Heap {
    fn default() -> Self {
        Self(|| None)
    }
}

impl Heap {
    /// Shows the statistics as a metric.
    pub fn register(self, instruments: &Instruments) {
        let help =
            "Memory of the heap: reserved address space, touched at some time, and resident now.";
        instruments.observe_gauges("kelda.allocator_bytes", help, move |series| {
            for (kind, bytes) in self.read() {
                series.show(bytes as f64, &[("kind", kind)]);
            }
        });
    }

    /// Bytes by kind, as far as they are known.
    pub(super) fn read(self) -> Vec<(&'static str, u64)> {
        let mut kinds = Vec::new();
        if let Some(bytes) = (self.0)() {
            kinds.extend([("reserved", bytes.reserved), ("touched", bytes.touched)]);
        }
        // Only the kernel knows which pages the allocator has given back.
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        kinds.extend(status_bytes(&status, "RssAnon:").map(|bytes| ("resident", bytes)));
        kinds
    }
}

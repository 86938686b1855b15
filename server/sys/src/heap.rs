//! The free memory of mimalloc.

/// Gives the free pages of the heap back to the system, with those that this thread keeps for itself. mimalloc does that only
/// in the course of later allocations, and an idle process makes none. Without the feature `mimalloc`, it does nothing.
pub fn release_free_pages() {
    #[cfg(feature = "mimalloc")]
    mimalloc::collect(true);
}

#[cfg(all(test, feature = "mimalloc", target_os = "linux"))]
mod tests {
    use mimalloc::MiMalloc;

    #[global_allocator]
    static ALLOCATOR: MiMalloc = MiMalloc;

    #[test]
    fn freed_blocks_leave_the_resident_memory() {
        let blocks = Vec::from_iter((0..4096).map(|_| vec![1_u8; 4096]));
        let before = crate::resident_kib("RssAnon:");
        drop(std::hint::black_box(blocks));
        super::release_free_pages();
        let after = crate::resident_kib("RssAnon:");
        assert!(after + 8192 < before, "{before} KiB, then {after}");
    }
}

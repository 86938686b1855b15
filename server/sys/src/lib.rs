//! The only `unsafe` code of Kelda: hints to the system that no library offers safely. None of them changes a byte that the
//! program can see, and where the system lacks one, it does nothing.

mod code;
mod heap;
mod writeback;

pub use code::unmap_code_pages;
pub use heap::release_free_pages;
pub use writeback::start_writeback;

/// A field of `/proc/self/status`.
#[cfg(all(test, target_os = "linux"))]
fn resident_kib(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let mut words = status.split_whitespace().skip_while(|it| *it != field);
    words.nth(1).and_then(|it| it.parse().ok()).expect("listed")
}

//! The only `unsafe` code of Kelda: hints to the system that no library offers safely. None of them changes a byte that the
//! program can see, and where the system lacks one, it does nothing.

mod writeback;

pub use writeback::start_writeback;

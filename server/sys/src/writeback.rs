//! Writing a part of a file to the disk ahead of its sync.

use std::{fs::File, io, ops::Range};

/// Starts to write the dirty pages of a range to the disk. It makes nothing durable. It does not wait for the pages either,
/// so the next sync of the file still reports any error of these writes.
///
/// # Errors
/// If the system or the kind of file does not support it.
#[cfg(target_os = "linux")]
pub fn start_writeback(file: &File, bytes: Range<u64>) -> io::Result<()> {
    use std::os::fd::AsRawFd as _;

    // To the system, a length of 0 means the rest of the file.
    if bytes.is_empty() {
        return Ok(());
    }
    let [offset, length] = [bytes.start, bytes.end - bytes.start]
        .map(|it| it.try_into().map_err(|_| io::ErrorKind::InvalidInput));
    let (offset, length, flags) = (offset?, length?, libc::SYNC_FILE_RANGE_WRITE);
    // SAFETY: the call takes no pointer, and the borrow keeps the descriptor open.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Only Linux supports it.
#[cfg(not(target_os = "linux"))]
pub fn start_writeback(_: &File, _: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::{fd::OwnedFd, unix::fs::FileExt as _};

    use super::*;

    #[test]
    fn a_file_takes_it_and_a_pipe_refuses_it() {
        let file = tempfile::tempfile().expect("a file");
        file.write_all_at(&[7; 9000], 0).expect("written");
        start_writeback(&file, 100..1 << 40).expect("a range may pass the end");
        assert!(start_writeback(&file, 1..u64::MAX).is_err());
        let (pipe, _) = io::pipe().expect("a pipe");
        let refused = start_writeback(&OwnedFd::from(pipe).into(), 0..1);
        assert_eq!(
            refused.map_err(|it| it.kind()),
            Err(io::ErrorKind::NotSeekable)
        );
    }
}

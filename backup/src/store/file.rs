//! Writes a file whole or not at all, and durably.
//!
//! `object_store` would hand the disk a whole segment at once, and the commits of a node on the same disk would wait behind it.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, Write as _},
    num::NonZeroU64,
    path::{Path, PathBuf},
    thread,
    time::Duration,
};

/// The disk takes so many bytes in a fraction of the time of a sync.
const SLICE_BYTES: usize = 128 << 10;
/// A commit fits between two slices, so a longer pause gains nothing.
const PAUSE_MAX: Duration = Duration::from_millis(2);

/// With a `rate` in bytes a second, the disk gets the bytes in slices, at no less than that rate.
pub(super) fn write(path: &Path, bytes: &[u8], rate: Option<NonZeroU64>) -> io::Result<()> {
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    create_directory(folder, &mut DirBuilder::new())?;
    // Listings hide a name that ends in `#` and digits.
    let mut staged = path.as_os_str().to_owned();
    staged.push(format!("#{}", super::random()));
    let staged = PathBuf::from(staged);
    let mut file = File::create_new(&staged)?;
    let written = match rate {
        Some(rate) => write_paced(&mut file, bytes, pause(rate)),
        None => file.write_all(bytes),
    };
    let synced = written.and_then(|()| file.sync_all());
    // Some network file systems rename no open file.
    drop(file);
    if let Err(error) = synced.and_then(|()| fs::rename(&staged, path)) {
        // The next prune removes what stays.
        let _ = fs::remove_file(&staged);
        return Err(error);
    }
    File::open(folder)?.sync_all()
}

/// Creates it and its missing parents durably.
pub(super) fn create_directory(path: &Path, builder: &mut DirBuilder) -> io::Result<()> {
    let missing = path.ancestors().take_while(|it| !it.exists()).count();
    builder.recursive(true).create(path)?;
    let mut parents = path.ancestors().skip(1).take(missing);
    parents.try_for_each(|parent| File::open(parent)?.sync_all())
}

fn pause(rate: NonZeroU64) -> Duration {
    Duration::from_secs_f64(SLICE_BYTES as f64 / rate.get() as f64).min(PAUSE_MAX)
}

pub(super) fn write_paced(file: &mut File, bytes: &[u8], pause: Duration) -> io::Result<()> {
    let mut start = 0;
    for slice in bytes.chunks(SLICE_BYTES) {
        file.write_all(slice)?;
        let end = start + slice.len() as u64;
        if kelda_sys::start_writeback(file, start..end).is_ok() {
            thread::sleep(pause);
        }
        start = end;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(folder: &Path) -> Vec<String> {
        let entries = fs::read_dir(folder).unwrap();
        Vec::from_iter(entries.map(|it| it.unwrap().file_name().into_string().unwrap()))
    }

    #[test]
    fn a_file_is_replaced_whole_at_any_rate() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b/file");
        for (length, rate) in [(3 * SLICE_BYTES + 1, 1), (0, 1), (SLICE_BYTES, 0)] {
            let bytes = Vec::from_iter((0..length).map(|it| (it % 251) as u8));
            write(&path, &bytes, NonZeroU64::new(rate)).unwrap();
            assert!(fs::read(&path).unwrap() == bytes);
            assert_eq!(names(&root.path().join("a/b")), ["file"]);
        }
    }

    #[test]
    fn a_failed_write_leaves_nothing() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("taken")).unwrap();
        assert!(write(&root.path().join("taken"), b"a", None).is_err());
        assert_eq!(names(root.path()), ["taken"]);
    }
}

//! Bits that flip in the volumes of a node, which may be running.

use std::{fs, os::unix::fs::FileExt as _, path::Path};

use super::files;

/// Flips a bit just after each place that has `mark`. A second call undoes that.
pub fn flip_after(directory: &Path, mark: &[u8]) {
    let (volume, places) = files::find(directory, mark);
    let file = fs::File::options().read(true).write(true).open(volume);
    let file = file.expect("opened");
    for at in places.into_iter().map(|place| (place + mark.len()) as u64) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).expect("read");
        file.write_all_at(&[byte[0] ^ 1], at).expect("written");
    }
}

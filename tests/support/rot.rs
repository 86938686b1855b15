//! Records that a test can find and damage in the volumes of a stopped node, and the error that readers then get.

use std::{fs, ops::Range, os::unix::fs::FileExt as _, path::Path};

use kelda_proto::v1::ErrorReason;
use tonic::{Code, Status};

use super::{assert_refused, files};

/// So far before the first value of an entry lies a byte of its head.
const HEAD_DISTANCE: usize = 10;

/// Flips a bit of the record that has this text. A second call mends it.
pub fn flip_payload(directory: &Path, text: &str) {
    // The text itself must still be found, so it has to be followed by another byte.
    flip_after(directory, text.as_bytes());
}

/// The same for any stored bytes. The node may be running.
pub fn flip_after(directory: &Path, bytes: &[u8]) {
    flip(directory, bytes, |place| place + bytes.len());
}

/// Flips a bit in the head of the entry whose first record has no key, and a value that starts with this text.
pub fn flip_head(directory: &Path, text: &str) {
    flip(directory, text.as_bytes(), |place| place - HEAD_DISTANCE);
}

fn flip(directory: &Path, bytes: &[u8], aim: impl Fn(usize) -> usize) {
    let (volume, places) = files::find(directory, bytes);
    let file = fs::File::options().read(true).write(true).open(volume);
    let file = file.expect("opened");
    for place in places {
        let (mut byte, place) = ([0], aim(place) as u64);
        file.read_exact_at(&mut byte, place).expect("read");
        file.write_all_at(&[byte[0] ^ 1], place).expect("written");
    }
}

/// The offsets that an error names as damaged. Its message must name them, too, and the way on.
pub fn damaged_range(status: &Status) -> Range<i64> {
    let metadata = assert_refused(status, Code::DataLoss, ErrorReason::CorruptData);
    let [from, to] = ["from_offset", "to_offset"].map(|key| {
        let offset = metadata.get(key).and_then(|it| it.parse::<i64>().ok());
        offset.unwrap_or_else(|| panic!("no {key} in {status:?}"))
    });
    for text in [&format!("offsets {from} to {} ", to - 1), "--skip-damaged"] {
        assert!(status.message().contains(text), "{status:?}");
    }
    from..to
}

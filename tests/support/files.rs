//! The files of a data directory.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The volumes, oldest first.
pub fn volumes(directory: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(directory).expect("listed");
    let files = files.map(|file| file.expect("a file"));
    let volumes = files.filter(|file| file.file_name().as_encoded_bytes().starts_with(b"volume-"));
    let mut volumes: Vec<_> = volumes.map(|file| file.path()).collect();
    volumes.sort();
    volumes
}

/// The first volume that has these bytes, and all their places in it.
pub fn find(directory: &Path, bytes: &[u8]) -> (PathBuf, Vec<usize>) {
    let found = volumes(directory).into_iter().find_map(|volume| {
        let places = places(&volume, bytes);
        (!places.is_empty()).then_some((volume, places))
    });
    found.expect("they are stored")
}

/// All places of these bytes in a file.
pub fn places(file: &Path, bytes: &[u8]) -> Vec<usize> {
    let file = fs::read(file).expect("read");
    let places = file.windows(bytes.len()).enumerate();
    let places = places.filter(|(_, found)| found[0] == bytes[0] && *found == bytes);
    places.map(|(place, _)| place).collect()
}

//! The bytes of a data directory: to copy it cheaply, to compare it, and to find places for damage.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

pub(super) const PAGE_BYTES: usize = 4096;

#[derive(Default, PartialEq)]
pub(super) struct Image {
    lengths: BTreeMap<PathBuf, u64>,
    /// The pages that are not all zeros.
    pub(super) pages: Vec<Page>,
}

#[derive(PartialEq)]
pub(super) struct Page {
    /// The name of its file.
    pub(super) file: PathBuf,
    pub(super) at: u64,
    pub(super) bytes: Vec<u8>,
}

impl Image {
    pub(super) fn of(directory: &Path) -> Self {
        let files = fs::read_dir(directory).expect("listed");
        let mut files: Vec<PathBuf> = files
            .map(|it| it.expect("a file").file_name().into())
            .collect();
        files.sort();
        let mut image = Self::default();
        for file in files {
            let bytes = fs::read(directory.join(&file)).expect("read");
            for (at, page) in (0..).step_by(PAGE_BYTES).zip(bytes.chunks(PAGE_BYTES)) {
                if page != &[0; PAGE_BYTES][..page.len()] {
                    let (file, bytes) = (file.clone(), page.to_vec());
                    image.pages.push(Page { file, at, bytes });
                }
            }
            image.lengths.insert(file, bytes.len() as u64);
        }
        image
    }

    /// Also those that are empty or all zeros.
    pub(super) fn files(&self) -> Vec<&PathBuf> {
        self.lengths.keys().collect()
    }

    pub(super) fn write(&self, directory: &Path) {
        fs::create_dir(directory).expect("created");
        for (name, length) in &self.lengths {
            let file = File::create(directory.join(name)).expect("created");
            file.set_len(*length).expect("sized");
            for page in self.pages.iter().filter(|it| it.file == *name) {
                file.write_all_at(&page.bytes, page.at).expect("written");
            }
        }
    }

    /// The pages of volumes that have these bytes; at least one.
    pub(super) fn find(&self, bytes: &[u8]) -> Vec<&Page> {
        let pages = self.pages.iter();
        let found: Vec<_> = pages
            .filter(|it| it.is_in_volume() && it.find(bytes).is_some())
            .collect();
        assert!(!found.is_empty(), "no volume has {bytes:?}");
        found
    }
}

impl Page {
    pub(super) fn is_in_volume(&self) -> bool {
        self.file.to_string_lossy().starts_with("volume-")
    }

    pub(super) fn find(&self, bytes: &[u8]) -> Option<usize> {
        let last = bytes.len() - 1;
        // The first test spares an unoptimised build most comparisons.
        self.bytes
            .windows(bytes.len())
            .position(|it| it[last] == bytes[last] && it == bytes)
    }

    pub(super) fn zero(&self, directory: &Path) {
        self.overwrite(directory, 0, &vec![0; self.bytes.len()]);
    }

    pub(super) fn flip(&self, directory: &Path, byte: usize, bit: usize) {
        self.overwrite(directory, byte, &[self.bytes[byte] ^ (1 << bit)]);
    }

    fn overwrite(&self, directory: &Path, from: usize, bytes: &[u8]) {
        let file = File::options().write(true).open(directory.join(&self.file));
        let written = file.and_then(|it| it.write_all_at(bytes, self.at + from as u64));
        written.expect("written");
    }
}

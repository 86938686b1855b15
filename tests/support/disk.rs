//! Disks that fill up.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

/// What fills a disk.
const FILLING: &str = "filling";

/// A small disk, or nothing where this user may not mount one.
pub struct SmallDisk {
    /// Outlives the mount.
    _parent: Option<tempfile::TempDir>,
    path: PathBuf,
}

impl SmallDisk {
    pub fn mount(bytes: u64) -> Option<Self> {
        let parent = tempfile::tempdir().expect("a directory");
        let mut disk = Self::mount_on(&parent.path().join("disk"), bytes)?;
        disk._parent = Some(parent);
        Some(disk)
    }

    /// The same in a place that is still to be made.
    pub fn mount_on(path: &Path, bytes: u64) -> Option<Self> {
        fs::create_dir(path).expect("created");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "kelda-test"])
            .arg(path)
            .output();
        if mounted.is_ok_and(|output| output.status.success()) {
            return Some(Self {
                _parent: None,
                path: path.to_owned(),
            });
        }
        crate::skip("this user cannot mount a small disk");
        None
    }

    pub fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Leaves no room, as a program would that fills it.
    pub fn fill(&self) {
        let mut file = fs::File::options()
            .create(true)
            .append(true)
            .open(self.path.join(FILLING))
            .expect("created");
        for bytes in [1 << 20, 4096, 1] {
            while file.write_all(&vec![1; bytes]).is_ok() {}
        }
    }

    /// Takes back what [`SmallDisk::fill`] did.
    pub fn empty(&self) {
        fs::remove_file(self.path.join(FILLING)).expect("deleted");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, as a failed test may still have files open there.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

//! File systems and mount options with which fsync, or the reserve for a full disk, does not keep its promise.

use std::{fs, path::Path};

use super::finding::{Check, Finding};

const DURABILITY: Check = Check("durability");
const RESERVE: Check = Check("reserve");
const LOCAL_DISK: &str = "put --data-dir on a local disk or a block volume";
const UNSAFE_OPTIONS: [&str; 4] = ["nobarrier", "barrier=0", "volatile", "fsync=volatile"];

/// Checks the file system of a canonical path.
pub(super) fn check(path: &Path) -> Vec<Finding> {
    let mounts = fs::read("/proc/self/mounts").unwrap_or_default();
    judge(&String::from_utf8_lossy(&mounts), path)
}

fn judge(mounts: &str, path: &Path) -> Vec<Finding> {
    let above = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let point = fields.next()?.replace("\\040", " ");
        let mount = (point.len(), fields.next()?, fields.next()?);
        path.starts_with(point).then_some(mount)
    });
    // Of several mounts at one point, the last hides the others.
    let Some((_, kind, options)) = above.max_by_key(|(length, ..)| *length) else {
        let cause = "the system does not list the mount of the data directory";
        return vec![DURABILITY.skipped(cause)];
    };
    let findings = [Some(durability(kind, options)), reserve(kind)];
    findings.into_iter().flatten().collect()
}

/// A node keeps space for a full disk in files that it has allocated, and overwrites its write-ahead log in place.
fn reserve(kind: &str) -> Option<Finding> {
    let (cause, cure) = match kind {
        "zfs" => (
            "zfs cannot allocate space ahead, and writes every block anew",
            "give the dataset a refreservation",
        ),
        "btrfs" | "bcachefs" => (
            "a snapshot keeps the blocks that a node frees or overwrites",
            "keep --data-dir in a subvolume without snapshots",
        ),
        _ => return None,
    };
    Some(RESERVE.warning(
        format!("on a full {kind}, the node may neither start nor take trims: {cause}"),
        &format!("{cure} and alert before the disk is full, or use ext4 or XFS"),
    ))
}

fn durability(kind: &str, options: &str) -> Finding {
    if let Some(option) = options.split(',').find(|it| UNSAFE_OPTIONS.contains(it)) {
        return DURABILITY.failed(
            format!("{kind} is mounted with {option}: a power cut may lose acknowledged records"),
            &format!("mount it without {option}"),
        );
    }
    match kind.split_once('.').map_or(kind, |(family, _)| family) {
        "tmpfs" | "ramfs" => DURABILITY.failed(
            format!("{kind} keeps files in memory: a reboot loses all records"),
            LOCAL_DISK,
        ),
        "overlay" => DURABILITY.warning(
            "the data directory is on an overlay, which is deleted with its container",
            "mount a volume at --data-dir",
        ),
        "nfs" | "nfs4" | "cifs" | "smb3" | "9p" | "virtiofs" | "fuse" => DURABILITY.warning(
            format!("on {kind}, fsync and file locks depend on a server that may ignore them"),
            LOCAL_DISK,
        ),
        _ => DURABILITY.ok(format!("{kind}, with no mount option that weakens fsync")),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::finding::Status, *};

    #[test]
    fn the_nearest_and_last_mount_counts() {
        let mounts = "a / overlay rw 0 0\nb /data tmpfs rw 0 0\nc /data ext4 rw 0 0\n\
            d /data/a\\040b ext4 rw,nobarrier 0 0\ne /far fuse.sshfs rw 0 0\nf /run tmpfs rw 0 0";
        for (path, expected) in [
            ("/data/kelda", Status::Ok),
            ("/database", Status::Warning),
            ("/data/a b/kelda", Status::Failed),
            ("/far", Status::Warning),
            ("/run", Status::Failed),
        ] {
            assert_eq!(judge(mounts, Path::new(path))[0].status, expected, "{path}");
        }
        assert_eq!(judge("", Path::new("/"))[0].status, Status::Skipped);
    }

    #[test]
    fn a_copy_on_write_file_system_gets_a_warning_about_the_reserve() {
        for (kind, warnings) in [("zfs", 1), ("btrfs", 1), ("xfs", 0)] {
            let findings = judge(&format!("a / {kind} rw 0 0"), Path::new("/data"));
            let found = findings.iter().filter(|it| it.status == Status::Warning);
            assert_eq!(found.count(), warnings, "{kind}");
        }
    }
}

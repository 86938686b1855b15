//! Whether the node may use its data directory, and has room there.

use std::{
    fs::{self, File},
    io,
    path::{self, Path, PathBuf},
};

use kelda_server::{
    config::Config,
    node::claim,
    storage::{self, read_marker},
};

use super::{
    disk,
    finding::{Check, Finding},
    mount,
};
use crate::parse::size::human;

const DIRECTORY: Check = Check("directory");
const SPACE: Check = Check("disk-space");

/// Checks the directory and its disk, and leaves nothing behind. Blocks.
pub(super) fn check(config: &Config) -> Vec<Finding> {
    if config.ephemeral {
        return vec![DIRECTORY.skipped("--ephemeral keeps all data in memory")];
    }
    let findings = config.data_dir.iter().flat_map(|directory| {
        examine(config, directory).unwrap_or_else(|error| {
            vec![DIRECTORY.failed(
                format!("cannot write to {}: {error}", directory.display()),
                "let this user write there, or choose another --data-dir",
            )]
        })
    });
    findings.collect()
}

/// Whether a node has joined a cluster with this directory.
pub(super) fn has_data(config: &Config) -> bool {
    !config.ephemeral && matches!(read_marker(config.first_dir()), Ok(Some(_)))
}

fn examine(config: &Config, directory: &Path) -> io::Result<Vec<Finding>> {
    let place = nearest_existing(directory)?;
    let file = nameless_file(&place)?;
    let disk = rustix::fs::fstatvfs(&file)?;
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    let mut findings = vec![
        if directory == config.first_dir() {
            owner(config)
        } else {
            DIRECTORY.ok(format!("{} can be written", directory.display()))
        },
        space(free_bytes, config, has_data(config)),
    ];
    findings.extend(mount::check(&place));
    let spare_bytes = free_bytes.saturating_sub(config.free_floor_bytes);
    findings.extend(disk::check(&file, spare_bytes));
    Ok(findings)
}

/// The directory itself, or the one in which the node would create it.
fn nearest_existing(directory: &Path) -> io::Result<PathBuf> {
    let mut place = path::absolute(directory)?;
    while !place.try_exists()? && place.pop() {}
    place.canonicalize()
}

/// Its name is removed at once: a new node refuses a directory with a foreign file, which Ctrl-C would leave there.
fn nameless_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!(".kelda-doctor-{}", std::process::id()));
    let file = File::create_new(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}

fn owner(config: &Config) -> Finding {
    const REPLACE: &str = "do as the message says, or choose another --data-dir";
    let path = config.first_dir().display();
    match claim(config) {
        Ok(Some(marker)) => DIRECTORY.ok(format!("{path} belongs to node {}", marker.node_name)),
        Ok(None) => DIRECTORY.ok(format!("{path} can be written and belongs to no node yet")),
        Err(error) => DIRECTORY.failed(error.to_string(), REPLACE),
    }
}

fn space(free_bytes: u64, config: &Config, has_data: bool) -> Finding {
    const FIX: &str = "free space, use a larger disk, or lower --free-floor-bytes";
    let floor_bytes = config.free_floor_bytes;
    let [free, floor] = [free_bytes, floor_bytes].map(|it| human(it.cast_signed()));
    let detail = format!("{free} free; the node takes no records below {floor}");
    // Any amount may be free inside the database, where only the node sees it.
    let used_bytes = if has_data { u64::MAX } else { 0 };
    let at_best = storage::Status {
        used_bytes,
        free_bytes,
        reusable_bytes: used_bytes,
        floor_bytes,
    };
    if !at_best.writable() {
        SPACE.failed(detail, FIX)
    } else if free_bytes / 2 < floor_bytes {
        SPACE.warning(detail, FIX)
    } else {
        SPACE.ok(detail)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::finding::Status, *};

    #[test]
    fn space_is_judged_by_the_floor() {
        let config = Config {
            free_floor_bytes: 100,
            ..Config::default()
        };
        for (free, has_data, expected) in [
            (200, false, Status::Ok),
            (199, false, Status::Warning),
            (99, false, Status::Failed),
            (99, true, Status::Warning),
            (49, true, Status::Failed),
        ] {
            assert_eq!(space(free, &config, has_data).status, expected, "{free}");
        }
    }
}

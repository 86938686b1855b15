//! The marker file: which node of which cluster a data directory belongs to, readable by people.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use kelda_types::NodeId;
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::Map;

use super::small_file::{self, Mirrored};
use super::upgrade::is_upgradable;
use super::{FORMAT_VERSION, Finding, OpenError};

/// Name of the marker in the data directory.
pub(super) const MARKER_FILE: &str = "kelda.marker";
/// Name of the marker while it is written.
pub(super) const MARKER_TEMPORARY: &str = "kelda.marker.new";
const FILES: Mirrored<Marker> = Mirrored {
    name: MARKER_FILE,
    mirror: "kelda.mirror.marker",
    parse,
};

/// What the marker says. What a difference means is for the node to decide.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Marker {
    /// [`FORMAT_VERSION`], or an older one until [`upgrade`](super::upgrade()) has run.
    pub format_version: u32,
    /// The cluster, given when it was founded.
    pub cluster_id: String,
    /// The node's number in it.
    pub node_id: NodeId,
    /// The node's name (`--node-id`).
    pub node_name: String,
    /// Why no node may start here any more, if that was found out.
    pub retired: Option<String>,
    /// False for that of release 0.3 or earlier, until [`repair_marker`] has run.
    pub has_checksum: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    format_version: u32,
    cluster_id: String,
    node_id: u64,
    node_name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retired: Option<String>,
}

impl From<Marker> for Stored {
    fn from(marker: Marker) -> Self {
        Self {
            format_version: marker.format_version,
            cluster_id: marker.cluster_id,
            node_id: marker.node_id.0,
            node_name: marker.node_name,
            retired: marker.retired,
        }
    }
}

/// Only what tells whether the rest can be understood.
#[derive(Deserialize)]
struct Version {
    format_version: u32,
    crc32c: Option<IgnoredAny>,
}

/// Reads the marker of a data directory, or its mirror if it is damaged or lost; `None` if there is neither. Blocks.
pub fn read_marker(dir: &Path) -> Result<Option<Marker>, OpenError> {
    FILES.read(dir)
}

fn parse(path: &Path, text: &[u8]) -> Result<Marker, OpenError> {
    let version = serde_json::from_slice::<Version>(text);
    let version = version.map_err(|error| small_file::damaged(path, &error))?;
    let format = version.format_version;
    // A later format may compute its checksum in another way.
    let is_later = format > FORMAT_VERSION && !is_sound_but_for_version(path, text);
    if is_later || version.crc32c.is_none() && !is_upgradable(format) {
        check_format(format, path)?;
    }
    let (stored, has_checksum) = small_file::decode::<Stored>(path, text)?;
    Ok(Marker {
        format_version: stored.format_version,
        cluster_id: stored.cluster_id,
        node_id: NodeId(stored.node_id),
        node_name: stored.node_name,
        retired: stored.retired,
        has_checksum,
    })
}

/// Whether its checksum is that of the same marker in the present format. Then damage has changed its version.
fn is_sound_but_for_version(path: &Path, text: &[u8]) -> bool {
    let restored = serde_json::from_slice::<Map<_, _>>(text).and_then(|mut members| {
        members.insert("format_version".to_owned(), FORMAT_VERSION.into());
        serde_json::to_vec(&members)
    });
    restored.is_ok_and(|text| matches!(small_file::decode::<Stored>(path, &text), Ok((_, true))))
}

/// Writes the marker, all of it or nothing, durably. It has no mirror until [`repair_marker`] has run. Blocks.
pub fn write_marker(dir: &Path, marker: &Marker) -> Result<(), OpenError> {
    let text = small_file::encode(&Stored::from(marker.clone()), marker.has_checksum);
    let written = text.and_then(|text| write_whole(dir, MARKER_FILE, MARKER_TEMPORARY, &text));
    written.map_err(|source| OpenError::Io {
        path: dir.join(MARKER_FILE),
        source,
    })?;
    remove(&dir.join(FILES.mirror))
}

/// Makes the marker and its mirror sound, and gives them a checksum. So the catalog must have confirmed the marker. Blocks.
pub fn repair_marker(dir: &Path) -> Result<(), OpenError> {
    if let Some(marker) = read_marker(dir)? {
        FILES.repair(dir, &Stored::from(marker));
    }
    Ok(())
}

/// The damage that [`repair_marker`] would repair. Blocks.
pub(super) fn marker_finding(dir: &Path) -> Option<Finding> {
    FILES.finding(dir)
}

/// Lets no node start on a directory any more, durably. Blocks.
pub fn retire(dir: &Path, reason: &str) -> Result<(), OpenError> {
    let Some(marker) = read_marker(dir)? else {
        return Ok(());
    };
    let retired = Some(reason.to_owned());
    write_marker(dir, &Marker { retired, ..marker })
}

/// Opens a file for writing, or makes one that nobody else can read.
pub(super) fn private() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true).mode(0o600);
    options
}

/// Writes a file of the directory, all of it or nothing, durably.
pub(super) fn write_whole(
    dir: &Path,
    name: &str,
    temporary: &str,
    content: &[u8],
) -> io::Result<()> {
    let temporary = dir.join(temporary);
    let mut file = private().truncate(true).open(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    fs::rename(&temporary, dir.join(name))?;
    File::open(dir)?.sync_all()
}

/// Checks that a file has the present format.
pub(super) fn check_format(found: u32, path: &Path) -> Result<(), OpenError> {
    let path = path.to_owned();
    let supported = FORMAT_VERSION;
    match found {
        FORMAT_VERSION => Ok(()),
        // There never was one.
        0 => Err(OpenError::Corrupt {
            path,
            detail: "its format version is 0".to_owned(),
        }),
        1..FORMAT_VERSION => Err(OpenError::OlderFormat {
            path,
            found,
            supported,
        }),
        _ => Err(OpenError::NewerFormat {
            path,
            found,
            supported,
        }),
    }
}

/// Deletes a file, if there is one.
pub(super) fn remove(path: &Path) -> Result<(), OpenError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => Err(OpenError::Io {
            path: path.to_owned(),
            source,
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marker() -> Marker {
        Marker {
            format_version: FORMAT_VERSION,
            cluster_id: "c-42".to_owned(),
            node_id: NodeId(3),
            node_name: "node3".to_owned(),
            retired: None,
            has_checksum: true,
        }
    }

    #[test]
    fn a_marker_is_read_as_it_was_written() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_marker(dir.path()).unwrap(), None);
        write_marker(dir.path(), &marker()).unwrap();
        write_marker(dir.path(), &marker()).unwrap();
        assert_eq!(read_marker(dir.path()).unwrap(), Some(marker()));
        retire(dir.path(), "old").unwrap();
        let retired = read_marker(dir.path()).unwrap().unwrap().retired;
        assert_eq!(retired.as_deref(), Some("old"));
        assert!(!dir.path().join(MARKER_TEMPORARY).exists());
    }

    #[test]
    fn a_marker_of_another_format_is_refused_whatever_else_it_says() {
        let dir = tempfile::tempdir().unwrap();
        let refusal = |version: u32| {
            let text = format!(r#"{{"format_version": {version}, "shape": "unknown"}}"#);
            fs::write(dir.path().join(MARKER_FILE), text).unwrap();
            read_marker(dir.path()).unwrap_err()
        };
        let newer = refusal(FORMAT_VERSION + 1);
        assert!(matches!(newer, OpenError::NewerFormat { found, .. } if found > FORMAT_VERSION));
        let older = refusal(1);
        assert!(matches!(older, OpenError::OlderFormat { found: 1, .. }));
        assert!(older.to_string().contains("--data-dir"), "{older}");
        assert!(matches!(refusal(0), OpenError::Corrupt { .. }));
    }

    #[test]
    fn no_flipped_bit_changes_a_marker_and_its_mirror_makes_up_for_each() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, path) = (dir.path(), dir.path().join(MARKER_FILE));
        write_marker(dir, &marker()).unwrap();
        repair_marker(dir).unwrap();
        let sound = fs::read(&path).unwrap();
        for bit in 0..8 * sound.len() {
            let mut text = sound.clone();
            text[bit / 8] ^= 1 << (bit % 8);
            let parsed = parse(&path, &text);
            assert!(matches!(parsed, Err(OpenError::Corrupt { .. })), "{bit}");
        }
        for name in [FILES.name, FILES.mirror] {
            fs::write(dir.join(name), &sound[1..]).unwrap();
            assert_eq!(read_marker(dir).unwrap(), Some(marker()));
            assert_eq!(marker_finding(dir).unwrap().path, dir.join(name));
            repair_marker(dir).unwrap();
            assert_eq!(fs::read(dir.join(name)).unwrap(), sound);
        }
    }

    #[test]
    fn a_mirror_makes_up_for_a_damaged_version_and_never_hides_a_later_one() {
        let dir = tempfile::tempdir().unwrap();
        let (dir, path) = (dir.path(), dir.path().join(MARKER_FILE));
        write_marker(dir, &marker()).unwrap();
        repair_marker(dir).unwrap();
        let sound = fs::read_to_string(&path).unwrap();
        let key = |version| format!("\"format_version\": {version}");
        for format_version in [FORMAT_VERSION + 1, FORMAT_VERSION + 2, 10 + FORMAT_VERSION] {
            let damaged = sound.replace(&key(FORMAT_VERSION), &key(format_version));
            fs::write(&path, damaged).unwrap();
            assert_eq!(read_marker(dir).unwrap(), Some(marker()));
            repair_marker(dir).unwrap();
            assert_eq!(fs::read_to_string(&path).unwrap(), sound);
            let later = Stored {
                format_version,
                ..marker().into()
            };
            fs::write(&path, small_file::encode(&later, true).unwrap()).unwrap();
            let refusal = read_marker(dir).unwrap_err();
            assert!(matches!(refusal, OpenError::NewerFormat { .. }));
        }
    }

    #[test]
    fn only_a_repair_gives_a_checksum_to_the_marker_of_an_earlier_release() {
        let dir = tempfile::tempdir().unwrap();
        let read = || read_marker(dir.path()).unwrap().unwrap();
        let text = r#"{"format_version":7,"cluster_id":"c-42","node_id":3,"node_name":"node3"}"#;
        fs::write(dir.path().join(MARKER_FILE), text).unwrap();
        write_marker(dir.path(), &read()).unwrap();
        assert!(!read().has_checksum);
        repair_marker(dir.path()).unwrap();
        assert_eq!(read(), marker());
    }

    #[test]
    fn a_mirror_never_undoes_a_retirement_and_an_operator_may() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(MARKER_FILE);
        write_marker(dir.path(), &marker()).unwrap();
        repair_marker(dir.path()).unwrap();
        retire(dir.path(), "old").unwrap();
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace("retired", "retirex")).unwrap();
        assert!(read_marker(dir.path()).is_err());
        let lines = text.lines().filter(|line| !line.contains("retired"));
        fs::write(&path, lines.collect::<String>()).unwrap();
        assert_eq!(read_marker(dir.path()).unwrap(), Some(marker()));
    }

    #[test]
    fn a_damaged_marker_is_named() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(MARKER_FILE), "{").unwrap();
        let error = read_marker(dir.path()).unwrap_err();
        assert!(matches!(&error, OpenError::Corrupt { path, .. } if path.ends_with(MARKER_FILE)));
    }
}

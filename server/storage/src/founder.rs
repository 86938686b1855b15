//! The founder that a node without a cluster has agreed to, by name.
//!
//! The node writes it before it responds to the founder, and deletes it once there is a marker. The agreement holds
//! after a restart: two founders that both had it would found two clusters.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::marker::{remove, write_whole};
use super::{OpenError, small_file};

/// Name of the file in the data directory.
pub(super) const FOUNDER_FILE: &str = "kelda.founder";
/// Its name while it is written.
pub(super) const FOUNDER_TEMPORARY: &str = "kelda.founder.new";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    founder: String,
}

/// Reads the name of the founder that the node of a data directory has agreed to; `None`: to none yet. Blocks.
pub fn read_founder(dir: &Path) -> Result<Option<String>, OpenError> {
    let path = dir.join(FOUNDER_FILE);
    let Some(text) = small_file::read(&path)? else {
        return Ok(None);
    };
    // Earlier releases wrote the name alone.
    let bare = text.trim_ascii();
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    if !bare.is_empty() && bare.iter().all(is_of_name) {
        return Ok(Some(String::from_utf8_lossy(bare).into_owned()));
    }
    let detail =
        "it does not name a node: delete the data directory if the node was never in a cluster";
    let stored = small_file::decode::<Stored>(&path, &text);
    let (stored, _) = stored.map_err(|_| small_file::damaged(&path, detail))?;
    Ok(Some(stored.founder))
}

/// Writes the name of the founder that the node agrees to, all of it or nothing, durably. Blocks.
pub fn write_founder(dir: &Path, name: &str) -> Result<(), OpenError> {
    let founder = name.to_owned();
    let text = small_file::encode(&Stored { founder }, true);
    let written = text.and_then(|text| write_whole(dir, FOUNDER_FILE, FOUNDER_TEMPORARY, &text));
    written.map_err(|source| OpenError::Io {
        path: dir.join(FOUNDER_FILE),
        source,
    })
}

/// Deletes it, if there is one. Blocks.
pub fn delete_founder(dir: &Path) -> Result<(), OpenError> {
    remove(&dir.join(FOUNDER_FILE))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_changed_name_is_damage_and_the_file_of_an_earlier_release_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FOUNDER_FILE);
        write_founder(dir.path(), "node1").unwrap();
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replace("node1", "node3")).unwrap();
        assert!(read_founder(dir.path()).is_err());
        fs::write(&path, "node1\n").unwrap();
        assert_eq!(read_founder(dir.path()).unwrap().as_deref(), Some("node1"));
    }

    #[test]
    fn a_founder_is_read_as_it_was_written_until_it_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_founder(dir.path()).unwrap(), None);
        write_founder(dir.path(), "node1").unwrap();
        assert_eq!(read_founder(dir.path()).unwrap().as_deref(), Some("node1"));
        assert!(!dir.path().join(FOUNDER_TEMPORARY).exists());
        for _ in 0..2 {
            delete_founder(dir.path()).unwrap();
        }
        assert_eq!(read_founder(dir.path()).unwrap(), None);
        fs::write(dir.path().join(FOUNDER_FILE), "\n").unwrap();
        let error = read_founder(dir.path()).unwrap_err();
        assert!(error.to_string().contains(FOUNDER_FILE), "{error}");
    }
}

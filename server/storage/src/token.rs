//! The token of a node that is about to join: what the cluster knows it by until the marker says who it is.
//!
//! It is written before the cluster is asked, and deleted once there is a marker. A node that dies between the two asks
//! again with the same token, and is given the id that it was given before; a directory that was emptied has another.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::marker::{remove, write_whole};
use super::{OpenError, small_file};

/// Name of the file in the data directory.
pub(super) const TOKEN_FILE: &str = "kelda.joining";
/// Its name while it is written.
pub(super) const TOKEN_TEMPORARY: &str = "kelda.joining.new";
/// Digits of a token.
const TOKEN_DIGITS: usize = 32;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    token: String,
}

/// Reads the token of a data directory; `None` if there is none. Blocks.
pub fn read_token(dir: &Path) -> Result<Option<String>, OpenError> {
    let path = dir.join(TOKEN_FILE);
    let Some(text) = small_file::read(&path)? else {
        return Ok(None);
    };
    // Earlier releases wrote the token alone.
    let bare = text.trim_ascii();
    if bare.len() == TOKEN_DIGITS && bare.iter().all(u8::is_ascii_hexdigit) {
        return Ok(Some(String::from_utf8_lossy(bare).into_owned()));
    }
    let detail = "it is not a valid token: delete it if the node has never started";
    let stored = small_file::decode::<Stored>(&path, &text);
    let (stored, _) = stored.map_err(|_| small_file::damaged(&path, detail))?;
    Ok(Some(stored.token))
}

/// Writes the token, all of it or nothing, durably. Blocks.
pub fn write_token(dir: &Path, token: &str) -> Result<(), OpenError> {
    let token = token.to_owned();
    let text = small_file::encode(&Stored { token }, true);
    let written = text.and_then(|text| write_whole(dir, TOKEN_FILE, TOKEN_TEMPORARY, &text));
    written.map_err(|source| OpenError::Io {
        path: dir.join(TOKEN_FILE),
        source,
    })
}

/// Deletes the token, if there is one. Blocks.
pub fn delete_token(dir: &Path) -> Result<(), OpenError> {
    remove(&dir.join(TOKEN_FILE))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_changed_digit_is_damage_and_the_file_of_an_earlier_release_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let (path, token) = (dir.path().join(TOKEN_FILE), "ab".repeat(16));
        write_token(dir.path(), &token).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        fs::write(&path, text.replacen("ab", "ac", 1)).unwrap();
        assert!(read_token(dir.path()).is_err());
        fs::write(&path, format!("{token}\n")).unwrap();
        assert_eq!(read_token(dir.path()).unwrap(), Some(token));
    }

    #[test]
    fn a_token_is_read_as_it_was_written_until_it_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read_token(dir.path()).unwrap(), None);
        let token = "0123456789abcdef".repeat(2);
        write_token(dir.path(), &token).unwrap();
        assert_eq!(read_token(dir.path()).unwrap(), Some(token));
        assert!(!dir.path().join(TOKEN_TEMPORARY).exists());
        for _ in 0..2 {
            delete_token(dir.path()).unwrap();
        }
        assert_eq!(read_token(dir.path()).unwrap(), None);
        fs::write(dir.path().join(TOKEN_FILE), "x").unwrap();
        let error = read_token(dir.path()).unwrap_err();
        assert!(error.to_string().contains(TOKEN_FILE), "{error}");
    }
}

//! Paths where no shell has expanded them: in the file, in variables, and in `--flag=~/name`.

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

pub use kelda_types::parse::home::from_home;

use super::text::{clean, is_blank};

/// The file that a value names. A file that exists under the very name that was typed is the one.
pub fn file(typed: &OsStr) -> PathBuf {
    let literal = Path::new(typed);
    if literal.symlink_metadata().is_ok() {
        return literal.to_owned();
    }
    match typed.to_str().map(clean) {
        Some(text) => from_home(text).unwrap_or_else(|| text.into()),
        None => OsStr::from_bytes(typed.as_bytes().trim_ascii()).into(),
    }
}

/// The directory that a clean text names. Refuses a name that nobody can mean, since the node would create it.
pub fn directory(text: &str) -> Result<PathBuf, String> {
    if text.contains(|c: char| c.is_control() || (is_blank(c) && !c.is_whitespace())) {
        return Err(format!(
            "{text:?} has an invisible character, such as a carriage return: remove it"
        ));
    }
    if let Some(path) = from_home(text) {
        return Ok(path);
    }
    if text.starts_with(['~', '$', '"', '\'']) {
        return Err(format!(
            "{text:?} begins with a character that only a shell understands: write the full path, or put ./ before it"
        ));
    }
    let is_strange = |name: &str| {
        name.starts_with(['$', '"', '\'']) || name.contains(" #") || name.trim() != name
    };
    if text.split('/').any(is_strange) && !Path::new(text).is_dir() {
        return Err(format!(
            "{text:?} has a variable, a quote, a comment or a stray space, which only a shell removes: correct it, or create that directory first"
        ));
    }
    Ok(text.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_home_directory_is_expanded() {
        let home = std::env::home_dir().expect("the user has one");
        for text in ["~/a", "~//a", "$HOME/a", "${HOME}/a"] {
            assert_eq!(directory(text), Ok(home.join("a")), "{text}");
        }
        for text in ["./~/a", "a/~", "a b", "/a$b"] {
            assert_eq!(directory(text), Ok(text.into()));
        }
        for (text, cause) in [
            ("~anna/a", "shell"),
            ("$DATA/a", "shell"),
            ("\"a", "shell"),
            ("srv/${NODE}/a", "variable"),
            ("data # my disk", "comment"),
            ("srv /a", "stray space"),
            ("/srv\r/a", "carriage return"),
            ("/srv/\u{feff}a", "invisible"),
        ] {
            assert!(directory(text).unwrap_err().contains(cause), "{text:?}");
        }
    }

    #[test]
    fn a_file_that_exists_keeps_its_strange_name() {
        let directory = tempfile::tempdir().expect("a directory");
        let strange = directory.path().join("keys ");
        assert_eq!(file(strange.as_os_str()), directory.path().join("keys"));
        std::fs::write(&strange, "").expect("written");
        assert_eq!(file(strange.as_os_str()), strange);
    }
}

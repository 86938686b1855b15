//! Where backups or tiered records are kept, as a user writes it.

use std::{
    ffi::OsString,
    fmt,
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
    str::FromStr,
};

use percent_encoding::percent_decode_str;

use crate::format::names;

const EXPECTED: &str =
    "expected a directory, s3://bucket/prefix, gs://bucket/prefix or az://container/prefix";
const NOT_EXPANDED: &str = "the path has a variable or a user's home, which only a shell expands: write the full path, or create that directory first";

/// A directory, or a prefix in a bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Directory(PathBuf),
    /// The prefix has no slash at its ends. As in AWS's tools, a percent sign in it is no escape.
    Bucket {
        service: Service,
        name: String,
        prefix: String,
    },
}

/// The interface of a bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    S3,
    Google,
    Azure,
}

impl Service {
    fn scheme(self) -> &'static str {
        match self {
            Self::S3 => "s3",
            Self::Google => "gs",
            Self::Azure => "az",
        }
    }

    /// The address of a prefix, as a user writes it.
    pub(super) fn address(self, bucket: &str, prefix: &str) -> String {
        format!("{}://{bucket}/{prefix}", self.scheme())
    }
}

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text, directory)
    }
}

impl Location {
    /// Reads the value of `--tier`. It does not look at the directory, whose mount may hang, unless its name has a variable.
    pub fn of_tier(text: &str) -> Result<Self, &'static str> {
        match Self::parse(text, tier_directory)? {
            // Other programs take keys there, and logs show the location.
            Self::Bucket { prefix, .. } if prefix.contains('?') => {
                Err("a bucket takes its settings from variables, not from a query")
            }
            Self::Directory(path) => Ok(Self::Directory(path.components().collect())),
            bucket => Ok(bucket),
        }
    }

    /// Its path, unless it is in a bucket.
    pub fn directory(&self) -> Option<&Path> {
        match self {
            Self::Directory(path) => Some(path.as_path()),
            Self::Bucket { .. } => None,
        }
    }

    /// `directory` chooses between the path that is meant and the literal one.
    fn parse(text: &str, directory: fn(PathBuf, &str) -> Self) -> Result<Self, &'static str> {
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        let (scheme, below) = (scheme.to_lowercase(), rest.strip_prefix("//"));
        let mut services = [Service::S3, Service::Google, Service::Azure].into_iter();
        // A mistyped address must not become a directory on the machine that the backup is to outlive.
        if let Some(service) = services.find(|it| it.scheme() == scheme) {
            return below.and_then(|it| bucket(service, it)).ok_or(EXPECTED);
        }
        match (scheme.as_str(), below) {
            ("file", Some(rest)) => {
                let (host, path) = rest.split_at(rest.find('/').ok_or(EXPECTED)?);
                let is_local = host.is_empty() || host.eq_ignore_ascii_case("localhost");
                is_local
                    .then(|| directory(decoded(path), path))
                    .ok_or(EXPECTED)
            }
            ("file", None) if rest.starts_with('/') => Ok(directory(decoded(rest), text)),
            (_, Some(_)) => Err(EXPECTED),
            _ if text.is_empty() => Err(EXPECTED),
            // A timer has no shell that would expand the path.
            _ => match from_home(text, std::env::home_dir()) {
                Some(path) => Ok(directory(path, text)),
                None if is_for_shell(text) && !Path::new(text).is_dir() => Err(NOT_EXPANDED),
                None => Ok(Self::Directory(text.into())),
            },
        }
    }
}

fn bucket(service: Service, text: &str) -> Option<Location> {
    let (name, prefix) = text.split_once('/').unwrap_or((text, ""));
    let parts = Vec::from_iter(prefix.split('/').filter(|it| !matches!(*it, "" | ".")));
    let is_valid = is_host_name(name)
        && !parts.contains(&"..")
        && !prefix.contains(|it: char| it.is_ascii_control());
    is_valid.then(|| Location::Bucket {
        service,
        name: name.to_owned(),
        prefix: parts.join("/"),
    })
}

fn decoded(path: &str) -> PathBuf {
    OsString::from_vec(percent_decode_str(path).collect()).into()
}

/// Release 0.3 took each path literally. Its backups stay in use where it has put them.
fn directory(meant: PathBuf, literal: &str) -> Location {
    let has_backups = Path::new(literal).join(names::MANIFESTS).is_dir();
    Location::Directory(if has_backups { literal.into() } else { meant })
}

/// Release 0.4 took `$HOME` literally. Its objects stay in use where it has put them.
fn tier_directory(meant: PathBuf, literal: &str) -> Location {
    let is_in_use = literal.starts_with('$') && Path::new(literal).is_dir();
    Location::Directory(if is_in_use { literal.into() } else { meant })
}

/// Nothing unless the path starts with the home directory, and that is known. The settings of a node have the same names for it.
pub(super) fn from_home(path: &str, home: Option<PathBuf>) -> Option<PathBuf> {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let home = home.filter(|_| matches!(first, "~" | "$HOME" | "${HOME}"))?;
    Some(home.join(rest.trim_start_matches('/')))
}

fn is_for_shell(path: &str) -> bool {
    path.starts_with(['~', '$']) || path.contains("/$")
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "{}", path.display()),
            Self::Bucket {
                service,
                name,
                prefix,
            } => f.write_str(&service.address(name, prefix)),
        }
    }
}

/// Whether it can be a part of the name of a host, as buckets and regions are.
pub(super) fn is_host_name(name: &str) -> bool {
    name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "-._".contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_spellings_of_a_place_are_one_location() {
        let read = |text: &str| text.parse::<Location>().unwrap();
        for (one, other) in [
            ("s3://bucket/a b/100%", "S3://bucket//a b/./100%//"),
            ("s3://bucket", "s3://bucket//"),
            ("/no such/place", "FILE://localhost/no%20such//place/"),
            ("/no such/place", "file:/no such/./place"),
        ] {
            assert_eq!(read(one), read(other));
        }
        assert_ne!(read("s3://bucket/a b"), read("s3://bucket/a%20b"));
        let home = |path| from_home(path, Some("/home/a".into()));
        assert_eq!(home("~//b"), Some("/home/a/b".into()));
        assert_eq!(home("~b"), None);
        assert_eq!(read("~/b"), read("${HOME}/b"));
        assert_eq!(Location::of_tier("$HOME/b"), Ok(read("~/b")));
    }

    #[test]
    fn a_tier_has_one_text_and_no_keys_in_it() {
        let read = |text: &str| Location::of_tier(text).map(|it| it.to_string());
        assert_eq!(read("file:///mnt//a%20b/").unwrap(), "/mnt/a b");
        assert_eq!(read("S3://bucket/a/").unwrap(), "s3://bucket/a");
        assert!(read("s3://key:secret@bucket/a").is_err());
        assert!(read("s3://bucket/a?secret=b").is_err());
    }

    #[test]
    fn backups_at_the_literal_path_are_still_found() {
        let root = tempfile::tempdir().unwrap();
        let literal = root.path().join("a%20b");
        let read = || {
            format!("file://{}", literal.display())
                .parse::<Location>()
                .unwrap()
        };
        assert_eq!(read(), Location::Directory(root.path().join("a b")));
        std::fs::create_dir_all(literal.join(names::MANIFESTS)).unwrap();
        assert_eq!(read(), Location::Directory(literal.clone()));
    }

    #[test]
    fn a_mistyped_address_is_no_directory() {
        let read = |text: &str| text.parse::<Location>().map(|it| it.to_string());
        assert_eq!(read("S3://bucket/a/b/").unwrap(), "s3://bucket/a/b");
        assert_eq!(read("gs://bucket//a/").unwrap(), "gs://bucket/a");
        assert_eq!(read("AZ://container").unwrap(), "az://container/");
        assert_eq!(read("file:///mnt/a").unwrap(), "/mnt/a");
        assert_eq!(read("backups/12:00").unwrap(), "backups/12:00");
        for wrong in [
            "",
            "s3:/bucket",
            "s3://",
            "s3://a b",
            "s3://a/../b",
            "gs:/a",
            "az://container@account",
            "ftp://a",
            "file://a",
            "~b",
            "$BACKUPS/a",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}

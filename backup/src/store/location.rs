//! Where backups are kept, as a user writes it.

use std::{fmt, path::PathBuf, str::FromStr};

use object_store::path::Path;

/// A directory, or `s3://bucket/prefix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    Directory(PathBuf),
    Bucket { name: String, prefix: Path },
}

impl FromStr for Location {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected a directory, or s3://bucket/prefix";
        let (scheme, rest) = text.split_once(':').unwrap_or_default();
        match (scheme.to_lowercase().as_str(), rest.strip_prefix("//")) {
            ("s3", Some(rest)) => {
                let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
                let prefix = Path::parse(prefix).map_err(|_| EXPECTED)?;
                let name = is_host_name(name).then(|| name.to_owned());
                name.map(|name| Self::Bucket { name, prefix })
                    .ok_or(EXPECTED)
            }
            ("file", Some(path)) if path.starts_with('/') => Ok(Self::Directory(path.into())),
            // A mistyped address must not become a directory on the machine that the backup is to outlive.
            ("s3", None) | (_, Some(_)) => Err(EXPECTED),
            _ if text.is_empty() => Err(EXPECTED),
            _ => Ok(Self::Directory(text.into())),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => write!(f, "{}", path.display()),
            Self::Bucket { name, prefix } => write!(f, "s3://{name}/{prefix}"),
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
    fn a_mistyped_address_is_no_directory() {
        let read = |text: &str| text.parse::<Location>().map(|it| it.to_string());
        assert_eq!(read("S3://bucket/a/b/").unwrap(), "s3://bucket/a/b");
        assert_eq!(read("file:///mnt/a").unwrap(), "/mnt/a");
        assert_eq!(read("backups/12:00").unwrap(), "backups/12:00");
        for wrong in [
            "",
            "s3:/bucket",
            "s3://",
            "s3://a b",
            "s3://a/../b",
            "gs://a",
            "file://a",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}

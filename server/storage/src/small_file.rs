//! The small files that say whose a directory is: JSON with a checksum, and for some a mirror.
//!
//! Release 0.3 and those before it write no checksum and skip the key `crc32c`, so both kinds have the same format. A file
//! that loses that key through damage has an unknown one instead, which its reader must refuse.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{
    self,
    ErrorKind::{NotADirectory, NotFound},
};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::codec::crc32c;
use super::marker::write_whole;
use super::{Error, Finding, OpenError, Problem};

const CHECKSUM_KEY: &str = "crc32c";
/// An operator may remove this key from a marker, so the checksum leaves it out.
const EDITABLE_KEY: &str = "retired";
/// No sound file is longer.
const BYTES_MAX: u64 = 64 << 10;

/// The checksum covers the values and not their layout.
fn checksum(members: &BTreeMap<String, Value>) -> serde_json::Result<u32> {
    let mut covered = members.clone();
    covered.remove(EDITABLE_KEY);
    Ok(crc32c(&serde_json::to_vec(&covered)?))
}

pub(super) fn encode(content: &impl Serialize, has_checksum: bool) -> io::Result<Vec<u8>> {
    #[derive(Serialize)]
    struct Stored<'a, T> {
        #[serde(flatten)]
        content: &'a T,
        #[serde(skip_serializing_if = "Option::is_none")]
        crc32c: Option<u32>,
    }
    let members = serde_json::from_value(serde_json::to_value(content)?)?;
    let crc32c = has_checksum.then_some(checksum(&members)?);
    let mut text = serde_json::to_vec_pretty(&Stored { content, crc32c })?;
    text.push(b'\n');
    Ok(text)
}

/// Returns the content, and whether it has a checksum.
pub(super) fn decode<T: DeserializeOwned>(
    path: &Path,
    text: &[u8],
) -> Result<(T, bool), OpenError> {
    let invalid = |error: serde_json::Error| damaged(path, &error);
    let mut members: BTreeMap<String, Value> = serde_json::from_slice(text).map_err(invalid)?;
    let stored = members.remove(CHECKSUM_KEY);
    let computed = checksum(&members).map_err(invalid)?;
    if stored.as_ref().is_some_and(|it| *it != computed) {
        return Err(damaged(path, "it fails its checksum"));
    }
    let content = serde_json::from_value(members.into_iter().collect());
    Ok((content.map_err(invalid)?, stored.is_some()))
}

pub(super) fn damaged(path: &Path, detail: &(impl ToString + ?Sized)) -> OpenError {
    OpenError::Corrupt {
        path: path.to_owned(),
        detail: detail.to_string(),
    }
}

/// Reads a file from the disk; `None` if there is none. Blocks.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, OpenError> {
    let text = File::open(path).and_then(|file| {
        // After a failed sync, the page cache has bytes that the disk lacks.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        let mut text = vec![0; file.metadata()?.len().min(BYTES_MAX) as usize];
        file.read_exact_at(&mut text, 0).map(|()| text)
    });
    match text {
        Ok(text) => Ok(Some(text)),
        // What is wrong with a directory that is none shows when it is opened.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        Err(source) => {
            let errno = source.raw_os_error().map(io::Error::from_raw_os_error);
            match errno.is_some_and(|it| Error::unreadable(it).is_corrupt()) {
                true => Err(damaged(path, &source)),
                false => Err(OpenError::Io {
                    path: path.to_owned(),
                    source,
                }),
            }
        }
    }
}

/// A file whose mirror makes up for its damage or loss. If both are sound, the file itself counts.
pub(super) struct Mirrored<T> {
    pub(super) name: &'static str,
    pub(super) mirror: &'static str,
    pub(super) parse: fn(&Path, &[u8]) -> Result<T, OpenError>,
}

impl<T> Mirrored<T> {
    fn read_one(&self, dir: &Path, name: &str) -> Result<Option<T>, OpenError> {
        let path = dir.join(name);
        let text = read(&path)?;
        text.map(|text| (self.parse)(&path, &text)).transpose()
    }

    /// `None` if there is neither. Writes nothing. Blocks.
    pub(super) fn read(&self, dir: &Path) -> Result<Option<T>, OpenError> {
        match self.read_one(dir, self.name) {
            Ok(None) => self.read_one(dir, self.mirror),
            Err(damage @ OpenError::Corrupt { .. }) => match self.read_one(dir, self.mirror) {
                Ok(Some(content)) => Ok(Some(content)),
                Ok(None) | Err(_) => Err(damage),
            },
            read => read,
        }
    }

    /// The damage of one of the two, which the other makes up for. A mirror that is not made yet is none. Blocks.
    pub(super) fn finding(&self, dir: &Path) -> Option<Finding> {
        let (name, detail) = match [self.name, self.mirror].map(|it| self.read_one(dir, it)) {
            [Ok(None), Ok(Some(_))] => (self.name, Problem::Missing.to_string()),
            [Err(OpenError::Corrupt { detail, .. }), Ok(Some(_))] => (self.name, detail),
            [Ok(Some(_)), Err(OpenError::Corrupt { detail, .. })] => (self.mirror, detail),
            _ => return None,
        };
        Some(Finding {
            path: dir.join(name),
            problem: Problem::Repairable(format!("the other copy is sound; this one: {detail}")),
        })
    }

    /// Gives both files this content, unless they have it. A failure leaves a sound one, so a node starts on a full disk too.
    /// Blocks.
    pub(super) fn repair(&self, dir: &Path, content: &impl Serialize) {
        if let Some(Finding { path, problem }) = self.finding(dir) {
            tracing::warn!(file = %path.display(), %problem, "repairing a storage file");
        }
        let repaired = encode(content, true).and_then(|text| {
            for name in [self.name, self.mirror] {
                if !matches!(read(&dir.join(name)), Ok(Some(found)) if found == text) {
                    write_whole(dir, name, &format!("{name}.new"), &text)?;
                }
            }
            Ok(())
        });
        if let Err(error) = repaired {
            let file = dir.join(self.name);
            tracing::warn!(file = %file.display(), %error, "cannot write a storage file and its mirror: the next start tries again");
        }
    }
}

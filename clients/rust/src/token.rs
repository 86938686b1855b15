//! The bearer token, and its renewal from a file.

use std::fmt;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::HeaderValue;
use tokio::time::Instant;

use crate::credentials::FRESH_FOR;
use crate::error::Error;
use crate::text;

/// A node names its limit for a token up to this size. Beyond it, the node may only close the connection.
const TOKEN_BYTES_MAX: usize = 60 << 10;
/// More than that, also as UTF-16.
const FILE_BYTES_MAX: u64 = 256 << 10;

/// The token that each call carries as `authorization: Bearer <token>`. White space and a byte order mark around it do not
/// count.
#[derive(Clone, PartialEq, Eq)]
pub enum Token {
    /// This one, for good.
    Text(String),
    /// The content of a file. A call reads it again after 2 seconds, and at once after UNAUTHENTICATED: if it has
    /// changed, the call or stream is repeated. While the file is missing or empty, the last token stays.
    File(PathBuf),
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Token::Text(_) => f.write_str("Text(..)"),
            Token::File(path) => f.debug_tuple("File").field(path).finish(),
        }
    }
}

/// The token in use.
#[derive(Debug)]
pub(crate) struct Bearer {
    file: Option<PathBuf>,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    header: HeaderValue,
    version: u64,
    read_at: Instant,
}

impl Bearer {
    pub(crate) fn new(token: &Token) -> Result<Bearer, Error> {
        let (file, header) = match token {
            Token::Text(text) => (None, header(text)?),
            Token::File(path) => (Some(path.clone()), read(path)?),
        };
        let current = Mutex::new(Current {
            header,
            version: 0,
            read_at: Instant::now(),
        });
        Ok(Bearer { file, current })
    }

    /// The value of `authorization`.
    pub(crate) fn header(&self) -> HeaderValue {
        self.not_older_than(FRESH_FOR).header.clone()
    }

    /// The number of changes as of at most `age` ago.
    pub(crate) fn version(&self, age: Duration) -> u64 {
        self.not_older_than(age).version
    }

    fn not_older_than(&self, age: Duration) -> MutexGuard<'_, Current> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = &self.file
            && current.read_at.elapsed() >= age
        {
            current.read_at = Instant::now();
            // It blocks, but the file is small and local. A failure may be a replacement that is half done.
            if let Some(header) = read(file).ok().filter(|header| *header != current.header) {
                current.header = header;
                current.version += 1;
            }
        }
        current
    }
}

fn read(path: &Path) -> Result<HeaderValue, Error> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes))
        .map_err(|error| Error::unreadable(path, &error))?;
    header(&text::decode(&bytes))
}

fn header(token: &str) -> Result<HeaderValue, Error> {
    let token = text::trim(token);
    if token.len() > TOKEN_BYTES_MAX {
        return Err(Error::Credentials {
            detail: "the token is too large, since a node takes at most 32 KiB: let its issuer send fewer groups or claims".to_owned(),
        });
    }
    let header = HeaderValue::try_from(format!("Bearer {token}")).ok();
    let header =
        header.filter(|_| !token.is_empty() && !token.contains(char::REPLACEMENT_CHARACTER));
    let mut header = header.ok_or_else(|| Error::Credentials {
        detail: "a token must be one line of text, and not empty".to_owned(),
    })?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_change_of_the_file_is_seen_by_all_who_used_the_old_token() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, " old\n").expect("written");
        let bearer = Bearer::new(&Token::File(file.path().into())).expect("readable");
        let version = || bearer.version(Duration::ZERO);
        assert_eq!(bearer.header(), "Bearer old");
        assert_eq!(version(), 0);

        fs::write(&file, "").expect("written");
        assert_eq!(version(), 0, "it is being replaced");
        fs::write(&file, "new").expect("written");
        assert_eq!([version(), version()], [1, 1]);
        assert_eq!(bearer.header(), "Bearer new");
    }

    #[test]
    fn a_token_that_cannot_be_sent_is_refused_and_none_is_shown() {
        for bad in ["", "secret\nsecret"] {
            let error = Bearer::new(&Token::Text(bad.to_owned())).expect_err("refused");
            assert!(!error.to_string().contains("secret"), "{error}");
        }
        let error =
            Bearer::new(&Token::Text("a".repeat(TOKEN_BYTES_MAX + 1))).expect_err("refused");
        assert!(error.to_string().contains("too large"), "{error}");
        let token = Token::Text("secret".to_owned());
        let shown = format!("{token:?} {:?}", Bearer::new(&token).expect("valid"));
        assert!(!shown.contains("secret"), "{shown}");
    }
}

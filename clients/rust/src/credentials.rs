//! The token and the files of TLS, which may be renewed while the client runs.

use std::time::Duration;

use crate::client::Options;
use crate::error::Error;
use crate::tls::TlsFiles;
use crate::token::Bearer;

/// A call reads a file again if the last reading is this old.
pub(crate) const FRESH_FOR: Duration = Duration::from_secs(2);

/// Shared by all connections of a client.
#[derive(Default)]
pub(crate) struct Credentials {
    pub(crate) bearer: Option<Bearer>,
    pub(crate) tls: Option<TlsFiles>,
}

/// Counts the changes of the credentials. An attempt notes it before it begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CredentialsVersion(u64);

impl Credentials {
    pub(crate) fn new(options: &Options) -> Result<Credentials, Error> {
        Ok(Credentials {
            bearer: options.token.as_ref().map(Bearer::new).transpose()?,
            tls: options.tls.as_ref().map(TlsFiles::new).transpose()?,
        })
    }

    /// The version as of at most `age` ago.
    pub(crate) fn version(&self, age: Duration) -> CredentialsVersion {
        let token = self.bearer.as_ref().map_or(0, |it| it.version(age));
        CredentialsVersion(token + self.tls_version(age))
    }

    pub(crate) fn tls_version(&self, age: Duration) -> u64 {
        self.tls.as_ref().map_or(0, |it| it.version(age))
    }
}

//! The directory of `--secrets`, as `kelda init` writes it, and how its files are read.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::Duration,
};

use super::{Error, text::decode};

/// The keys that nodes share.
pub const CLUSTER_KEY: &str = "cluster.key";
/// The certificate of the ports for clients, with its chain.
pub const CERTIFICATE: &str = "tls.crt";
/// Its private key.
pub const KEY: &str = "tls.key";
/// The CA that clients trust. Nodes do not read it.
pub const CA: &str = "ca.crt";
/// The CAs of client certificates; optional.
pub const CLIENT_CA: &str = "client-ca.crt";
/// The revocation lists of those CAs; optional.
pub const CLIENT_CRL: &str = "client-ca.crl";
/// The hashes of the first administrator's tokens; optional.
pub const ADMIN_HASHES: &str = "admin.sha256";
/// The key of the CA, which stays with the operator.
pub const CA_KEY: &str = "operator/ca.key";
/// The first administrator's token, which stays with the operator.
pub const ADMIN_TOKEN: &str = "operator/admin.token";
/// The folder with a copy of each client certificate, which stays with the operator.
pub const ISSUED: &str = "operator/issued";

/// How often a node reads the files. Events of the file system would miss the links that Kubernetes swaps.
pub const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Several times the bundle of all public CAs.
const FILE_MIB_MAX: u64 = 1;
/// Enough for 100,000 revoked certificates.
const CRL_MIB_MAX: u64 = 8;

/// A file that a flag names, or one of the directory.
#[derive(Clone, Debug)]
pub(crate) struct SecretFile {
    pub(crate) path: PathBuf,
    pub(super) flag: &'static str,
}

/// The text of a file, however it was saved. Blocks.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = read_bytes(path, FILE_MIB_MAX)?;
    match kelda_tls::pem::keystore_advice(&bytes) {
        Some(advice) => Err(io::Error::other(advice)),
        None => Ok(decode(&bytes)),
    }
}

/// The bytes of a file of revocation lists, which may be DER. Blocks.
pub fn read_revocation_lists(path: &Path) -> io::Result<Vec<u8>> {
    read_bytes(path, CRL_MIB_MAX)
}

fn read_bytes(path: &Path, mib_max: u64) -> io::Result<Vec<u8>> {
    // To open a pipe would block for ever.
    let metadata = path.metadata()?;
    if !metadata.is_file() || metadata.len() > mib_max << 20 {
        return Err(io::Error::other(format!(
            "it must be a regular file of at most {mib_max} MiB"
        )));
    }
    let mut bytes = Vec::with_capacity(8 << 10);
    File::open(path)?
        .take(mib_max << 20)
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

impl SecretFile {
    pub(crate) fn read(&self) -> Result<String, Error> {
        read(&self.path).map_err(|error| self.unreadable(&error))
    }

    /// As `read`, for a file that the directory may lack. A dangling link or a lost directory is still an error.
    pub(crate) fn read_optional(&self) -> Result<Option<String>, Error> {
        self.read_optional_with(read)
    }

    pub(crate) fn read_optional_with<T>(
        &self,
        read: fn(&Path) -> io::Result<T>,
    ) -> Result<Option<T>, Error> {
        let is_left_out = || {
            self.is_of_directory()
                && self.path.parent().is_some_and(Path::is_dir)
                && self
                    .path
                    .symlink_metadata()
                    .is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
        };
        match read(&self.path) {
            Err(_) if is_left_out() => Ok(None),
            read => read.map(Some).map_err(|error| self.unreadable(&error)),
        }
    }

    /// An error that names the flag and the file.
    pub(crate) fn mistake(&self, mistake: impl std::fmt::Display) -> Error {
        Error(vec![format!(
            "{} {}: {mistake}",
            self.flag,
            self.path.display()
        )])
    }

    fn unreadable(&self, error: &io::Error) -> Error {
        match error.kind() {
            io::ErrorKind::NotFound if self.is_of_directory() => {
                self.mistake("no such file: use a directory that `kelda init` wrote")
            }
            _ => self.mistake(error),
        }
    }

    fn is_of_directory(&self) -> bool {
        self.flag == "--secrets"
    }
}

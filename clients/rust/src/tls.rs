//! TLS, and the renewal of its files.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;
use tonic::transport::Endpoint;

use crate::error::Error;
use crate::text;

/// How to secure connections. It needs the feature `tls`. The default trusts the roots of the system.
///
/// A call reads the files again after 2 seconds, and at once after UNAUTHENTICATED. If they have changed, later calls and streams
/// get new connections. While a file is missing or broken, or the key does not fit the certificate, the last contents stay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// PEM file with the certificates to trust instead of the roots of the system.
    pub ca_file: Option<PathBuf>,
    /// The certificate of this client.
    pub identity: Option<Identity>,
    /// Name that the certificates of the servers must have. None: the host of each address.
    pub server_name: Option<String>,
}

/// A client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// PEM file with the chain of certificates.
    pub certificate_file: PathBuf,
    /// PEM file with the private key.
    pub key_file: PathBuf,
}

/// The last usable contents of the files.
pub(crate) struct TlsFiles {
    tls: Tls,
    current: Mutex<Current>,
}

struct Current {
    contents: Contents,
    version: u64,
    read_at: Instant,
}

/// Without `Debug`, because of the key.
#[derive(Clone, PartialEq)]
struct Contents {
    roots: Option<String>,
    chain: Option<String>,
    key: Option<String>,
}

impl Identity {
    /// The certificate and the key in these PEM files.
    pub fn new(certificate_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> Self {
        Self {
            certificate_file: certificate_file.into(),
            key_file: key_file.into(),
        }
    }
}

impl TlsFiles {
    pub(crate) fn new(tls: &Tls) -> Result<TlsFiles, Error> {
        let current = Mutex::new(Current {
            contents: Contents::read(tls)?,
            version: 0,
            read_at: Instant::now(),
        });
        Ok(TlsFiles {
            tls: tls.clone(),
            current,
        })
    }

    /// The number of changes as of at most `age` ago.
    pub(crate) fn version(&self, age: Duration) -> u64 {
        let mut current = self.current();
        if current.read_at.elapsed() >= age {
            current.read_at = Instant::now();
            // It blocks, but the files are small and local. A failure may be a replacement that is half done.
            if self.are_regular()
                && let Ok(contents) = Contents::read(&self.tls)
                && contents != current.contents
                && contents.is_usable(&self.tls)
            {
                current.contents = contents;
                current.version += 1;
            }
        }
        current.version
    }

    pub(crate) fn secure(&self, endpoint: Endpoint) -> Result<Endpoint, Error> {
        let contents = self.current().contents.clone();
        contents.secure(&self.tls, endpoint)
    }

    /// A second read of a pipe would find nothing, or wait for ever.
    fn are_regular(&self) -> bool {
        let identity = self
            .tls
            .identity
            .iter()
            .flat_map(|it| [&it.certificate_file, &it.key_file]);
        identity.chain(&self.tls.ca_file).all(|it| it.is_file())
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Contents {
    fn read(tls: &Tls) -> Result<Contents, Error> {
        let (ca_file, identity) = (tls.ca_file.as_ref(), tls.identity.as_ref());
        let roots = ca_file.map(|it| read_pem(it, "CERTIFICATE"));
        let chain = identity.map(|it| read_pem(&it.certificate_file, "CERTIFICATE"));
        let key = identity.map(|it| read_pem(&it.key_file, "PRIVATE KEY"));
        Ok(Contents {
            roots: roots.transpose()?,
            chain: chain.transpose()?,
            key: key.transpose()?,
        })
    }

    fn is_usable(&self, tls: &Tls) -> bool {
        // tonic parses the files only for an endpoint. Nothing connects to this one.
        self.secure(tls, Endpoint::from_static("https://localhost"))
            .is_ok()
    }

    #[cfg(feature = "tls")]
    fn secure(&self, tls: &Tls, endpoint: Endpoint) -> Result<Endpoint, Error> {
        use tonic::transport::ClientTlsConfig;

        let name = tls.server_name.as_deref().or(endpoint.uri().host());
        // rustls takes an IPv6 address without the brackets that a URI has.
        let name = name.unwrap_or_default().trim_matches(['[', ']']);
        let mut config = ClientTlsConfig::new().domain_name(name);
        if let Some(timeout) = endpoint.get_connect_timeout() {
            config = config.timeout(timeout);
        }
        if let (Some(chain), Some(key)) = (&self.chain, &self.key) {
            config = config.identity(crate::pem::identity(chain, key)?);
        }
        let secured = match &self.roots {
            Some(roots) => {
                let verifier = crate::verifier::ServerVerifier::new(roots);
                let verifier = verifier.ok_or_else(|| Error::Credentials {
                    detail: "the CA file has a malformed certificate, or none that is trusted for servers".to_owned(),
                })?;
                endpoint.tls_config_with_verifier(config, std::sync::Arc::new(verifier))
            }
            None => endpoint.tls_config(config.with_native_roots()),
        };
        secured.map_err(|error| Error::Credentials {
            detail: crate::error::root_cause(&error),
        })
    }

    #[cfg(not(feature = "tls"))]
    fn secure(&self, _: &Tls, _: Endpoint) -> Result<Endpoint, Error> {
        Err(Error::Credentials {
            detail: "TLS needs the feature `tls` of kelda-client".to_owned(),
        })
    }
}

/// Whether a connection has failed because the certificate of its server could not be verified.
#[cfg(feature = "tls")]
pub(crate) fn is_unverified(error: &(dyn std::error::Error + 'static)) -> bool {
    if let Some(error) = error.downcast_ref::<rustls::Error>() {
        return matches!(error, rustls::Error::InvalidCertificate(_));
    }
    // The `source` of an I/O error skips the error that it wraps.
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => error.get_ref().is_some_and(|it| is_unverified(it)),
        None => error.source().is_some_and(is_unverified),
    }
}

#[cfg(not(feature = "tls"))]
pub(crate) fn is_unverified(_: &(dyn std::error::Error + 'static)) -> bool {
    false
}

/// Requires a block with this label, so that the error names a file that was mixed up.
fn read_pem(path: &Path, label: &str) -> Result<String, Error> {
    let bytes = std::fs::read(path).map_err(|error| Error::unreadable(path, &error))?;
    #[cfg(feature = "tls")]
    if let Some(advice) = crate::pki::keystore_advice(&bytes) {
        return Err(Error::unreadable(path, &std::io::Error::other(advice)));
    }
    let pem = text::trim(&text::decode(&bytes)).to_owned();
    if !pem.contains(&format!(" {label}-----")) {
        return Err(Error::Credentials {
            detail: format!("{} has no {} in PEM", path.display(), label.to_lowercase()),
        });
    }
    Ok(pem)
}

//! TLS to a proxy in front of the nodes.

use std::path::PathBuf;
use std::time::Duration;

use tonic::transport::Endpoint;

use crate::error::Error;

/// How to secure connections. It needs the feature `tls`. The default trusts the roots of the system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// PEM file with the certificates to trust instead of the roots of the system.
    pub ca_file: Option<PathBuf>,
    /// The certificate of this client.
    pub identity: Option<Identity>,
    /// Name that the certificates of the servers must have. None: the host of each address.
    pub server_name: Option<String>,
}

/// A client certificate. Its files are read once, by [`crate::Client::connect`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// PEM file with the chain of certificates.
    pub certificate_file: PathBuf,
    /// PEM file with the private key.
    pub key_file: PathBuf,
}

impl Tls {
    #[cfg(feature = "tls")]
    pub(crate) fn secure(&self, endpoint: Endpoint, timeout: Duration) -> Result<Endpoint, Error> {
        use tonic::transport::{self, Certificate, ClientTlsConfig};

        let read = |path: &PathBuf| std::fs::read(path).map_err(|it| Error::unreadable(path, &it));
        let mut config = ClientTlsConfig::new().timeout(timeout);
        config = match &self.ca_file {
            Some(file) => config.ca_certificate(Certificate::from_pem(read(file)?)),
            None => config.with_native_roots(),
        };
        if let Some(identity) = &self.identity {
            let (certificate, key) = (read(&identity.certificate_file)?, read(&identity.key_file)?);
            config = config.identity(transport::Identity::from_pem(certificate, key));
        }
        if let Some(name) = &self.server_name {
            config = config.domain_name(name);
        }
        let secured = endpoint.tls_config(config);
        secured.map_err(|error| Error::Credentials {
            detail: crate::error::root_cause(&error),
        })
    }

    #[cfg(not(feature = "tls"))]
    pub(crate) fn secure(&self, _: Endpoint, _: Duration) -> Result<Endpoint, Error> {
        Err(Error::Credentials {
            detail: "TLS needs the feature `tls` of kelda-client".to_owned(),
        })
    }
}

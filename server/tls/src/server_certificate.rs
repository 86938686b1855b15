//! The certificate that a node shows to its clients.

use std::sync::Arc;

use rustls::sign::CertifiedKey;

use crate::{CertificateInfo, Invalid, pem, provider};

/// A chain of certificates with the key of the first.
#[derive(Clone, Debug)]
pub struct ServerCertificate {
    pub(crate) key: Arc<CertifiedKey>,
    chain: Vec<CertificateInfo>,
}

impl ServerCertificate {
    /// Reads a chain in any order, and its key. One text may have both.
    pub fn from_pem(chain: &str, key: &str) -> Result<Self, Invalid> {
        // First, or a malformed certificate would seem to be that of another key.
        CertificateInfo::of_pem(chain)?;
        let mut chain = pem::certificates(chain)?;
        let key = pem::key_of(&mut chain, key)?;
        let infos = chain.iter().map(|it| CertificateInfo::of_der(it));
        Ok(Self {
            chain: infos.collect::<Result<_, _>>()?,
            key: Arc::new(
                CertifiedKey::from_der(chain, key, &provider())
                    .map_err(|_| Invalid::Certificate)?,
            ),
        })
    }

    /// The node's own certificate.
    pub fn leaf(&self) -> &CertificateInfo {
        &self.chain[0]
    }

    /// The leaf, and then its issuers.
    pub fn chain(&self) -> &[CertificateInfo] {
        &self.chain
    }
}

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
        let mut chain = pem::certificates(chain)?;
        let key = provider()
            .key_provider
            .load_private_key(pem::private_key(key)?);
        let key = key.map_err(|_| Invalid::UnsupportedKey)?;
        let matches =
            |at: usize| CertifiedKey::new(vec![chain[at].clone()], Arc::clone(&key)).keys_match();
        let Some(leaf) = (0..chain.len()).find(|at| matches(*at).is_ok()) else {
            return Err(match matches(0) {
                Err(rustls::Error::InconsistentKeys(_)) => Invalid::Mismatch,
                _ => Invalid::Certificate,
            });
        };
        chain[..=leaf].reverse();
        let infos = chain.iter().map(|it| CertificateInfo::of_der(it));
        Ok(Self {
            chain: infos.collect::<Result<_, _>>()?,
            key: Arc::new(CertifiedKey::new(chain, key)),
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

//! The files that TLS with clients needs.

use kelda_tls::{CertificateInfo, ClientAuthorities, Invalid, Revocations, ServerCertificate, pem};

use super::{
    AuthMode, Config, Error, TlsMode,
    secrets::{self, SecretFile},
};

/// A certificate and its key.
#[derive(Clone, Debug)]
pub(crate) struct CertificateFiles {
    pub(crate) chain: SecretFile,
    pub(crate) key: SecretFile,
}

/// The revocation lists, and the CAs that they are checked against.
#[derive(Clone, Debug)]
pub(crate) struct RevocationFiles {
    lists: SecretFile,
    authorities: SecretFile,
}

/// The content of [`RevocationFiles`]; nothing if there are no lists.
pub(crate) type RevocationContent = Option<(Vec<u8>, String)>;

impl Config {
    /// Loads the files as a node does, and returns its chain and then the CAs of clients. Blocks.
    pub fn check_certificates(&self) -> Result<Vec<CertificateInfo>, Error> {
        let mut found = Vec::new();
        if let Some(files) = self.certificate_files() {
            found.extend_from_slice(files.parse(&files.read()?)?.chain());
        }
        if let Some(file) = self.client_ca_file()
            && let Some(text) = file.read_optional()?
        {
            found.extend_from_slice(file.parse_authorities(&text)?.certificates());
        }
        if let Some(files) = self.revocation_files() {
            files.parse(&files.read()?)?;
        }
        Ok(found)
    }

    pub(crate) fn revocation_files(&self) -> Option<RevocationFiles> {
        Some(RevocationFiles {
            lists: self.secret_file(
                "--tls-client-crl-file",
                &self.tls_client_crl_file,
                secrets::CLIENT_CRL,
            )?,
            authorities: self.client_ca_file()?,
        })
    }

    pub(crate) fn certificate_files(&self) -> Option<CertificateFiles> {
        let files = CertificateFiles {
            chain: self.secret_file(
                "--tls-cert-file",
                &self.tls_cert_file,
                secrets::CERTIFICATE,
            )?,
            key: self.secret_file("--tls-key-file", &self.tls_key_file, secrets::KEY)?,
        };
        (self.tls_mode() != TlsMode::Off).then_some(files)
    }

    pub(crate) fn client_ca_file(&self) -> Option<SecretFile> {
        let file = self.secret_file(
            "--tls-client-ca-file",
            &self.tls_client_ca_file,
            secrets::CLIENT_CA,
        );
        file.filter(|_| self.tls_mode() != TlsMode::Off && self.auth_mode() != AuthMode::Off)
    }
}

impl CertificateFiles {
    pub(crate) fn read(&self) -> Result<[String; 2], Error> {
        Ok([self.chain.read()?, self.key.read()?])
    }

    pub(crate) fn parse(&self, [chain, key]: &[String; 2]) -> Result<ServerCertificate, Error> {
        // By itself first, so that damaged PEM is blamed on the right file.
        pem::certificates(chain).map_err(|error| self.chain.mistake(error))?;
        ServerCertificate::from_pem(chain, key).map_err(|error| match error {
            Invalid::Certificate | Invalid::Version => self.chain.mistake(error),
            _ => self.key.mistake(error),
        })
    }
}

impl RevocationFiles {
    /// A damaged file of CAs is reported by itself, and must not hold a revocation up.
    pub(crate) fn read(&self) -> Result<RevocationContent, Error> {
        let lists = self
            .lists
            .read_optional_with(secrets::read_revocation_lists)?;
        Ok(lists.map(|it| (it, self.authorities.read().unwrap_or_default())))
    }

    pub(crate) fn parse(&self, content: &RevocationContent) -> Result<Revocations, Error> {
        let Some((lists, authorities)) = content else {
            return Ok(Revocations::default());
        };
        let authorities = pem::client_certificates(authorities).unwrap_or_default();
        Revocations::parse(lists, &authorities).map_err(|error| self.lists.mistake(error))
    }
}

impl SecretFile {
    pub(crate) fn parse_authorities(&self, text: &str) -> Result<ClientAuthorities, Error> {
        ClientAuthorities::from_pem(text).map_err(|error| self.mistake(error))
    }
}

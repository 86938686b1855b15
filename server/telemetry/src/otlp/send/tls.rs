//! TLS towards a collector. A file that cannot be used fails the export: there is no fallback to weaker settings.

use std::path::Path;

use kelda_tls::{Invalid, pem};
use kelda_types::parse::{home::from_home, text::decode};
use rustls::{ClientConfig, RootCertStore};

use crate::otlp::collector::{Collector, PemFile};

/// None of them repeats a value or the content of a file, since either may be a key.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot read the file that {0} names: {1}")]
    Unreadable(String, std::io::Error),
    #[error("the file that {0} names is not a PEM file of that kind: {1}")]
    Malformed(String, Invalid),
    #[error(
        "this system has no CA certificates: install them, or set OTEL_EXPORTER_OTLP_CERTIFICATE"
    )]
    NoRoots,
    #[error(
        "set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY, or neither"
    )]
    IncompleteIdentity,
    #[error("cannot use the certificates for the collector: {0}")]
    Unusable(#[from] rustls::Error),
}

/// Reads no file for a collector without TLS.
pub(super) fn config(collector: &Collector) -> Result<Option<ClientConfig>, Error> {
    if collector.url.scheme_str() == Some("http") {
        return Ok(None);
    }
    let builder = match &collector.certificate {
        Some(file) => {
            let (mut roots, trusted) = (RootCertStore::empty(), read(file, pem::certificates)?);
            // `trusting` would skip a malformed one.
            trusted.iter().try_for_each(|it| roots.add(it.clone()))?;
            kelda_outbound::trusting(RootCertStore::empty(), trusted)
                .ok_or_else(|| Error::Malformed(file.variable.clone(), Invalid::Certificate))?
        }
        None => kelda_outbound::trusting(kelda_outbound::system_roots(), Vec::new())
            .ok_or(Error::NoRoots)?,
    };
    let config = match (&collector.client_certificate, &collector.client_key) {
        (Some(chain), Some(key)) => {
            let mut chain = read(chain, pem::client_certificates)?;
            let key = read(key, |text| pem::key_of(&mut chain, text))?;
            builder.with_client_auth_cert(chain, key)?
        }
        (None, None) => builder.with_no_client_auth(),
        _ => return Err(Error::IncompleteIdentity),
    };
    Ok(Some(config))
}

fn read<T>(file: &PemFile, parse: impl FnOnce(&str) -> Result<T, Invalid>) -> Result<T, Error> {
    let unreadable = |error| Error::Unreadable(file.variable.clone(), error);
    // A file that exists under the very name is the one.
    let meant = from_home(&file.path).filter(|_| !Path::new(&file.path).exists());
    let bytes = std::fs::read(meant.unwrap_or_else(|| (&file.path).into())).map_err(unreadable)?;
    if let Some(advice) = pem::keystore_advice(&bytes) {
        return Err(unreadable(std::io::Error::other(advice)));
    }
    parse(&decode(&bytes)).map_err(|error| Error::Malformed(file.variable.clone(), error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_may_be_named_from_the_home_directory() {
        let home = std::env::home_dir().unwrap().canonicalize().unwrap();
        let to_root = "../".repeat(home.components().count());
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "content").unwrap();
        let named = PemFile {
            variable: "OTEL_EXPORTER_OTLP_CERTIFICATE".to_owned(),
            path: format!("$HOME/{to_root}{}", file.path().display()),
        };
        assert_eq!(read(&named, |it| Ok(it.to_owned())).unwrap(), "content");
    }
}

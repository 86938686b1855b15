//! The CA of a secrets directory, and the certificates in files.

use std::{path::Path, time::Duration};

use kelda_server::{
    config::secrets::{CA, CA_KEY},
    telemetry::clock::now_ms,
};
use kelda_tls::{Authority, CertificateInfo, IssueError, Issued};
use rustls::{
    RootCertStore, client::verify_server_cert_signed_by_trust_anchor, pki_types::UnixTime,
    server::ParsedCertificate,
};

use super::Directory;
use crate::{
    client::tls,
    failure::Failure,
    files,
    parse::{duration::duration, time},
};

pub(super) fn load(directory: &Directory) -> Result<Authority, Failure> {
    let key = files::read(&directory.file(CA_KEY)).map_err(|failure| {
        Failure::failed(format!(
            "{failure}: run this where the key of the CA is kept"
        ))
    })?;
    Authority::load(&files::read(&directory.file(CA))?, &key)
        .map_err(|error| Failure::from(error).context(format!("{CA} and {CA_KEY}")))
}

/// When a new certificate expires, which is no later than its CA does.
pub(super) fn expiry(issued: &Issued) -> Result<String, Failure> {
    Ok(time::written(first(&issued.certificate)?.expire_time_ms))
}

/// The first certificate of a PEM text.
pub(super) fn first(pem: &str) -> Result<CertificateInfo, Failure> {
    let all = CertificateInfo::of_pem(pem).map_err(|error| Failure::failed(error.to_string()))?;
    all.into_iter()
        .next()
        .ok_or_else(|| Failure::failed("it has no certificate"))
}

/// Whether a CA in `ca_file` has issued the server certificate in `file`, which may have expired since.
pub(crate) fn has_issued(ca_file: &Path, file: &Path) -> Result<bool, Failure> {
    let (mut roots, chain) = (RootCertStore::empty(), tls::certificates(file)?);
    roots.add_parsable_certificates(tls::certificates(ca_file)?);
    let own = first(&files::read(file)?)?;
    let valid_at_ms = now_ms().max(own.start_time_ms).min(own.expire_time_ms);
    let valid_at = UnixTime::since_unix_epoch(Duration::from_millis(valid_at_ms.unsigned_abs()));
    let algorithms = kelda_tls::provider().signature_verification_algorithms.all;
    Ok(chain.split_first().is_some_and(|(own, intermediates)| {
        ParsedCertificate::try_from(own)
            .and_then(|own| {
                verify_server_cert_signed_by_trust_anchor(
                    &own,
                    &roots,
                    intermediates,
                    valid_at,
                    algorithms,
                )
            })
            .is_ok()
    }))
}

/// Reads `--valid-for`.
pub(super) fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = Some(duration(text)?).filter(|it| it.as_secs() > 0);
    lifetime.ok_or_else(|| "must be at least 1s".to_owned())
}

impl From<IssueError> for Failure {
    fn from(error: IssueError) -> Self {
        Self::failed(error.to_string())
    }
}

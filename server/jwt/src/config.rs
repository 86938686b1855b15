//! The issuers that a node trusts.

use std::{net::IpAddr, path::PathBuf};

use http::Uri;
use kelda_outbound::Proxies;

/// Where Kubernetes mounts a pod's `token` and the cluster's `ca.crt`.
pub const ACCOUNT_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Leaves half of a principal's name for the subject.
const ISSUER_BYTES_MAX: usize = 250;

/// Settings of a [`Verifier`](crate::Verifier).
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// URLs. Principals have these spellings, while tokens must have those of the discovery documents.
    pub oidc_issuers: Vec<String>,
    /// The value that their tokens must have in `aud`, or several plain names with commas between them.
    pub oidc_audience: String,
    /// The claim that lists groups. Dots lead into nested objects.
    pub oidc_groups_claim: String,
    /// CAs of the issuers' HTTPS servers, beside those of the system.
    pub oidc_ca_file: Option<PathBuf>,
    /// They apply to the issuers with `https`.
    pub proxies: Proxies,
    /// None: service accounts are not accepted.
    pub kubernetes: Option<Kubernetes>,
    /// The data directory, where keys outlast a restart.
    pub cache_dir: Option<PathBuf>,
}

/// The Kubernetes cluster that the node runs in.
#[derive(Clone, Debug)]
pub struct Kubernetes {
    /// The value that tokens must have in `aud`.
    pub audience: String,
    /// Usually [`ACCOUNT_DIR`].
    pub account_dir: PathBuf,
    /// Usually [`api_server_of_pod`].
    pub api_server: String,
}

/// A setting that no token could pass with.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The URL is not repeated, since it may hold a password.
    #[error(
        "--oidc-issuer must be an https:// URL of at most {ISSUER_BYTES_MAX} bytes without user, query or fragment; http:// works only on loopback"
    )]
    Issuer,
    #[error("{flag} must name the audience that tokens are issued for")]
    Audience { flag: &'static str },
    #[error("--oidc-ca-file: {problem}")]
    CaFile { problem: String },
    #[error("--kubernetes-auth needs a pod with automountServiceAccountToken: {problem}")]
    Account { problem: String },
    #[error(
        "--kubernetes-auth needs the API server's address in KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT"
    )]
    ApiServer,
}

/// The URL of the API server, from the variables that every pod has. Empty outside a pod.
pub fn api_server_of_pod() -> String {
    let variable = |name| std::env::var(name).ok().filter(|it| !it.is_empty());
    let host = variable("KUBERNETES_SERVICE_HOST");
    match host.zip(variable("KUBERNETES_SERVICE_PORT")) {
        Some((host, port)) if host.contains(':') => format!("https://[{host}]:{port}"),
        Some((host, port)) => format!("https://{host}:{port}"),
        None => String::new(),
    }
}

/// Refuses an issuer whose keys could be replaced on their way.
pub fn check_issuer(issuer: &str) -> Result<(), ConfigError> {
    let is_plain_url = issuer.len() <= ISSUER_BYTES_MAX && !issuer.contains(['?', '#']);
    match protected_url(issuer) {
        Some(_) if is_plain_url => Ok(()),
        _ => Err(ConfigError::Issuer),
    }
}

/// The URL, if it is reached with TLS or on this machine.
pub(crate) fn protected_url(text: &str) -> Option<Uri> {
    let url: Uri = text.parse().ok()?;
    let authority = url.authority().filter(|it| !it.as_str().contains('@'))?;
    let host = authority.host().trim_matches(['[', ']']);
    let is_protected = match url.scheme_str()? {
        "https" => !host.is_empty(),
        "http" => {
            host.eq_ignore_ascii_case("localhost")
                || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
        }
        _ => false,
    };
    is_protected.then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_needs_https_except_on_loopback() {
        for (issuer, is_valid) in [
            ("https://id.example/realms/a", true),
            ("https://id.example:8443/", true),
            ("http://localhost:8080", true),
            ("HTTP://LocalHost:8080", true),
            ("http://127.0.0.2", true),
            ("http://[::1]:8080", true),
            ("http://id.example", false),
            ("http://192.0.2.1", false),
            ("http://localhost.id.example", false),
            ("https://user:password@id.example", false),
            ("https://id.example?a", false),
            ("https://id.example/#a", false),
            ("ftp://localhost", false),
            ("id.example", false),
            ("", false),
        ] {
            assert_eq!(check_issuer(issuer).is_ok(), is_valid, "{issuer}");
        }
    }
}

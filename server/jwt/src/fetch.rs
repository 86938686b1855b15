//! Downloads key sets. Redirects are not followed. Files are read for each download, since Kubernetes replaces them.

use std::{
    error::Error as StdError,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use kelda_outbound::{Connector, Proxies, ProxyError};
use kelda_tls::{Fault, pem};
use kelda_types::access::is_same_issuer;
use rustls::{RootCertStore, pki_types::CertificateDer};
use serde::Deserialize;
use serde_json::Value;

use crate::{config::protected_url, keys::ISSUER_MEMBER};

const TIMEOUT: Duration = Duration::from_secs(10);
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

/// Where an issuer's keys are.
pub(crate) enum Source {
    /// At the address in its discovery document.
    Discovery {
        issuer: String,
        system_roots: RootCertStore,
        ca_file: Option<PathBuf>,
        proxies: Proxies,
    },
    /// At a fixed path of the API server. Discovery could name another host, which must not see the pod's token.
    /// Its address is valid only in the cluster, so it takes no proxy.
    ApiServer { url: Uri, account_dir: PathBuf },
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("cannot read {}: {source}", path.display())]
    File {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("{} holds no {expected}", path.display())]
    Content {
        path: PathBuf,
        expected: &'static str,
    },
    #[error("cannot read {}: {advice}", path.display())]
    Keystore { path: PathBuf, advice: &'static str },
    #[error("the certificate of {url} {fault}")]
    Certificate { url: String, fault: Fault },
    #[error("cannot get {url}: {cause}")]
    Transport { url: String, cause: String },
    #[error("{url} answers {status}")]
    Status { url: String, status: StatusCode },
    #[error("{url} answers with a Content-Encoding, although the request allows none")]
    Encoded { url: String },
    #[error("no answer within {TIMEOUT:?}{via}")]
    Timeout { via: String },
    #[error("the discovery document is not JSON with issuer and jwks_uri")]
    NoDiscovery,
    #[error("the provider calls itself \"{0:.250}\": --oidc-issuer must be that URL")]
    OtherIssuer(String),
    #[error("jwks_uri is not an https:// URL")]
    Unprotected,
    #[error("the answer is not a JWK set")]
    NoKeySet,
}

struct Session {
    client: Client<Connector, Empty<Bytes>>,
    connector: Connector,
    authorization: Option<HeaderValue>,
}

impl Source {
    /// Reads the files that a download needs.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.session().map(drop)
    }

    pub(crate) async fn download(self: &Arc<Self>) -> Result<Bytes, Error> {
        let download = async {
            let source = self.clone();
            let session = tokio::task::spawn_blocking(move || source.session());
            // The task is lost only when the runtime stops.
            let session = session.await.map_err(|_| self.timed_out())??;
            match &**self {
                Self::ApiServer { url, .. } => session.get(url).await,
                Self::Discovery { issuer, .. } => {
                    let base = issuer.trim_end_matches('/');
                    let url = protected_url(&format!("{base}/.well-known/openid-configuration"));
                    let document = session.get(&url.ok_or(Error::Unprotected)?).await?;
                    let (spelled, url) = discover(issuer, &document)?;
                    with_issuer(&session.get(&url).await?, spelled)
                }
            }
        };
        let downloaded = tokio::time::timeout(TIMEOUT, download).await;
        downloaded.unwrap_or_else(|_| Err(self.timed_out()))
    }

    fn timed_out(&self) -> Error {
        let via = match self {
            Self::Discovery {
                issuer, proxies, ..
            } => protected_url(issuer).map(|url| proxies.via(&url)),
            Self::ApiServer { .. } => None,
        };
        let via = via.unwrap_or_default();
        Error::Timeout { via }
    }

    fn session(&self) -> Result<Session, Error> {
        match self {
            Self::Discovery {
                system_roots,
                ca_file,
                proxies,
                ..
            } => {
                let trusted = ca_file.as_deref().map(read_certificates).transpose()?;
                Ok(Session::new(
                    system_roots.clone(),
                    trusted.unwrap_or_default(),
                    proxies,
                    None,
                ))
            }
            Self::ApiServer { account_dir, .. } => {
                let bearer = |token: &str| HeaderValue::try_from(format!("Bearer {token}")).ok();
                let mut authorization = read_pod_token(account_dir, bearer)?;
                authorization.set_sensitive(true);
                let trusted = read_certificates(&account_dir.join("ca.crt"))?;
                Ok(Session::new(
                    RootCertStore::empty(),
                    trusted,
                    &Proxies::default(),
                    Some(authorization),
                ))
            }
        }
    }
}

impl Session {
    fn new(
        roots: RootCertStore,
        trusted: Vec<CertificateDer<'static>>,
        proxies: &Proxies,
        authorization: Option<HeaderValue>,
    ) -> Self {
        // Without any CA, only an issuer on loopback works.
        let tls = kelda_outbound::trusting(roots, trusted).map(|it| it.with_no_client_auth());
        let connector = Connector::new(tls, proxies);
        Self {
            client: Client::builder(TokioExecutor::new()).build(connector.clone()),
            connector,
            authorization,
        }
    }

    async fn get(&self, url: &Uri) -> Result<Bytes, Error> {
        let mut request = Request::get(url)
            .header(header::ACCEPT, "application/json, application/jwk-set+json")
            .header(header::ACCEPT_ENCODING, "identity")
            .header(header::USER_AGENT, "kelda");
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let via = &self.connector.via(url);
        let request = request
            .body(Empty::new())
            .map_err(|it| failed(url, via, &it))?;
        let response = self.client.request(request).await;
        let response = response.map_err(|it| failed(url, via, &it))?;
        if response.status() != StatusCode::OK {
            let (url, status) = (url.to_string(), response.status());
            return Err(Error::Status { url, status });
        }
        let encoding = response.headers().get(header::CONTENT_ENCODING);
        // Some servers write a character set there, so the header alone is no reason to refuse.
        let is_encoded = encoding.is_some();
        let body = Limited::new(response.into_body(), DOCUMENT_BYTES_MAX);
        let body = body.collect().await.map_err(|it| failed(url, via, &*it))?;
        let body = body.to_bytes();
        if is_encoded && !body.trim_ascii_start().starts_with(b"{") {
            return Err(Error::Encoded {
                url: url.to_string(),
            });
        }
        Ok(body)
    }
}

/// Only the innermost error says what happened.
fn failed(url: &Uri, via: &str, mut error: &(dyn StdError + 'static)) -> Error {
    if let Some(fault) = Fault::within(error) {
        let url = format!("{url}{via}");
        return Error::Certificate { url, fault };
    }
    while let Some(source) = error.source() {
        error = source;
    }
    let via = if error.is::<ProxyError>() { "" } else { via };
    let (url, cause) = (format!("{url}{via}"), error.to_string());
    Error::Transport { url, cause }
}

/// The issuer as it spells itself, and the address of its keys.
fn discover(issuer: &str, discovery: &[u8]) -> Result<(String, Uri), Error> {
    #[derive(Deserialize)]
    struct Discovery {
        issuer: String,
        jwks_uri: String,
    }
    let found: Discovery = serde_json::from_slice(discovery).map_err(|_| Error::NoDiscovery)?;
    if !is_same_issuer(&found.issuer, issuer) {
        return Err(Error::OtherIssuer(found.issuer.escape_debug().collect()));
    }
    // A remote issuer must not send the node to a plain port of its own machine.
    let is_plain = |url: &Uri| url.scheme_str() == Some("http");
    let is_local = protected_url(issuer).is_some_and(|it| is_plain(&it));
    let url = protected_url(&found.jwks_uri).filter(|url| is_local || !is_plain(url));
    Ok((found.issuer, url.ok_or(Error::Unprotected)?))
}

fn with_issuer(key_set: &[u8], issuer: String) -> Result<Bytes, Error> {
    let Ok(Value::Object(mut members)) = serde_json::from_slice(key_set) else {
        return Err(Error::NoKeySet);
    };
    members.insert(ISSUER_MEMBER.to_owned(), issuer.into());
    Ok(Value::Object(members).to_string().into())
}

pub(crate) fn read_pod_token<T>(
    account_dir: &Path,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, Error> {
    read(&account_dir.join("token"), "JWT", parse)
}

fn read_certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let parse = |text: &str| pem::certificates(text).ok();
    read(path, "certificate in PEM format", parse)
}

fn read<T>(
    path: &Path,
    expected: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, Error> {
    let path = path.to_owned();
    let bytes = match std::fs::read(&path) {
        Ok(bytes) => bytes,
        Err(source) => return Err(Error::File { path, source }),
    };
    if let Some(advice) = pem::keystore_advice(&bytes) {
        return Err(Error::Keystore { path, advice });
    }
    // The content is ASCII, so this drops a byte order mark and undoes UTF-16.
    let text = String::from_utf8_lossy(&bytes).replace(['\u{feff}', '\u{fffd}', '\0'], "");
    parse(text.trim()).ok_or(Error::Content { path, expected })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discovery_must_name_its_issuer_and_a_protected_key_set() {
        let (remote, local) = ("https://id.example", "http://localhost");
        for (issuer, named, keys, is_valid) in [
            (remote, remote, "https://keys.example/?tenant=a", true),
            (local, local, local, true),
            (remote, "https://ID.example:443/", remote, true),
            (remote, "https://id.example/a", remote, false),
            (remote, "https://id.example:444", remote, false),
            (remote, remote, "http://id.example", false),
            (remote, remote, local, false),
            (local, local, "http://id.example", false),
        ] {
            let document = serde_json::json!({"issuer": named, "jwks_uri": keys}).to_string();
            let url = discover(issuer, document.as_bytes());
            assert_eq!(url.is_ok(), is_valid, "{issuer}: {document}");
        }
    }
}

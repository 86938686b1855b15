//! TLS for pages, and the cause and cure of a failed handshake.

use std::{error::Error as StdError, io, iter, path::Path, sync::Arc};

use kelda_client::Tls;
use kelda_tls::{ServerVerifier, pem};
use rustls::{
    AlertDescription as Alert, CertificateError, ClientConfig, Error, RootCertStore,
    client::WebPkiServerVerifier,
    pki_types::{CertificateDer, ServerName},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{failure::Failure, files, page};

/// Reads the files. An error names the one that is wrong.
pub(super) fn config(tls: &Tls) -> Result<ClientConfig, Failure> {
    let builder = ClientConfig::builder_with_provider(kelda_tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has cipher suites for them")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier(tls.ca_file.as_deref())?));
    let Some(identity) = &tls.identity else {
        return Ok(builder.with_no_client_auth());
    };
    let (certificate_file, key_file) = (&identity.certificate_file, &identity.key_file);
    let key = pem::private_key(&files::read(key_file)?)
        .map_err(|error| Failure::failed(error.to_string()).context(key_file.display()))?;
    builder
        .with_client_auth_cert(certificates(certificate_file)?, key)
        .map_err(|error| {
            let (key, certificate) = (key_file.display(), certificate_file.display());
            Failure::failed(format!(
                "the key {key} cannot be used with the certificate {certificate}: {error}"
            ))
        })
}

/// Trusts the CAs of a file, otherwise those of the system.
fn verifier(ca_file: Option<&Path>) -> Result<ServerVerifier, Failure> {
    let trusted = match ca_file {
        Some(file) => certificates(file)?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let inner =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), kelda_tls::provider()).build();
    let inner = inner.map_err(|_| {
        Failure::failed("there is no CA to trust: give --ca-file with the cluster's ca.crt")
    })?;
    Ok(ServerVerifier { trusted, inner })
}

pub(crate) fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Failure> {
    pem::certificates(&files::read(file)?)
        .map_err(|error| Failure::failed(error.to_string()).context(file.display()))
}

/// Shakes hands on a connection to `server`.
pub(crate) async fn secure(
    stream: TcpStream,
    server: &str,
    tls: &Tls,
) -> Result<TlsStream<TcpStream>, Failure> {
    let host = tls.server_name.clone().unwrap_or(page::host(server)?);
    let name = ServerName::try_from(host.clone()).map_err(|_| {
        Failure::usage(format!(
            "no certificate can have the name {host}: correct --server or --tls-server-name"
        ))
    })?;
    let connector = TlsConnector::from(Arc::new(config(tls)?));
    Box::pin(connector.connect(name, stream))
        .await
        .map_err(|error| explain(server, &error))
}

/// Finds out whether `server` and this command accept each other. Returns the server's certificates.
pub(crate) async fn probe(
    server: &str,
    tls: &Tls,
) -> Result<Vec<CertificateDer<'static>>, Failure> {
    const REQUEST: &[u8] =
        b"GET /health/live HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let mut stream = secure(page::connect(server).await?, server, tls).await?;
    // With TLS 1.3 the refusal of a client certificate follows the handshake. A failed write must not hide it.
    let _ = stream.write_all(REQUEST).await.and(stream.flush().await);
    stream
        .read_u8()
        .await
        .map_err(|error| explain(server, &error))?;
    Ok(stream
        .get_ref()
        .1
        .peer_certificates()
        .unwrap_or_default()
        .to_vec())
}

/// The failure for an error of a connection. It is `Unreachable` unless another attempt would fail in the same way.
pub(crate) fn explain(server: &str, error: &(dyn StdError + 'static)) -> Failure {
    let mut causes = iter::successors(Some(error), |&it| it.source());
    let cause = causes.find_map(|it| {
        it.downcast_ref::<io::Error>()?
            .get_ref()?
            .downcast_ref::<Error>()
    });
    Failure::failed(match cause {
        Some(Error::InvalidCertificate(error)) => {
            format!("the certificate of {server} {}", fault(error))
        }
        Some(Error::InvalidMessage(_)) => format!(
            "{server} does not speak TLS: start the node with --secrets, or use --context none and neither --ca-file nor https://"
        ),
        Some(Error::AlertReceived(Alert::CertificateExpired)) => format!(
            "{server} refuses the client certificate, which has expired or is not valid yet: issue a new one with kelda secrets client-cert"
        ),
        Some(Error::AlertReceived(Alert::CertificateRevoked)) => {
            format!("{server} refuses the client certificate, which was revoked: get a new one")
        }
        Some(Error::AlertReceived(
            alert @ (Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::DecryptError
            | Alert::UnsupportedCertificate
            | Alert::CertificateUnknown),
        )) => format!(
            "{server} refuses the client certificate ({alert:?}): use one that a CA in the node's client-ca.crt has issued for a client"
        ),
        _ => return page::unreachable(server, error),
    })
}

fn fault(error: &CertificateError) -> String {
    use CertificateError as Fault;
    match error {
        Fault::UnknownIssuer | Fault::BadSignature => {
            "is from an unknown CA: give --ca-file with the ca.crt of that cluster".to_owned()
        }
        Fault::NotValidForNameContext { expected, .. } => {
            let name = expected.to_str();
            format!(
                "is not valid for the name {name}: add it with kelda secrets renew DIR --host {name}, or give one of its names with --tls-server-name"
            )
        }
        Fault::Expired | Fault::ExpiredContext { .. } => {
            "has expired: replace it, as with kelda secrets renew DIR, or correct this machine's clock".to_owned()
        }
        Fault::NotValidYet | Fault::NotValidYetContext { .. } => {
            "is not valid yet: correct the clock of this machine, or of the one that issued it".to_owned()
        }
        other => format!("is not valid ({other}): give the node a server certificate that a CA has issued"),
    }
}

//! TLS for pages, and the cause and cure of a failed handshake.

use std::{error::Error as StdError, path::Path, sync::Arc};

use kelda_client::{Identity, Tls};
use kelda_tls::{Fault, Invalid, Refused, ServerVerifier, pem, tls_error};
use rustls::{
    AlertDescription as Alert, CertificateError, ClientConfig, Error, RootCertStore,
    client::WebPkiServerVerifier,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::{failure::Failure, files, page};

/// Reads the files. An error names the one that is wrong.
pub(crate) fn config(tls: &Tls) -> Result<ClientConfig, Failure> {
    let builder = ClientConfig::builder_with_provider(kelda_tls::provider())
        .with_safe_default_protocol_versions()
        .expect("the provider has cipher suites for them")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier(tls.ca_file.as_deref())?));
    let Some(identity) = &tls.identity else {
        return Ok(builder.with_no_client_auth());
    };
    let (chain, key) = own(identity)?;
    builder.with_client_auth_cert(chain, key).map_err(|error| {
        let fault = Fault::within(&error).unwrap_or(Fault::Malformed);
        Failure::failed(format!("the certificate {fault}"))
            .context(identity.certificate_file.display())
    })
}

/// The client certificate with its intermediates, and its key.
fn own(
    identity: &Identity,
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), Failure> {
    let (certificate, key) = (
        identity.certificate_file.display(),
        identity.key_file.display(),
    );
    let invalid = |error: Invalid| Failure::failed(error.to_string());
    let mut chain = pem::client_certificates(&files::read(&identity.certificate_file)?)
        .map_err(|error| invalid(error).context(&certificate))?;
    match pem::key_of(&mut chain, &files::read(&identity.key_file)?) {
        Ok(private) => Ok((chain, private)),
        Err(error @ Invalid::Version) => Err(invalid(error).context(certificate)),
        Err(error @ Invalid::Mismatch) => Err(Failure::failed(format!(
            "the key {key} cannot be used with the certificate {certificate}: {error}"
        ))),
        Err(error) => Err(invalid(error).context(key)),
    }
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
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        Failure::usage(format!(
            "no certificate can have the name {host}: correct --server or --tls-server-name"
        ))
    })?;
    let connector = TlsConnector::from(Arc::new(config(tls)?));
    Box::pin(connector.connect(name, stream))
        .await
        .map_err(|error| explain(server, Some(tls), &error))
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
        .map_err(|error| explain(server, Some(tls), &error))?;
    Ok(stream
        .get_ref()
        .1
        .peer_certificates()
        .unwrap_or_default()
        .to_vec())
}

/// The failure for an error of a connection. It is `Unreachable` unless another attempt would fail in the same way.
pub(crate) fn explain(
    server: &str,
    tls: Option<&Tls>,
    error: &(dyn StdError + 'static),
) -> Failure {
    Failure::failed(match tls_error(error) {
        Some(Error::InvalidCertificate(error)) => {
            format!("the certificate of {server} {}", fault(error))
        }
        Some(Error::InvalidMessage(_)) => format!(
            "{server} does not speak TLS: start the node with --secrets, or use --context none and neither --ca-file nor https://"
        ),
        Some(Error::AlertReceived(alert)) => match refusal(*alert, tls) {
            Some(refusal) => format!("{server} refuses the client certificate{refusal}"),
            None => return page::unreachable(server, error),
        },
        _ => return page::unreachable(server, error),
    })
}

/// The names of the command's own certificate, and the cause of an alert about it.
fn refusal(alert: Alert, tls: Option<&Tls>) -> Option<String> {
    let fault = Fault::of_alert(alert)?;
    let chain = tls.and_then(|it| own(it.identity.as_ref()?).ok());
    // The node's CA often signs for clients too.
    let trusted = tls.and_then(|it| certificates(it.ca_file.as_deref()?).ok());
    let chain = chain.map(|it| it.0).unwrap_or_default();
    let refused = Refused::new(fault, &chain, &trusted.unwrap_or_default());
    let cause = match refused.fault {
        // These alerts have several causes, and only the node has its CAs.
        Fault::Signature => "its CA is unknown to the node, or has a P-521 key or an RSA key of less than 2048 bits: use one that a CA in the node's client-ca.crt has issued; the node's log has the cause".to_owned(),
        Fault::Malformed => "it breaks a rule of its CA, such as name constraints, or has an unknown critical extension: the node's log has the cause".to_owned(),
        Fault::UnknownIssuer | Fault::UnknownRoot => format!("{refused}; the node trusts the CAs in its client-ca.crt"),
        Fault::Expired => format!("{refused}; kelda secrets client-cert issues one"),
        _ => refused.to_string(),
    };
    let Refused {
        subject, issuer, ..
    } = refused;
    Some(format!(" \"{subject}\" from \"{issuer}\": {cause}"))
}

fn fault(error: &CertificateError) -> String {
    match (Fault::of(error), error) {
        (Fault::UnknownIssuer | Fault::Signature, _) => {
            "is from an unknown CA: give --ca-file with the ca.crt of that cluster, or append the missing intermediates to the node's certificate".to_owned()
        }
        (_, CertificateError::NotValidForNameContext { expected, .. }) => {
            let name = expected.to_str();
            format!(
                "is not valid for the name {name}: add it with kelda secrets renew DIR --host {name}, or give one of its names with --tls-server-name"
            )
        }
        (Fault::Expired, _) => {
            "has expired: replace it, as with kelda secrets renew DIR, or correct this machine's clock".to_owned()
        }
        (other, _) => other.to_string(),
    }
}

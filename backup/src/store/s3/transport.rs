//! Sends one request once, reports its progress, and reads the whole response. It follows no redirect.

use std::{
    convert::Infallible,
    error::Error,
    io,
    path::Path,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response, header::ETAG};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper_util::{client::legacy::Client, rt::TokioExecutor};
use kelda_outbound::{Connector, Proxies, ProxyError};
use rustls::{
    ClientConfig, InvalidMessage, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};

use super::{
    fault::{Fault, Kind},
    retry::Attempt,
};

/// Each buffer on the way out takes about so much. Larger ones would make a slow upload look silent while they drain.
const CHUNK_BYTES: usize = 32 << 10;
/// An error may be longer than the object that was asked for.
const ERROR_BYTES_MAX: u64 = 64 << 10;
/// S3 closes idle connections soon after.
const IDLE_MAX: Duration = Duration::from_secs(15);

pub(in crate::store) struct Transport {
    connector: Connector,
    pooled: Client<Connector, Upload>,
    /// For repeats: a gateway that has forgotten one idle connection has probably forgotten all.
    unpooled: Client<Connector, Upload>,
    /// Why no certificate is trusted. That matters only for `https`.
    no_roots: Option<String>,
}

/// On a request: the caller can use the start of an object that breaks off. On a response: the body is only that start.
#[derive(Clone)]
pub(super) struct Partial;

struct Upload {
    rest: Bytes,
    attempt: Attempt,
}

impl Transport {
    /// Trusts the certificates in the bundle, or otherwise those of `SSL_CERT_FILE` or the system.
    pub(in crate::store) fn new(ca_bundle: Option<&Path>, proxies: &Proxies) -> Self {
        let (tls, no_roots) = match tls(ca_bundle) {
            Ok(tls) => (Some(tls), None),
            Err(why) => (None, Some(why)),
        };
        let connector = Connector::new(tls, proxies);
        let mut clients = Client::builder(TokioExecutor::new());
        clients
            .http1_max_buf_size(2 * CHUNK_BYTES)
            .pool_idle_timeout(IDLE_MAX);
        Self {
            pooled: clients.build(connector.clone()),
            unpooled: clients.pool_max_idle_per_host(0).build(connector.clone()),
            connector,
            no_roots,
        }
    }

    /// Returns only a success, with at most `bytes_max` in its body.
    pub(in crate::store) async fn send(
        &self,
        mut request: Request<Bytes>,
        bytes_max: u64,
        attempt: &Attempt,
    ) -> Result<Response<Bytes>, Fault> {
        if let (Some(why), Some("https")) = (&self.no_roots, request.uri().scheme_str()) {
            return Err(Fault::new(Kind::Unsent, why));
        }
        let url = request.uri().clone();
        let via = self.connector.via(&url);
        let server = url.authority().map_or("", |it| it.as_str());
        attempt.calls(&format!("{server}{via}"));
        self.connector.authorize(&url, request.headers_mut());
        let client = if attempt.is_repeat {
            &self.unpooled
        } else {
            &self.pooled
        };
        let takes_partial = request.extensions().get::<Partial>().is_some();
        let sent = client.request(request.map(|rest| Upload {
            rest,
            attempt: attempt.clone(),
        }));
        let (mut head, mut body) = sent.await.map_err(|it| broken(&it, &via))?.into_parts();
        // An error with status 200 has no tag.
        let is_object = head.status.is_success() && head.headers.contains_key(ETAG);
        attempt.moved();
        let limit = bytes_max.max(ERROR_BYTES_MAX);
        let announced = body.size_hint().lower();
        let mut bytes = Vec::with_capacity(if announced <= limit {
            announced as usize
        } else {
            0
        });
        while announced.max(bytes.len() as u64) <= limit
            && let Some(frame) = body.frame().await
        {
            let is_midway = (1..announced).contains(&(bytes.len() as u64));
            if frame.is_err() && takes_partial && is_object && is_midway {
                head.extensions.insert(Partial);
                break;
            }
            let frame = frame.map_err(|it| broken(&it, &via))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            attempt.moved();
        }
        let is_too_large = announced.max(bytes.len() as u64) > bytes_max;
        let response = Response::from_parts(head, Bytes::from(bytes));
        match Fault::of(&response) {
            Some(mut fault) => {
                // Only a proxy that reads the request can have made the response.
                if self.connector.is_forwarded(&url) {
                    fault.text += &via;
                }
                Err(fault)
            }
            None if is_too_large => Err(Fault::new(Kind::TooLarge, "the response is too large")),
            None => Ok(response),
        }
    }
}

fn tls(ca_bundle: Option<&Path>) -> Result<ClientConfig, String> {
    let trusted: Vec<CertificateDer<'static>> = match ca_bundle {
        Some(path) => CertificateDer::pem_file_iter(path)
            .and_then(Iterator::collect)
            .map_err(|error| format!("cannot read AWS_CA_BUNDLE {}: {error}", path.display()))?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let tls = kelda_outbound::trusting(RootCertStore::empty(), trusted);
    let tls = tls.ok_or_else(|| match ca_bundle {
        Some(path) => format!("AWS_CA_BUNDLE {} has no certificate in PEM", path.display()),
        None => "no root certificates: install ca-certificates, or set SSL_CERT_FILE or AWS_CA_BUNDLE to a file that has some".to_owned(),
    })?;
    Ok(tls.with_no_client_auth())
}

/// The innermost error says what is wrong, such as a refused connection.
fn broken(mut error: &(dyn Error + 'static), via: &str) -> Fault {
    loop {
        // The source of an I/O error skips the error that it wraps.
        let wrapped = error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        match (wrapped, error.source()) {
            (Some(inner), _) => error = inner,
            (None, Some(source)) => error = source,
            (None, None) => break,
        }
    }
    if let Some(error) = error.downcast_ref::<ProxyError>() {
        return match error.is_refusal {
            true => Fault::new(Kind::Unsent, error),
            false => Fault::passing(error),
        };
    }
    let advice = match error.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidCertificate(_)) => {
            "AWS_CA_BUNDLE or SSL_CERT_FILE must have a valid certificate for this host, or its CA"
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the server does not speak TLS, so its endpoint may need http://"
        }
        Some(rustls::Error::PeerIncompatible(_)) => "the server must support TLS 1.2 or 1.3",
        _ => return Fault::passing(format!("{error}{via}")),
    };
    Fault::new(Kind::Unsent, format!("{error}{via}: {advice}"))
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.attempt.moved();
        let length = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

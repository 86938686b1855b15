//! Sends the requests of `object_store`, also those for tokens. It gets only successes, and has the fault as the cause of its error.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Extensions, Method, Request, Response, Uri};
use http_body_util::BodyExt as _;
use kelda_outbound::Proxies;
use object_store::{
    ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    },
};

use crate::store::s3::{self, Fault, Kind, retry::Retry, transport::Transport};

/// A page has 1,000 keys of at most 1 KiB.
const DOCUMENT_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone)]
pub(super) struct Connector {
    transport: Arc<Transport>,
    retry: Retry,
    /// The metadata server of Google that the user has named.
    metadata_host: Option<String>,
}

/// Marks a request to the store. `object_store` cannot mark a deletion.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Expected {
    Object { bytes_max: u64 },
    Listing,
    Receipt,
}

/// That of a listing.
#[derive(Clone)]
pub(super) struct Body(pub(super) Bytes);

impl Expected {
    pub(super) fn extensions(self) -> Extensions {
        let mut extensions = Extensions::new();
        extensions.insert(self);
        extensions
    }
}

impl Connector {
    pub(super) fn new(timeout: Duration, proxies: &Proxies) -> Self {
        let attempts_max = u32::MAX;
        Self {
            transport: Arc::new(Transport::new(None, proxies)),
            retry: Retry {
                timeout,
                attempts_max,
            },
            metadata_host: None,
        }
    }

    pub(super) fn with_metadata_host(self, metadata_host: Option<String>) -> Self {
        Self {
            metadata_host,
            ..self
        }
    }

    /// After a failure of the named metadata server, `object_store` would ask one at a fixed address.
    pub(super) fn destination<B>(&self, request: &Request<B>) -> Result<Uri, Fault> {
        if !request.headers().contains_key("metadata-flavor") {
            return Ok(request.uri().clone());
        }
        let named = self
            .metadata_host
            .as_ref()
            .zip(request.uri().path_and_query());
        let uri = named.and_then(|(host, path)| format!("http://{host}{path}").parse().ok());
        uri.ok_or_else(|| Fault::new(Kind::Unsent, "GCE_METADATA_HOST names no server"))
    }

    async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>, Fault> {
        let uri = self.destination(&request)?;
        let (mut head, body) = request.into_parts();
        let (expected, query) = (
            head.extensions.get().copied(),
            uri.query().unwrap_or_default(),
        );
        let is_deletion = head.method == Method::DELETE || query.contains("comp=batch");
        // Google's client would take the page of a proxy for an empty listing.
        let is_of_s3 = query.starts_with("list-type=2");
        let bytes_max = match expected {
            Some(Expected::Object { bytes_max }) => bytes_max,
            _ => DOCUMENT_BYTES_MAX,
        };
        head.uri = uri;
        let body = body
            .collect()
            .await
            .map_err(|it| Fault::new(Kind::Unsent, it))?;
        let request = &Request::from_parts(head, body.to_bytes());
        let attempt = |attempt| async move {
            match self
                .transport
                .send(request.clone(), bytes_max, &attempt)
                .await?
            {
                it if is_of_s3 && !s3::is_listing(it.body()) => {
                    Err(Fault::passing("the response is not a whole listing"))
                }
                response => Ok(response),
            }
        };
        match self.retry.run(attempt).await {
            Ok(mut response) if expected == Some(Expected::Listing) => {
                let body = Body(response.body().clone());
                response.extensions_mut().insert(body);
                Ok(response)
            }
            // Its "not found" is not about an object.
            Err(fault) if expected.is_none() && !is_deletion => {
                let host = request.uri().host().unwrap_or_default();
                Err(Fault::new(
                    Kind::Unsent,
                    format!("cannot get credentials: {host}: {fault}"),
                ))
            }
            result => result,
        }
    }
}

impl HttpService for Connector {
    fn call<'a, 'call>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'a: 'call,
        Self: 'call,
    {
        Box::pin(async move {
            match Box::pin(self.send(request)).await {
                Ok(response) => Ok(response.map(Into::into)),
                // `object_store` repeats no error of this kind.
                Err(fault) => Err(HttpError::new(HttpErrorKind::Unknown, fault)),
            }
        })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Connector").finish_non_exhaustive()
    }
}

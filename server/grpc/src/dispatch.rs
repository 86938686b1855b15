//! Tells apart what comes in on the one port: gRPC, gRPC-Web, Connect, routes, files, and pages for people and monitors.
//!
//! Plain gRPC, the hot path, passes through nothing that only the others need.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use http::{Method, Request, Response, StatusCode, Version, header};
use kelda_admission::{
    ReceiveBody,
    stacks::{Client, ClientStack, Pages, Web},
};
use kelda_proto::v1::ErrorReason;
use pin_project_lite::pin_project;
use tonic::body::Body;
use tower::{Service, ServiceExt as _, service_fn, util::BoxCloneSyncService};

use super::{
    compression,
    http::{Refusal, forbidden, refused},
    reused::Reused,
    tls::LacksTls,
    web::{ConsoleFiles, Responding, Site, drained},
};
use crate::{BrowserConfig, Protocol, cors};

type FutureOf<S> = <S as Service<Request<Body>>>::Future;

/// A gRPC service as it is given to the dispatcher.
pub(super) trait Grpc:
    Service<Request<ReceiveBody<Body>>, Response = Response<Body>, Error = Infallible, Future: Send>
    + Clone
    + Send
    + Sync
    + 'static
{
}

impl<S> Grpc for S where
    S: Service<
            Request<ReceiveBody<Body>>,
            Response = Response<Body>,
            Error = Infallible,
            Future: Send,
        > + Clone
        + Send
        + Sync
        + 'static
{
}

/// See the module. A clone costs one reference: it is made for every request.
pub(super) struct Dispatch<S> {
    shared: Arc<Shared<S>>,
}

struct Shared<S> {
    stack: ClientStack,
    browsers: BrowserConfig,
    grpc: Arc<Reused<Client<S>>>,
    compressed: Reused<kelda_connect::Grpc>,
    web: Web<S>,
    pages: Pages<axum::Router>,
    site: Option<Site>,
}

impl<S: Grpc> Dispatch<S> {
    /// Serves gRPC, gRPC-Web and pages.
    pub(super) fn new(
        stack: ClientStack,
        browsers: BrowserConfig,
        services: S,
        pages: axum::Router,
    ) -> Self {
        Self {
            shared: Arc::new(Shared::new(stack, browsers, services, pages)),
        }
    }

    /// Also serves Connect, the routes and files.
    pub(super) fn with_site(
        stack: ClientStack,
        browsers: BrowserConfig,
        services: S,
        pages: axum::Router,
        console: ConsoleFiles,
        type_of: kelda_rest::TypeOf,
    ) -> Self {
        let mut shared = Shared::new(stack, browsers, services, pages);
        shared.site = Some(Site::new(
            &shared.stack,
            boxed(&shared.grpc),
            &cors(&shared.browsers),
            console,
            type_of,
        ));
        Self {
            shared: Arc::new(shared),
        }
    }
}

impl<S: Grpc> Shared<S> {
    fn new(stack: ClientStack, browsers: BrowserConfig, services: S, pages: axum::Router) -> Self {
        let grpc = stack.service(services);
        let cors = cors(&browsers);
        let web = stack.grpc_web(grpc.clone(), &cors);
        let grpc = Arc::new(Reused::new(grpc));
        Self {
            web,
            compressed: Reused::new(compression::service(&stack, boxed(&grpc))),
            grpc,
            pages: stack.pages(pages.layer(cors)),
            site: None,
            stack,
            browsers,
        }
    }

    /// What a request is for, or how it is refused.
    fn sort(&self, request: &Request<Body>) -> Result<Target<'_>, Refusal> {
        let kind = kind(request, |path| self.stack.serves(path));
        let path = request.uri().path();
        match (kind, &self.site) {
            // A record may have any content type, also that of gRPC.
            (_, Some(site)) if kelda_rest::serves(path) => Ok(Target::Translated(site)),
            (Ok(Kind::Page), Some(site)) if site.files.has(path) => Ok(Target::File(site)),
            (Err(_), Some(site)) if kelda_connect::is_call(request) => Ok(Target::Translated(site)),
            (Err((status @ StatusCode::UNSUPPORTED_MEDIA_TYPE, _)), Some(_)) => {
                let advice = "call this method with content-type application/json (application/connect+json if it streams), \
                              application/proto, application/grpc or application/grpc-web+proto";
                Err((status, advice))
            }
            (kind, _) => kind.map(Target::Stack),
        }
    }
}

/// The services in their stack, for a translation.
fn boxed<S: Grpc>(grpc: &Arc<Reused<Client<S>>>) -> kelda_connect::Grpc {
    let reused = Arc::clone(grpc);
    let grpc = service_fn(move |request: Request<Body>| reused.call(request));
    BoxCloneSyncService::new(grpc.map_response(|it| it.map(Body::new)))
}

impl<S> Clone for Dispatch<S> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
        }
    }
}

impl<S: Grpc> Service<Request<Body>> for Dispatch<S> {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = DispatchFuture<S>;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Nothing behind it ever makes a caller wait: what cannot be taken is refused with a status.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let shared = &self.shared;
        let refuse = |response: axum::response::Response| DispatchFuture::Refused {
            response: Some(response.map(Body::new)),
        };
        let target = shared.sort(&request);
        let is_grpc = matches!(target, Ok(Target::Stack(Kind::Grpc)));
        // gRPC's libraries cope with a reset after the response.
        if !is_grpc {
            request = drained(request);
        }
        if let response @ Some(_) = LacksTls::refusal(&request) {
            return DispatchFuture::Refused { response };
        }
        let target = match target {
            Ok(target) => target,
            Err(refusal) => return refuse(refused(refusal)),
        };
        // No browser speaks plain gRPC, but a proxy may, for pages.
        if (!is_grpc || request.headers().contains_key(header::ORIGIN))
            && let Err(advice) = shared.browsers.check(&request)
        {
            return refuse(forbidden(ErrorReason::OriginNotAllowed, advice));
        }
        match target {
            Target::Stack(Kind::Grpc) if compression::is_named(request.headers()) => {
                let inner = shared.compressed.call(request);
                DispatchFuture::Site { inner }
            }
            Target::Stack(Kind::Grpc) => DispatchFuture::Grpc {
                inner: shared.grpc.call(request),
            },
            Target::Stack(Kind::Web) => DispatchFuture::Web {
                inner: Box::pin(shared.web.clone().call(request)),
            },
            Target::Stack(Kind::Page) => DispatchFuture::Page {
                inner: Box::pin(shared.pages.clone().call(request)),
            },
            Target::Translated(site) => {
                if request.method() == Method::OPTIONS
                    && let Some(sender) = request.headers().get(kelda_rest::SENDER_HEADER)
                    && shared.browsers.allows_host_of_origin(sender.as_bytes())
                {
                    request.extensions_mut().insert(kelda_rest::AllowedSender);
                }
                DispatchFuture::Site {
                    inner: site.call(request),
                }
            }
            Target::File(site) => DispatchFuture::Site {
                inner: site.files.call(request),
            },
        }
    }
}

/// Lets calls of plain gRPC through to a service and nothing else, for the port of nodes. The service must always be ready.
pub(super) fn only_grpc<S, B>(
    service: S,
) -> impl Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
+ Clone
+ Send
+ Sync
+ 'static
where
    S: Service<Request<Body>, Response = Response<B>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + Sync
        + 'static,
    B: http_body::Body<Data = bytes::Bytes, Error: Into<tower::BoxError>> + Send + 'static,
{
    service_fn(move |request: Request<Body>| {
        let mut service = service.clone();
        async move {
            let kind = kind(&request, |_| true);
            let refusal = match kind {
                Ok(Kind::Grpc) => {
                    let Ok(response) = service.call(request).await;
                    return Ok(response.map(Body::new));
                }
                Ok(Kind::Web | Kind::Page) => (
                    StatusCode::UNSUPPORTED_MEDIA_TYPE,
                    "this port is for calls between nodes: use the port for clients",
                ),
                Err(refusal) => refusal,
            };
            Ok::<_, Infallible>(refused(refusal).map(Body::new))
        }
    })
}

/// Where a request goes.
enum Target<'a> {
    Stack(Kind),
    Translated(&'a Site),
    File(&'a Site),
}

#[derive(Debug, PartialEq, Eq)]
enum Kind {
    Grpc,
    Web,
    Page,
}

/// Without a [`Site`], every method is called by POST, with a content type of gRPC or gRPC-Web; all else is a page.
/// `is_method` knows the paths.
fn kind<B>(request: &Request<B>, is_method: impl Fn(&str) -> bool) -> Result<Kind, Refusal> {
    let protocol = Protocol::of(request.headers());
    let preflight = header::ACCESS_CONTROL_REQUEST_METHOD;
    if request.method() == Method::OPTIONS && request.headers().contains_key(preflight) {
        return Ok(Kind::Web);
    }
    if protocol.is_none() && !is_method(request.uri().path()) {
        return Ok(Kind::Page);
    }
    if request.method() != Method::POST {
        let advice = "this is a gRPC method: call it with POST";
        return Err((StatusCode::METHOD_NOT_ALLOWED, advice));
    }
    match protocol {
        Some(Protocol::GrpcWeb) => Ok(Kind::Web),
        Some(Protocol::Grpc) if request.version() == Version::HTTP_2 => Ok(Kind::Grpc),
        Some(Protocol::Grpc) => {
            let advice = "gRPC needs HTTP/2: use it, or gRPC-Web (application/grpc-web+proto)";
            Err((StatusCode::UPGRADE_REQUIRED, advice))
        }
        None => {
            let advice = "this is a gRPC method: call it with content-type application/grpc \
                          or application/grpc-web+proto";
            Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, advice))
        }
    }
}

pin_project! {
    /// Response of [`Dispatch`].
    #[project = DispatchFutureProj]
    pub(super) enum DispatchFuture<S: Grpc> {
        Grpc { #[pin] inner: FutureOf<Client<S>> },
        // Boxed, so that they do not make the task of every call larger.
        Web { #[pin] inner: Pin<Box<FutureOf<Web<S>>>> },
        Page { #[pin] inner: Pin<Box<FutureOf<Pages<axum::Router>>>> },
        Site { inner: Responding },
        Refused { response: Option<Response<Body>> },
    }
}

impl<S: Grpc> Future for DispatchFuture<S> {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(Ok(match self.project() {
            DispatchFutureProj::Grpc { inner } => ready!(inner.poll(cx))?.map(Body::new),
            DispatchFutureProj::Web { inner } => ready!(inner.poll(cx))?.map(Body::new),
            DispatchFutureProj::Page { inner } => ready!(inner.poll(cx))?.map(Body::new),
            DispatchFutureProj::Site { inner } => ready!(inner.as_mut().poll(cx))?,
            DispatchFutureProj::Refused { response } => {
                let response = response.take();
                response.expect("a future is not polled after its end")
            }
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const METHOD: &str = "/kelda.v1.TopicService/ListTopics";

    fn sorted(path: &str, request: http::request::Builder) -> Result<Kind, u16> {
        let request = request.uri(path).body(()).unwrap();
        kind(&request, |path| path == METHOD).map_err(|(status, _)| status.as_u16())
    }

    #[test]
    fn requests_are_told_apart_by_their_content_type() {
        let typed = |path, content_type| {
            let request = Request::post("/").version(Version::HTTP_2);
            sorted(path, request.header("content-type", content_type))
        };
        for path in [METHOD, "/a.B/C"] {
            assert_eq!(typed(path, "application/grpc"), Ok(Kind::Grpc));
            assert_eq!(typed(path, "application/grpc+proto"), Ok(Kind::Grpc));
            assert_eq!(typed(path, "application/grpc-web+proto"), Ok(Kind::Web));
            assert_eq!(typed(path, "application/grpc-web-text"), Ok(Kind::Web));
        }
        for other in [
            "application/json",
            "application/grpcfoo",
            "application/grpc-webfoo",
            "application/grpc+json",
            "text/plain;application/grpc-web",
            "text/plain",
            "",
        ] {
            assert_eq!(typed(METHOD, other), Err(415), "{other}");
            assert_eq!(typed("/health", other), Ok(Kind::Page), "{other}");
        }
    }

    #[test]
    fn a_method_is_called_by_post_and_plain_grpc_over_http_2() {
        let grpc =
            |request: http::request::Builder| request.header("content-type", "application/grpc");
        assert_eq!(sorted(METHOD, Request::get("/")), Err(405));
        assert_eq!(sorted(METHOD, grpc(Request::get("/"))), Err(405));
        assert_eq!(sorted(METHOD, grpc(Request::post("/"))), Err(426));
        assert_eq!(sorted("/health", Request::get("/")), Ok(Kind::Page));
        assert_eq!(sorted("/health", Request::options("/")), Ok(Kind::Page));
        let preflight = Request::options("/").header("access-control-request-method", "POST");
        assert_eq!(sorted(METHOD, preflight), Ok(Kind::Web));
    }
}

//! `--legacy-port`: the services and pages of the ordinary port, through the translator of `kelda_legacy` (ADR 0033).
//!
//! Both ports share one client stack, and so all limits. Messages are translated inside it, where its budgets count their
//! bytes. Errors are translated outside, because its layers make some of them. Where no translation of a message can restore the
//! old behaviour, the handler asks [`is_legacy`].

use std::{convert::Infallible, future, sync::Arc};

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    middleware::{Next, from_fn_with_state},
    response::IntoResponse as _,
};
use futures::{FutureExt as _, TryFutureExt as _};
use http::{Extensions, Request, Response};
use kelda_admission::{auth::Authorizer, stacks::ClientStack};
use kelda_broker::{Broker, NodeStatus, TopicAdmin, Visibility};
use kelda_consensus::CatalogGroup;
use kelda_legacy::{Call, Cluster, Topic, Translator};
use kelda_proto::{
    limits::REQUEST_BYTES_MAX,
    shape::Shape,
    v1::{self, produce_service_server},
};
use tonic::body::Body;
use tonic_health::pb::health_server;
use tower::{Service, service_fn, util::BoxCloneSyncService};

use super::{
    convert::most,
    dispatch::Dispatch,
    measured::Measured,
    methods::{Answering, Incoming},
    reflection::{self, Boxed},
    routes::{REFLECTION_V1, REFLECTION_V1ALPHA, Routes, service_name},
    topics,
};
use crate::BrowserConfig;

/// Marks a request of the legacy port.
#[derive(Clone, Copy)]
struct Legacy;

/// Whether the request with these extensions came to the legacy port.
pub(super) fn is_legacy(extensions: &Extensions) -> bool {
    extensions.get::<Legacy>().is_some()
}

/// Makes the service of the legacy port, whose number is `port`, of the parts of the ordinary one.
pub(super) fn service(
    port: u16,
    broker: &Broker,
    stack: ClientStack,
    browsers: BrowserConfig,
    routes: Routes,
    pages: Router,
) -> BoxCloneSyncService<Request<Body>, Response<Body>, Infallible> {
    let translator = Arc::new(LegacyPort {
        port,
        catalog: broker.catalog().clone(),
        status: Arc::clone(broker.status()),
        topics: Arc::clone(broker.topics()),
    });
    let (reflection_v1, reflection_v1alpha) = reflection::services(kelda_legacy::DESCRIPTORS);
    let routes = OldRoutes {
        translator: Arc::clone(&translator),
        routes,
        reflection_v1,
        reflection_v1alpha,
    };
    let routes = Routes(Arc::new(move |request| routes.call(request)));
    let pages = pages.layer(from_fn_with_state(Arc::clone(&translator), old_page));
    let dispatch = Dispatch::new(stack, browsers, routes, pages);
    BoxCloneSyncService::new(service_fn(move |request: Request<Body>| {
        let call = translator.call(&request);
        dispatch.clone().call(request).map_ok(move |mut response| {
            // An error before the first message is among the headers, also with gRPC-Web.
            call.status(response.headers_mut());
            response
        })
    }))
}

/// The gRPC services with the old contract.
struct OldRoutes {
    translator: Arc<LegacyPort>,
    routes: Routes,
    reflection_v1: Boxed,
    reflection_v1alpha: Boxed,
}

impl OldRoutes {
    fn call(&self, mut request: Incoming) -> Answering {
        match service_name(request.uri().path()) {
            health_server::SERVICE_NAME => return self.routes.0(request),
            REFLECTION_V1 => return self.reflection_v1.clone().call(request),
            REFLECTION_V1ALPHA => return self.reflection_v1alpha.clone().call(request),
            _ => {}
        }
        let call = self.translator.call(&request);
        if let Some(refusal) = call.refusal() {
            return future::ready(Ok(refusal.into_http())).boxed();
        }
        if service_name(request.uri().path()) == produce_service_server::SERVICE_NAME {
            // Its handlers translate records themselves, after they have checked the permission.
            request.extensions_mut().insert(call.clone());
        } else {
            let measured = |body| Measured::new(body, Shape::FLAT, REQUEST_BYTES_MAX);
            request = request.map(|it| it.through(|it| call.requests(Body::new(measured(it)))));
        }
        request.extensions_mut().insert(Legacy);
        let translate = move |response: Response<Body>| response.map(|body| call.responses(body));
        self.routes.0(request).map_ok(translate).boxed()
    }
}

async fn old_page(
    State(translator): State<Arc<LegacyPort>>,
    request: axum::extract::Request,
    next: Next,
) -> axum::response::Response {
    let call = translator.call(&request);
    let response = next.run(request).await;
    if !call.is_for_changed_page() || !response.status().is_success() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    // The page is in memory already.
    let json = axum::body::to_bytes(body, usize::MAX).await;
    let Some(page) = json.ok().and_then(|json| call.page(&json)) else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, page.into())
}

/// The parts of the broker that translations use.
struct LegacyPort {
    port: u16,
    catalog: CatalogGroup,
    status: Arc<NodeStatus>,
    topics: Arc<TopicAdmin>,
}

/// The cluster as one caller may see it: the translator answers some requests itself, before any handler checks them.
struct Catalog {
    node: Arc<LegacyPort>,
    visible: Visibility,
}

impl LegacyPort {
    fn call<B>(self: &Arc<Self>, request: &Request<B>) -> Call {
        let cluster = Catalog {
            node: Arc::clone(self),
            visible: Visibility::of(&Authorizer::of(request.extensions())),
        };
        Translator::new(Arc::new(cluster), self.port).call(request.uri().path())
    }
}

impl Cluster for Catalog {
    fn id(&self) -> String {
        self.node.catalog.view().cluster_id().to_owned()
    }

    fn own_address(&self) -> Option<String> {
        let catalog = self.node.catalog.view();
        Some(catalog.node(self.node.status.node_id())?.address.clone())
    }

    fn addresses(&self) -> Vec<String> {
        let catalog = self.node.catalog.view();
        catalog.nodes().map(|node| node.address.clone()).collect()
    }

    fn topic(&self, name: &str) -> Option<Topic> {
        self.node
            .topics
            .served(&self.visible, name)
            .map(|topic| Topic {
                partition_count: most(topic.partitions.len()),
                has_records: topic.has_records(),
            })
    }

    fn topics(&self, prefix: &str, after: &str, limit: usize) -> Vec<v1::Topic> {
        let topics = &self.node.topics;
        topics.list_topics(&self.visible, prefix, after, limit).0
    }

    fn page_token(&self, old: &str) -> String {
        // Release 0.3 hands out today's tokens on this port, also during a rolling upgrade.
        match topics::name_in(old) {
            Some(_) => old.to_owned(),
            None => topics::page_token(old),
        }
    }
}

//! Pages for people, load balancers and Prometheus, on the same port as gRPC.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    extract::{FromRequestParts, State},
    http::{HeaderValue, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
    routing::get,
};
use kelda_admission::{Answer, auth::Authorizer, reply::Reply};
use kelda_broker::{Broker, Error, NodeStatus, Placement, Proof, Stats, Visibility, may};
use kelda_proto::v1::ErrorReason;
use kelda_telemetry::Metrics;
use serde_json::json;
use tokio::{sync::watch, time::timeout};

use super::{answers::wait_to_list, cluster::node_status, metrics_page::MetricsPage};

/// How long a probe waits for a node that has just begun to serve, and has not checked its replicas yet.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// What the pages show.
#[derive(Clone)]
pub(super) struct Pages {
    readiness: watch::Receiver<bool>,
    catching_up: watch::Receiver<Option<usize>>,
    status: Arc<NodeStatus>,
    placement: Arc<Placement>,
    stats: Arc<Stats>,
    metrics: Arc<MetricsPage>,
}

impl Pages {
    pub(super) fn new(broker: &Broker, metrics: Arc<Metrics>) -> Self {
        Self {
            readiness: broker.readiness(),
            catching_up: broker.catching_up(),
            status: Arc::clone(broker.status()),
            placement: Arc::clone(broker.placement()),
            stats: Arc::clone(broker.stats()),
            metrics: Arc::new(MetricsPage::new(metrics)),
        }
    }
}

/// A page that takes a proof is refused to callers without that permission.
pub(super) struct Authorized<P>(pub(super) Proof<P>);

impl<P: may::OnCluster, S: Sync> FromRequestParts<S> for Authorized<P> {
    type Rejection = Response;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Response> {
        let proof = Proof::for_cluster(&Authorizer::of(&request.extensions)).await;
        proof.map(Self).map_err(|error| failed(&error))
    }
}

/// All pages.
pub(super) fn router(pages: Pages, profiles: Router<Pages>) -> Router {
    Router::new()
        .route("/health", get(health))
        .route("/health/live", get(live))
        .route("/health/ready", get(ready))
        .route("/cluster/status", get(cluster_status))
        .route("/admin/assignment-plan", get(assignment_plan))
        .route("/metrics", get(metrics))
        .merge(profiles)
        .fallback(not_found)
        .method_not_allowed_fallback(|| async { read_only() })
        .with_state(pages)
}

async fn health(State(pages): State<Pages>) -> Response {
    serving(*pages.readiness.borrow())
}

fn serving(serves: bool) -> Response {
    if serves {
        Json(json!({ "status": "serving" })).into_response()
    } else {
        let status = json!({ "status": "not_serving" });
        (StatusCode::SERVICE_UNAVAILABLE, Json(status)).into_response()
    }
}

/// As [`health`], but the node must also have caught up: orchestrators stop the next node when this passes.
async fn ready(State(mut pages): State<Pages>, request: Parts) -> Response {
    if !*pages.readiness.borrow() {
        return serving(false);
    }
    let checked = pages.catching_up.wait_for(Option::is_some);
    // A node that has not checked in time is not ready.
    let _ = timeout(FIRST_CHECK_TIMEOUT, checked).await;
    let replicas = *pages.catching_up.borrow();
    if replicas == Some(0) {
        return serving(true);
    }
    let visible = Visibility::of(&Authorizer::of(&request.extensions));
    let replicas = replicas.filter(|_| visible.has_cluster());
    let status = json!({ "status": "catching_up", "replicas": replicas });
    (StatusCode::SERVICE_UNAVAILABLE, Json(status)).into_response()
}

/// A worker answers, so the process works. A node that has lost the others lives: a restart would not help it.
pub(super) async fn live() -> impl IntoResponse {
    Json(json!({ "status": "live" }))
}

async fn metrics(
    State(pages): State<Pages>,
    Authorized(proof): Authorized<may::DescribeCluster>,
) -> impl IntoResponse {
    let text = [(
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    )];
    (text, pages.metrics.text_for(&proof, &pages.stats).await)
}

async fn cluster_status(
    State(pages): State<Pages>,
    Authorized(proof): Authorized<may::DescribeCluster>,
) -> Response {
    match node_status(&pages.status, proof.visibility()).await {
        Ok(status) => Json(json!(status)).into_response(),
        Err(error) => failed(&error),
    }
}

async fn assignment_plan(
    State(pages): State<Pages>,
    Authorized(proof): Authorized<may::DescribeCluster>,
    Extension(answer): Extension<Arc<Answer>>,
) -> Response {
    wait_to_list(&answer, pages.placement.plan_moves_max()).await;
    match pages.placement.assignment_plan(&proof, 0).await {
        Ok(plan) => Json(json!(plan)).into_response(),
        Err(error) => failed(&error),
    }
}

fn failed(error: &Error) -> Response {
    if let Error::Denied(denied) = error {
        return denied.page();
    }
    let error = json!({ "error": error.to_string() });
    (StatusCode::SERVICE_UNAVAILABLE, Json(error)).into_response()
}

async fn not_found() -> Response {
    let error = "page not found: use / (the console), /topics/NAME, /health, /cluster/status, /admin/assignment-plan or /metrics; /openapi.json lists all calls";
    refused((StatusCode::NOT_FOUND, error))
}

pub(super) fn read_only() -> impl IntoResponse {
    let error = "this page is read-only: use GET";
    (
        StatusCode::METHOD_NOT_ALLOWED,
        Json(json!({ "error": error })),
    )
}

/// A 403 with the fields of a page's error, and with those of Connect's: it is made before the two are told apart.
pub(super) fn forbidden(reason: ErrorReason, advice: &str) -> Response {
    let mut error = kelda_connect::error_json(&Reply::new(reason, advice).into_status());
    error["error"] = advice.into();
    error["reason"] = reason.name().into();
    (StatusCode::FORBIDDEN, Json(error)).into_response()
}

/// What is wrong with a request that is neither a call nor for a page, and what to do.
pub(super) type Refusal = (StatusCode, &'static str);

/// The answer to such a request.
pub(super) fn refused((status, error): Refusal) -> Response {
    let mut response = (status, Json(json!({ "error": error }))).into_response();
    let (name, value) = match status {
        StatusCode::METHOD_NOT_ALLOWED => (header::ALLOW, "POST"),
        // HTTP wants both of them said.
        StatusCode::UPGRADE_REQUIRED => (header::UPGRADE, "HTTP/2.0"),
        _ => return response,
    };
    response
        .headers_mut()
        .insert(name, HeaderValue::from_static(value));
    response
}

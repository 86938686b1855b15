//! Pages for people, load balancers and Prometheus, on the same port as gRPC.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    Extension, Json, Router,
    extract::State,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use bytes::Bytes;
use serde_json::json;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::answers::wait_to_list;
use crate::{
    broker::{Broker, NodeStatus, Placement},
    middleware::Answer,
    telemetry::Metrics,
    types::lock::Locked as _,
};

/// How long a page of metrics is served: to make one costs much more than to send it, and all who read it share its memory.
const METRICS_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a probe waits for a node that has just begun to serve, and has not checked its replicas yet.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// What the pages show.
#[derive(Clone)]
pub(super) struct Pages {
    readiness: watch::Receiver<bool>,
    catching_up: watch::Receiver<Option<usize>>,
    status: Arc<NodeStatus>,
    placement: Arc<Placement>,
    metrics: Arc<MetricsPage>,
}

impl Pages {
    pub(super) fn new(broker: &Broker, metrics: Arc<Metrics>) -> Self {
        Self {
            readiness: broker.readiness(),
            catching_up: broker.catching_up(),
            status: Arc::clone(broker.status()),
            placement: Arc::clone(broker.placement()),
            metrics: Arc::new(MetricsPage::new(metrics)),
        }
    }
}

/// The page of metrics, as it was rendered last.
struct MetricsPage {
    metrics: Arc<Metrics>,
    rendered: Mutex<Option<(Instant, Bytes)>>,
}

impl MetricsPage {
    fn new(metrics: Arc<Metrics>) -> Self {
        Self {
            metrics,
            rendered: Mutex::default(),
        }
    }

    fn text(&self) -> Bytes {
        let mut rendered = self.rendered.locked();
        match &*rendered {
            Some((since, page)) if since.elapsed() < METRICS_AGE_MAX => page.clone(),
            _ => {
                let page = Bytes::from(self.metrics.render());
                *rendered = Some((Instant::now(), page.clone()));
                page
            }
        }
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
        .method_not_allowed_fallback(not_allowed)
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
async fn ready(State(mut pages): State<Pages>) -> Response {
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
    let status = json!({ "status": "catching_up", "replicas": replicas });
    (StatusCode::SERVICE_UNAVAILABLE, Json(status)).into_response()
}

/// A worker answers, so the process works. A node that has lost the others lives: a restart would not help it.
pub(super) async fn live() -> impl IntoResponse {
    Json(json!({ "status": "live" }))
}

async fn metrics(State(pages): State<Pages>) -> impl IntoResponse {
    let text = [(
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    )];
    (text, pages.metrics.text())
}

async fn cluster_status(State(pages): State<Pages>) -> impl IntoResponse {
    match pages.status.get().await {
        Ok(status) => (StatusCode::OK, Json(json!(status))),
        Err(error) => {
            let error = json!({ "error": error.to_string() });
            (StatusCode::SERVICE_UNAVAILABLE, Json(error))
        }
    }
}

async fn assignment_plan(
    State(pages): State<Pages>,
    Extension(answer): Extension<Arc<Answer>>,
) -> impl IntoResponse {
    wait_to_list(&answer, pages.placement.plan_moves_max()).await;
    match pages.placement.assignment_plan(0).await {
        Ok(plan) => (StatusCode::OK, Json(json!(plan))),
        Err(error) => {
            let error = json!({ "error": error.to_string() });
            (StatusCode::SERVICE_UNAVAILABLE, Json(error))
        }
    }
}

async fn not_found() -> Response {
    let error = "page not found: use /health, /cluster/status, /admin/assignment-plan or /metrics; everything else is gRPC";
    refused((StatusCode::NOT_FOUND, error))
}

async fn not_allowed() -> impl IntoResponse {
    let error = "this page is read-only: use GET";
    (
        StatusCode::METHOD_NOT_ALLOWED,
        Json(json!({ "error": error })),
    )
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::Shed;

    #[tokio::test(start_paused = true)]
    async fn a_page_of_metrics_is_the_same_for_a_second() {
        let metrics = Metrics::new("1");
        let page = MetricsPage::new(Arc::clone(&metrics));
        let first = page.text();
        metrics.rpc().shed(Shed::Call);
        assert_eq!(page.text(), first);
        tokio::time::advance(METRICS_AGE_MAX).await;
        assert_ne!(page.text(), first);
    }
}

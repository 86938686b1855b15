//! The pages under `/debug/pprof`. Profiles show the inside of a node and cost it time, so they need `--profiling`, and a
//! client that may manage the cluster and is on the same machine.

use std::time::Duration;

use axum::{
    Json, Router,
    extract::State,
    http::{StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
    routing::get,
};
use kelda_admission::Client;
use kelda_broker::may;
use kelda_telemetry::{
    Heap,
    profile::{self, Format, Profiler, SECONDS_DEFAULT, SECONDS_MAX},
};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use super::http::Authorized;

#[derive(Clone)]
struct Profiles {
    /// `None` without `--profiling`.
    heap: Option<Heap>,
    profiler: Profiler,
    stopping: CancellationToken,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("profiling is off: start the node with --profiling")]
    Off,
    #[error("profiles are for loopback clients only: connect from 127.0.0.1 or ::1")]
    NotLoopback,
    #[error("seconds must be a whole number from 1 to {SECONDS_MAX}")]
    Seconds,
    #[error("unknown parameter: use seconds=N, and format=pprof or format=svg")]
    Parameter,
    #[error("the node is stopping: take the profile after its next start")]
    Stopping,
    #[error(transparent)]
    Profiler(#[from] profile::Error),
}

/// The pages. Without `profiling` they only say how to switch it on.
pub(super) fn router<S>(profiling: Option<Heap>, stopping: CancellationToken) -> Router<S> {
    Router::new()
        .route("/debug/pprof/profile", get(cpu))
        .route("/debug/pprof/heap", get(heap))
        .with_state(Profiles {
            heap: profiling,
            profiler: Profiler::default(),
            stopping,
        })
}

async fn cpu(
    State(profiles): State<Profiles>,
    Authorized(proof): Authorized<may::ManageCluster>,
    request: Parts,
) -> Result<Response, Error> {
    profiles.admit(&request)?;
    let (duration, format) = parameters(request.uri.query().unwrap_or_default())?;
    proof
        .authorizer()
        .audit_detail(|| format!("seconds={}", duration.as_secs()));
    let taking = profiles.profiler.cpu(duration, format);
    let taken = profiles.stopping.run_until_cancelled(taking).await;
    let profile = taken.ok_or(Error::Stopping)??;
    let content_type = match format {
        Format::Pprof => "application/octet-stream",
        Format::Svg => "image/svg+xml",
    };
    Ok(([(header::CONTENT_TYPE, content_type)], profile).into_response())
}

async fn heap(
    State(profiles): State<Profiles>,
    _: Authorized<may::ManageCluster>,
    request: Parts,
) -> Result<Vec<u8>, Error> {
    profiles.admit(&request).map(profile::heap)
}

fn parameters(query: &str) -> Result<(Duration, Format), Error> {
    let (mut seconds, mut format) = (SECONDS_DEFAULT, Format::Pprof);
    for parameter in query.split('&').filter(|it| !it.is_empty()) {
        match parameter.split_once('=') {
            Some(("seconds", value)) => seconds = value.parse().map_err(|_| Error::Seconds)?,
            Some(("format", "pprof")) => format = Format::Pprof,
            Some(("format", "svg")) => format = Format::Svg,
            _ => return Err(Error::Parameter),
        }
    }
    match seconds {
        1..=SECONDS_MAX => Ok((Duration::from_secs(seconds), format)),
        _ => Err(Error::Seconds),
    }
}

impl Profiles {
    fn admit(&self, request: &Parts) -> Result<Heap, Error> {
        let heap = self.heap.ok_or(Error::Off)?;
        let is_loopback = Client::of(&request.extensions).is_loopback();
        is_loopback.then_some(heap).ok_or(Error::NotLoopback)
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let status = match self {
            Self::Off => StatusCode::NOT_FOUND,
            Self::NotLoopback => StatusCode::FORBIDDEN,
            Self::Seconds | Self::Parameter => StatusCode::BAD_REQUEST,
            Self::Stopping => StatusCode::SERVICE_UNAVAILABLE,
            Self::Profiler(profile::Error::Busy) => StatusCode::CONFLICT,
            Self::Profiler(_) => StatusCode::INTERNAL_SERVER_ERROR,
        };
        (status, Json(json!({ "error": self.to_string() }))).into_response()
    }
}

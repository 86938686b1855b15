//! Stands in for the server of a node whose start takes long: it refuses every call, and says why.

use std::{
    convert::Infallible,
    future::{pending, ready},
    sync::Arc,
};

use ::http::{Request, StatusCode};
use axum::{Json, Router, routing::get};
use kelda_proto::v1::ErrorReason;
use serde_json::json;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use super::{Options, Server, StartError};
use crate::{
    middleware::{BrowserConfig, Methods, ReceiveBody, reply::Reply, stacks::ClientStack},
    rpc::{Listener, dispatch::Dispatch, http::live, reflection},
    telemetry::{Metrics, Plane},
};

/// Storage needs the file descriptors more.
const CONNECTIONS_MAX: usize = 256;

impl Server {
    /// Looks after the ports for clients while the result is polled, which must end when a server starts on them. Calls wait in
    /// the lobby until `reason` changes, and are refused with it from then on.
    pub fn while_starting(
        (listener, legacy_listener): &(Listener, Option<Listener>),
        browsers: BrowserConfig,
        mut reason: watch::Receiver<&'static str>,
    ) -> Result<impl Future<Output = StartError> + use<>, StartError> {
        let probes = listener.answer_probes()?;
        let listeners = [listener].into_iter().chain(legacy_listener);
        let listeners = listeners
            .map(Listener::try_clone)
            .collect::<Result<Vec<_>, _>>()?;
        Ok(async move {
            // Nothing is lost with the probes: other connections stay in the lobby.
            tokio::select! {
                never = probes => match never {},
                Ok(()) = reason.changed() => {}
            }
            match Self::refuse(listeners, browsers, reason) {
                Ok(_server) => pending().await,
                Err(error) => error,
            }
        })
    }

    fn refuse(
        listeners: Vec<Listener>,
        browsers: BrowserConfig,
        reason: watch::Receiver<&'static str>,
    ) -> Result<Self, StartError> {
        let options = Options {
            workers: 1,
            connections_max: CONNECTIONS_MAX,
            ..Options::default()
        };
        let methods = Methods::from_descriptors(&reflection::DESCRIPTORS)
            .expect("the descriptors were compiled by our own build");
        // Nobody reads these.
        let metrics = Metrics::new("");
        let stack = ClientStack::new(methods, Arc::clone(&metrics), Arc::default(), options.stack);
        let shown = reason.clone();
        let pages = Router::new()
            .route("/health/live", get(live))
            .fallback(move || {
                let status = json!({ "status": "not_serving", "error": *shown.borrow() });
                ready((StatusCode::SERVICE_UNAVAILABLE, Json(status)))
            });
        let calls = tower::service_fn(move |_: Request<ReceiveBody<Body>>| {
            let refusal = Reply::new(ErrorReason::NotReady, *reason.borrow());
            ready(Ok::<_, Infallible>(refusal.into_response::<Body>()))
        });
        let service = Dispatch::new(stack, browsers, calls, pages);
        let ports = listeners
            .into_iter()
            .map(|it| (it, service.clone()))
            .collect();
        Self::serve(
            ports,
            Plane::Client,
            metrics,
            options,
            CancellationToken::new(),
        )
    }
}

//! Stands in for the server of a node that waits for its cluster: it refuses every call, and says why.

use std::{future::ready, sync::Arc, time::Duration};

use ::http::StatusCode;
use axum::{Json, Router, routing::get};
use kelda_admission::{Methods, reply::Reply, stacks::ClientStack};
use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Metrics, Plane};
use serde_json::json;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

use super::{Options, Port, Server, StartError};
use crate::{BrowserConfig, Listener, dispatch::Dispatch, http::live, reflection, routes::Routes};

/// Storage needs the file descriptors more.
const CONNECTIONS_MAX: usize = 256;
/// How long its clients may take to leave. They hear that their last calls were not carried out, which a reset would not say.
const LEAVE_MAX: Duration = Duration::from_millis(250);
/// How long the lobby stands in at a port with TLS. It cannot read an HTTPS probe, which Kubernetes gives one second.
const LOBBY_WITH_TLS_MAX: Duration = Duration::from_millis(700);

type Listeners = (Listener, Option<Listener>);

impl Server {
    /// Looks after the ports for clients until `start` has put a server on them. Calls wait in the lobby until `reason`
    /// changes, and are refused with it from then on.
    pub async fn while_starting<F: Future>(
        listeners: Listeners,
        browsers: BrowserConfig,
        mut reason: watch::Receiver<&'static str>,
        start: impl FnOnce(Listeners) -> F,
    ) -> Result<F::Output, StartError> {
        let probes = listeners.0.answer_probes()?;
        let ports = [&listeners.0].into_iter().chain(&listeners.1);
        let ports = ports.map(Listener::try_clone).collect::<Result<_, _>>()?;
        let has_tls = listeners.0.tls.is_some();
        let mut starting = Box::pin(start(listeners));
        // The start goes on below. Nothing is lost with the probes: other connections stay in the lobby.
        tokio::select! {
            biased;
            started = &mut starting => return Ok(started),
            never = probes => match never {},
            Ok(()) = reason.changed() => {}
            () = sleep(LOBBY_WITH_TLS_MAX), if has_tls => {}
        }
        let stand_in = Self::refuse(ports, browsers, reason)?;
        let started = starting.await;
        stand_in.shutdown(LEAVE_MAX).await;
        Ok(started)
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
                let status = json!({ "status": "not_serving", "error": why(&shown) });
                ready((StatusCode::SERVICE_UNAVAILABLE, Json(status)))
            });
        let calls = Routes(Arc::new(move |_| {
            let refusal = Reply::new(ErrorReason::NotReady, why(&reason));
            Box::pin(ready(Ok(refusal.into_response())))
        }));
        let service = Dispatch::with_site(stack, browsers, calls, pages, &[], Arc::new(|_| None));
        let ports = listeners
            .into_iter()
            .map(|it| (it, Port::Left(service.clone())))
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

fn why(reason: &watch::Receiver<&'static str>) -> &'static str {
    match *reason.borrow() {
        "" => "the node is starting: try again",
        reason => reason,
    }
}

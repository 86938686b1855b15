//! Who calls, and who is meant: headers of every call between nodes.

use std::{future::Future, sync::Arc};

use kelda_admission::{CLUSTER_HEADER, FROM_HEADER, JOIN, Keys, PROOF_HEADER, TO_HEADER, said};
use kelda_telemetry::{
    Metrics, Plane, Trace, Traffic, trace_context::TRACEPARENT, trace_state::TRACESTATE,
};
use kelda_types::NodeId;
use tokio::runtime::Handle;
use tonic::{Request, Status, metadata::AsciiMetadataValue, service::Interceptor};

use super::Roll;

/// Puts the headers on every call, and counts it.
#[derive(Clone, Debug)]
pub struct Credentials {
    cluster: Option<AsciiMetadataValue>,
    from: AsciiMetadataValue,
    to: AsciiMetadataValue,
    proof: Proof,
    roll: Roll,
    metrics: Arc<Metrics>,
}

/// Proves that this node has a key of the cluster, if it has any.
#[derive(Clone, Debug)]
pub struct Proof {
    keys: Keys,
    said: Arc<str>,
}

impl Proof {
    fn new(keys: &Keys, said: &str) -> Self {
        Self {
            keys: keys.clone(),
            said: said.into(),
        }
    }

    /// Of a node that asks to be taken in.
    pub(super) fn to_join(keys: &Keys) -> Self {
        Self::new(keys, JOIN)
    }
}

impl Interceptor for Proof {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(Ok(proof)) = self.keys.prove(&self.said).map(|it| it.parse()) {
            request.metadata_mut().insert(PROOF_HEADER, proof);
        }
        Ok(request)
    }
}

impl Credentials {
    pub(super) fn new(
        (cluster_id, keys): (&str, &Keys),
        (from, to): (NodeId, NodeId),
        roll: Roll,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            proof: Proof::new(keys, &said(cluster_id, from, to)),
            roll,
            // An id that is no header would be refused by the other side, as one that is missing is.
            cluster: cluster_id.parse().ok(),
            from: AsciiMetadataValue::from(from.0),
            to: AsciiMetadataValue::from(to.0),
            metrics,
        }
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.proof.keys
    }

    pub(super) fn traffic(&self) -> Traffic {
        self.metrics.traffic(Plane::Peer)
    }

    pub(super) fn count_sent(&self) {
        self.metrics.peer_message_sent();
    }
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let headers = request.metadata_mut();
        if let Some(cluster) = &self.cluster {
            headers.insert(CLUSTER_HEADER, cluster.clone());
        }
        headers.insert(FROM_HEADER, self.from.clone());
        headers.insert(TO_HEADER, self.to.clone());
        self.roll.claim().write(headers);
        let trace = Trace::current();
        if let Some(Ok(parent)) = trace.traceparent().map(|it| it.parse()) {
            headers.insert(TRACEPARENT, parent);
        }
        if let Some(Ok(state)) = trace.tracestate().map(|it| it.parse()) {
            headers.insert(TRACESTATE, state);
        }
        self.count_sent();
        self.proof.call(request)
    }
}

/// Runs connections on one runtime.
#[derive(Clone, Debug)]
pub(super) struct On(pub(super) Handle);

impl<F> hyper::rt::Executor<F> for On
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    fn execute(&self, task: F) {
        self.0.spawn(task);
    }
}
